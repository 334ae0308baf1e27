# A guest in the first sector of its disk. Every 100 ms it adds one to a counter in the second sector, and then shows the
# new value on its serial port as eight hexadecimal digits. So a value that it has shown was written before.
# First it fills 64 MiB of its memory, so that a migration has something to copy, unless it is built with QUICK.
.code16
.globl _start
_start:
    xor %ax, %ax
    mov %ax, %ds
    mov %ax, %es
    mov %ax, %ss
    mov $0x7c00, %sp
#ifdef QUICK
    jmp count
#endif
fill:
    mov $0x87, %ah                  # copy 64 KiB (BIOS, move extended memory)
    mov $0x8000, %cx
    mov $segments, %si
    int $0x15
    addb $1, target + 4
    adcb $0, target + 7
    cmpb $4, target + 7
    jb fill
count:
    mov $0x42, %ah                  # read the sector (BIOS, extended read)
    call disk
    incl 0x8000
    mov $0x43, %ah                  # write it
    call disk
    jc failed
    mov 0x8000, %eax
    mov $8, %cx
digit:
    rol $4, %eax
    push %eax
    and $15, %al
    cmp $10, %al
    jb small
    add $7, %al
small:
    add $48, %al
    call show
    pop %eax
    loop digit
    mov $10, %al
    call show
    mov $59659, %ax                 # let the PIT tick every 50 ms, and wait twice. A wait of the BIOS would use
    out %al, $0x40                  # QEMU's RTC, which stops when the clock of the host is set back.
    mov %ah, %al
    out %al, $0x40
    sti
    hlt
    hlt
    jmp count
failed:
    mov $'E', %al
    call show
    jmp count
disk:
    xor %al, %al
    mov $0x80, %dl
    mov $sector, %si
    int $0x13
    ret
show:
    push %ax
    push %dx
    mov $0x3fd, %dx
busy:
    in %dx, %al
    test $0x20, %al
    jz busy
    pop %dx
    pop %ax
    push %dx
    mov $0x3f8, %dx
    out %al, %dx
    pop %dx
    ret
sector:
    .byte 16, 0
    .word 1, 0x8000, 0
    .quad 1
segments:
    .fill 16
    .byte 0xff, 0xff, 0, 0, 0x0f, 0x93, 0, 0    # from the BIOS itself
target:
    .byte 0xff, 0xff, 0, 0, 0x20, 0x93, 0, 0    # to 2 MiB and upwards
    .fill 16
.org 510
.word 0xaa55
