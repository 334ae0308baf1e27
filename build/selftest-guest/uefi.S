# The guest of the acceptance test under UEFI. It answers each line like bios.S, but in place of the marker it says
# whether the TPM has carried out a command just now. The offsets are those of the UEFI specification (boot services)
# and of the TCG EFI Protocol Specification.
.code64
.globl _start

SERIAL = 0x3f8

_start:
    sub $0x88, %rsp
    mov 0x60(%rdx), %rbx
    lea protocol(%rip), %rcx
    xor %edx, %edx
    lea 0x30(%rsp), %r8
    mov %rdx, (%r8)
    call *0x140(%rbx)               # LocateProtocol
    mov $16, %ecx                   # keeps the firmware's terminal from reading the serial port
    call *0x18(%rbx)                # RaiseTPL
poll:
    mov $SERIAL + 5, %dx
    in %dx, %al
    test $1, %al
    jnz 1f
    hlt
    jmp poll
1:  mov $SERIAL, %dx
    in %dx, %al
    cmp $10, %al
    je request
    call show
    jmp poll

request:
    lea without(%rip), %rsi
    mov 0x30(%rsp), %rcx
    test %rcx, %rcx
    jz answer
    mov $12, %edx
    lea get_random(%rip), %r8
    mov $64, %r9d
    lea 0x40(%rsp), %rax
    mov %rax, 0x20(%rsp)
    call *0x18(%rcx)                # SubmitCommand
    test %rax, %rax
    jnz answer
    cmpl $0, 0x46(%rsp)             # the TPM's response code
    jne answer
    lea with(%rip), %rsi
answer:
    lodsb
    call show
    cmp $10, %al
    jne answer
    jmp poll

show:
    push %rax
    mov $SERIAL + 5, %dx
1:  in %dx, %al
    test $0x20, %al
    jz 1b
    pop %rax
    mov $SERIAL, %dx
    out %al, %dx
    ret

.balign 8, 0
protocol:
    .long 0x607f766c
    .word 0x7455, 0x42be
    .byte 0x93, 0x0b, 0xe4, 0xd7, 0x6d, 0xb2, 0x72, 0x0f
get_random:
    .byte 0x80, 1, 0, 0, 0, 12, 0, 0, 1, 0x7b, 0, 8
with:
    .ascii " uefi+tpm 00000000 00000000\r\n"
without:
    .ascii " uefi-tpm 00000000 00000000\r\n"
