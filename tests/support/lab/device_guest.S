# A guest in the first sector of its disk. Its serial port shows a line for each PCI device: the vendor's ID and the
# device's, as eight hexadecimal digits. It writes 12345678 to the register of QEMU's `edu` that inverts its value, and
# shows what it reads there. The last line is 00000000.
.code16
.globl _start
_start:
    cli
    xor %ax, %ax
    mov %ax, %ds
    mov %ax, %ss
    mov $0x7c00, %sp
    lgdt table                      # let FS reach all 4 GiB
    mov %cr0, %eax
    or $1, %al
    mov %eax, %cr0
    mov $8, %bx
    mov %bx, %fs
    and $0xfe, %al
    mov %eax, %cr0
    mov $0x80000000, %esi           # bus 0, slot 0, function 0
function:
    mov %esi, %eax
    call configuration
    cmp $-1, %eax
    je next
    rol $16, %eax
    call line
    cmp $0x123411e8, %eax
    jne next
    lea 0x10(%esi), %eax            # the address of its registers
    call configuration
    and $0xf0, %al
    movl $0x12345678, %fs:4(%eax)
    mov %fs:4(%eax), %eax
    call line
next:
    add $0x100, %esi
    cmp $0x80200000, %esi           # 32 buses
    jb function
    xor %eax, %eax
    call line
end:
    hlt
    jmp end
configuration:
    mov $0xcf8, %dx
    out %eax, %dx
    mov $0xcfc, %dx
    in %dx, %eax
    ret
line:
    mov $8, %cx
digit:
    rol $4, %eax
    mov %ax, %bx
    and $15, %bx
    mov digits(%bx), %bl
    call show
    loop digit
    mov $10, %bl
show:
    push %ax
    mov $0x3fd, %dx
busy:
    in %dx, %al
    test $0x20, %al
    jz busy
    mov $0x3f8, %dx
    mov %bl, %al
    out %al, %dx
    pop %ax
    ret
digits:
    .ascii "0123456789abcdef"
table:
    .word 15
    .long table
    .word 0
    .quad 0x00cf92000000ffff
.org 510
.word 0xaa55
