# The guest of the acceptance test under a BIOS. girginosvm/hypervisor/trial/guest_image.py has its machine code, and
# guest.py beside it describes what it answers on the serial port.
#
# It reaches the registers of virtio devices through their PCI configuration window, which needs no protected mode
# (Virtio 1.2, 4.1.4.9). Their offsets are those of QEMU.
.code16
.globl _start

SERIAL = 0x3f8
SECTOR = 0x8800                     # the sector with the marker
RX = 0x9000                         # a queue: descriptors at +0, available ring at +0x40, used ring at +0x80
TX = 0x9100
LINE = 0x9200
MAC = 0x9220
PACKET = 0xa000                     # a header of 12 bytes, then the frame
FRAME = PACKET + 12
DEVICE = 0x2000
NOTIFY = 0x3000
AWAKE = 20000                       # rounds without input after which it sleeps until the timer ticks

_start:
    xor %ax, %ax
    mov %ax, %ds
    mov %ax, %es
    mov %ax, %ss
    mov $0x7c00, %sp
    cld
    sti
    mov $0x42, %ah                  # load the rest (BIOS, extended read)
    mov $0x80, %dl
    mov $rest, %si
    int $0x13
    ljmp $0, $main
rest:
    .word 16, 2, 0x7e00, 0
    .quad 1

.org 512
main:
    mov $RX, %di
    mov $0x240, %cx
    xor %al, %al
    rep stosb
    mov $0x10421af4, %edi           # the first virtio disk
    call find
    mov %ebx, disk
    mov $0x10411af4, %edi           # the virtio interface
    call find
    mov %ebx, card
    mov $4, %bl                     # memory and bus master on, interrupts off
    call select
    mov $0x406, %ax
    out %ax, %dx
    mov card, %ebx
    mov $settings, %di
1:  mov (%di), %si
    movzwl 2(%di), %ecx
    movzwl 4(%di), %eax
    call put
    add $6, %di
    cmp $settings_end, %di
    jb 1b
    mov $DEVICE, %si
    call get
    mov %eax, MAC
    mov $DEVICE + 4, %si
    call get
    mov %ax, MAC + 4
    movw $PACKET, RX
    movw $0x2800, RX + 8
    movw $2, RX + 12                # the device writes it
    movw $PACKET, TX
    call offer

awake:
    mov $AWAKE, %bp
poll:
    mov RX + 0x82, %ax
    cmp RX + 0x42, %ax
    je received
    mov $SERIAL + 5, %dx
    in %dx, %al
    test $1, %al
    jnz character
    dec %bp
    jnz poll
    inc %bp
    hlt
    jmp poll

# A reverse ARP request about its own MAC address goes back to its sender, with all that follows it.
received:
    cmpw $0x3580, FRAME + 12
    jne 2f
    mov $MAC, %si
    mov $FRAME + 22, %di
    mov $6, %cx
    repe cmpsb
    jne 2f
    dec %ax
    and $3, %ax
    imul $8, %ax, %si
    mov RX + 0x88(%si), %ax
    mov %ax, TX + 8
    mov $PACKET, %di
    mov $6, %cx
    xor %ax, %ax
    rep stosw
    mov $FRAME + 6, %si
    mov $3, %cx
    rep movsw
    mov $MAC, %si
    mov $3, %cx
    rep movsw
    incw TX + 0x42
    mov $NOTIFY + 4, %si
    mov $1, %ax
    call notify
1:  mov TX + 0x82, %ax
    cmp TX + 0x42, %ax
    jne 1b
2:  call offer
    jmp awake

character:
    mov $SERIAL, %dx
    in %dx, %al
    mov length, %di
    cmp $10, %al
    je request
    cmp $16, %di
    jae awake
    mov %al, LINE(%di)
    incw length
    jmp awake

request:
    movw $0, length
    cmp $9, %di
    jne awake
    movb $0, status
    mov $LINE, %si
    mov $9, %cx
    call text
    mov $0x42, %ah
    call transfer
    mov $64, %cx
    cmpb $'s', LINE
    je 1f
    cmpb $'w', LINE
    jne 2f
    mov $LINE + 1, %si
    mov $SECTOR, %di
    mov $8, %cx
    rep movsb
    inc %cx
