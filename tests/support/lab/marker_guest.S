# A guest in the first sector of its disk. It writes a marker into the second sector and shows W on its serial port, or
# shows F if it finds the marker there. Its own code has only the first bytes of that marker, with each bit inverted.
.code16
.globl _start
_start:
    xor %ax, %ax
    mov %ax, %ds
    mov %ax, %es
    mov %ax, %ss
    mov $0x7c00, %sp
    cld
    mov $0x42, %ah                  # read the sector (BIOS, extended read)
    call disk
    mov inverted, %eax
    not %eax
    mov $'F', %bl
    cmp 0x8000, %eax
    je show
    mov $0x8000, %di
    mov $128, %cx
    rep stosl
    mov $0x43, %ah                  # write it
    call disk
    mov $'W', %bl
show:
    mov %bl, %al
    mov $0x3f8, %dx
    out %al, %dx
end:
    cli
    hlt
    jmp end
disk:
    xor %al, %al
    mov $0x80, %dl
    mov $sector, %si
    int $0x13
    jc end
    ret
inverted:
    .byte ~'M' & 255, ~'A' & 255, ~'R' & 255, ~'K' & 255
sector:
    .byte 16, 0
    .word 1, 0x8000, 0
    .quad 1
    .org 510
    .word 0xaa55