1:  mov $0x43, %ah
    call transfer
    loop 1b
    movl $0, SECTOR                 # the answer has what the disk returns
    mov $0x42, %ah
    call transfer
2:  mov $' ', %al
    call show
    mov $SECTOR, %si
    mov $8, %cx
    call text
    mov disk, %ebx
    mov $DEVICE, %si                # its sectors
    call get
    call number
    movzbl status, %eax
    call number
    mov $13, %al
    call show
    mov $10, %al
    call show
    jmp awake

# Reads (ah = 0x42) or writes (0x43) the sector with the marker.
transfer:
    pusha
    xor %al, %al
    mov $0x80, %dl
    mov $marker, %si
    movw $1, 2(%si)
    int $0x13
    jnc 1f
    mov %ah, status
1:  popa
    ret

# Sends a blank, and eax as eight hexadecimal digits.
number:
    mov %eax, %edi
    mov $' ', %al
    call show
    mov $8, %cx
1:  rol $4, %edi
    mov %di, %ax
    and $15, %al
    cmp $10, %al
    jb 2f
    add $39, %al
2:  add $'0', %al
    call show
    loop 1b
    ret

# Sends cx bytes from si.
text:
    lodsb
    call show
    loop text
    ret

show:
    push %ax
    mov $SERIAL + 5, %dx
1:  in %dx, %al
    test $0x20, %al
    jz 1b
    pop %ax
    mov $SERIAL, %dx
    out %al, %dx
    ret

# Gives the interface the buffer for the next frame.
offer:
    incw RX + 0x42
    mov $NOTIFY, %si
    xor %ax, %ax
notify:
    mov card, %ebx
    mov $2, %ecx
# Writes ecx bytes of eax to the register si of the device whose window is at ebx.
put:
    push %eax
    call window
    pop %eax
    out %eax, %dx
    ret

get:
    mov $4, %ecx
    call window
    in %dx, %eax
    ret

window:
    push %ebx
    add $4, %bl
    call select
    mov $4, %al                     # the base address register
    out %al, %dx
    add $4, %bl
    call select
    movzwl %si, %eax
    out %eax, %dx
    add $4, %bl
    call select
    mov %ecx, %eax
    out %eax, %dx
    add $4, %bl
    call select
    pop %ebx
    ret

# Returns in ebx the address of the window of the first device with the IDs in edi. Each is alone on its bus.
find:
    mov $0x80000000, %ebx
1:  add $0x10000, %ebx
    call select
    in %dx, %eax
    cmp %edi, %eax
    je 2f
    cmp $0x80ff0000, %ebx
    jb 1b
    ret
2:  mov $0x34, %bl
    call select
    in %dx, %al
    mov %al, %ah
3:  mov %ah, %bl
    call select
    in %dx, %eax
    mov %eax, %ecx
    and $0xff0000ff, %ecx
    cmp $0x05000009, %ecx
    je 4f
    test %ah, %ah
    jnz 3b
4:  ret

select:
    mov $0xcf8, %dx
    mov %ebx, %eax
    out %eax, %dx
    mov $0xfc, %dl
    ret

marker:
    .word 16, 1, SECTOR, 0
    .quad 8
# Register, length and value (Virtio 1.2, 3.1.1 and 4.1.4.3).
settings:
    .word 0x14, 1, 0,  0x14, 1, 3
    .word 0x08, 4, 1,  0x0c, 4, 1,  0x08, 4, 0,  0x0c, 4, 0x20,  0x14, 1, 11
    .word 0x16, 2, 0,  0x18, 2, 4,  0x20, 4, RX,  0x28, 4, RX + 0x40,  0x30, 4, RX + 0x80,  0x1c, 2, 1
    .word 0x16, 2, 1,  0x18, 2, 4,  0x20, 4, TX,  0x28, 4, TX + 0x40,  0x30, 4, TX + 0x80,  0x1c, 2, 1
    .word 0x14, 1, 15
settings_end:
disk:
    .long 0
card:
    .long 0
length:
    .word 0
status:
    .byte 0
