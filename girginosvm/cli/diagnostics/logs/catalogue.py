"""The known causes of faults, and the log entries that show them.

Guests and users choose parts of many entries, such as names and the errors of a guest agent. So a pattern belongs to
the program that has written the entry, and must match from the first character. It skips no free text on the way to
the words that decide. The group ``vm`` is a name or an ID, and ``minor`` the number of a DRBD device.

The kernel's wordings are those of Linux 6.12 and DRBD 9. Comments name the files that have them.
"""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Final, NamedTuple

from girginosvm.hypervisor.disks import kernel_messages


class Writer(StrEnum):
    """The program that has written an entry."""

    KERNEL = "kernel"
    SYSTEMD = "systemd"
    CHRONY = "chrony"
    LIBVIRT = "libvirt"
    QEMU = "QEMU"  # the log of a VM, to which libvirt writes too
    AUDIT = "audit"
    SERVICE = "girginosvm"  # the text is "EVENT CODE: DETAIL", without CODE if there is none
    FILE_CHECK = "file check"
    EVENT = "event"  # the text is "KIND: TEXT"


class Cause(NamedTuple):
    """A cause of faults. ``code`` names its help page, and ``next`` is the command to run first."""

    code: str
    is_critical: bool
    next: str
    patterns: tuple[tuple[Writer, str], ...]


# DRBD 9 names the resource, which is the ID of the VM, and the peer. DRBD 8 names the device.
_DRBD: Final = r"(?:drbd (?P<vm>[^\s/]+)(?:/\d+ drbd\d+)?(?: \S+)?|block drbd(?P<minor>\d+)): "
_XFS: Final = r"XFS \([\w-]+\): "
_EXT4: Final = r"EXT4-fs \([\w-]+\): "
_THIN: Final = r"device-mapper: thin: (?:\d+:\d+: )?"
_QEMU: Final = r"qemu-[\w-]+: "
_FULL: Final = r"(?:No space left on device|Disk quota exceeded)"
_QEMU_IO_ERROR: Final = r"IO error device='[^']*' node-name='[^']*' reason='"

CAUSES: Final = (
    Cause(
        code="io-error",
        is_critical=True,
        next="girginosvm status --storage",
        patterns=(
            *((Writer.KERNEL, text) for text in (kernel_messages.FAILED_REQUEST, *kernel_messages.LOST_DISK)),
            (
                Writer.KERNEL,
                rf"{_DRBD}(?:Local IO failed in |IO ERROR \S+ on bitmap |meta-data IO operation timed out)",
            ),
            (Writer.QEMU, rf"{_QEMU_IO_ERROR}Input/output error'"),
            (Writer.SERVICE, r"journal\.refused journal-faulty: "),
        ),
    ),
    Cause(
        code="file-system-damaged",
        is_critical=True,
        next="girginosvm status --storage",
        patterns=(
            # fs/xfs/xfs_error.c and xfs_fsops.c. A torn write at the end of the log is usual after a power failure.
            (Writer.KERNEL, rf"{_XFS}(?:Corruption (?:detected|warning|of )|Metadata (?:corruption|CRC error) )"),
            (
                Writer.KERNEL,
                rf"{_XFS}(?:Internal error |[\w -]{{1,50}} record corruption |corrupt(?:ed root)? d?inode )",
            ),
            (Writer.KERNEL, rf"{_XFS}(?:(?:Log|Metadata) I/O Error|Block device removal) \(0x"),
            (Writer.KERNEL, rf"{_XFS}(?:Filesystem has been shut down due to log error|(?:log|metadata) I/O error )"),
            # fs/xfs/xfs_log.c, xfs_mount.c and xfs_super.c: it cannot be mounted.
            (
                Writer.KERNEL,
                rf"{_XFS}(?:log mount(?:/recovery| finish)? failed|Failed to (?:recover intents|read root))",
            ),
            (Writer.KERNEL, rf"{_XFS}(?:SB validate failed with error -(?:117|74)\.|Filesystem needs repair)"),
            # fs/ext4/super.c, inode.c and extents.c, and fs/jbd2/
            (Writer.KERNEL, r"EXT4-fs error \(device [\w-]+\)(?::| in) "),
            (Writer.KERNEL, rf"{_EXT4}(?:Remounting filesystem read-only|I/O error while writing superblock)"),
            (Writer.KERNEL, rf"{_EXT4}(?:This should not happen!! Data will be lost|failed to convert unwritten )"),
            (Writer.KERNEL, rf"{_EXT4}(?:error count since last fsck|warning: mounting fs with errors)"),
            (Writer.KERNEL, rf"{_EXT4}(?:error loading journal|group descriptors corrupted|corrupt root inode)"),
            (Writer.KERNEL, rf"{_EXT4}VFS: Found ext4 filesystem with invalid superblock checksum"),
            (Writer.KERNEL, r"Aborting journal on device |JBD2: journal transaction \d+ on \S+ is corrupt"),
            # drivers/md/dm-thin.c. A pool also turns read-only when its metadata is full.
            (Writer.KERNEL, rf"{_THIN}switching pool to (?:read-only|fail) mode"),
            (Writer.KERNEL, rf"{_THIN}unable to switch pool to write mode until repaired"),
        ),
    ),
    Cause(
        code="hardware-error",
        is_critical=True,
        next="journalctl _TRANSPORT=kernel --grep 'EDAC|Hardware Error'",
        patterns=(
            (Writer.KERNEL, r"EDAC MC\d+: \d+ UE [^\[]{9}"),  # drivers/edac/edac_mc.c
            # arch/x86/kernel/cpu/mce/core.c. Without "Exception", the error was corrected.
            (Writer.KERNEL, r"mce: \[Hardware Error\]: CPU \d+: Machine Check Exception: "),
            (Writer.KERNEL, r"mce: (?:Uncorrected (?:hardware )?memory error in |Memory error not recovered)"),
            (Writer.KERNEL, r"\[Hardware Error\]: (?:Uncorrected, software |System Fatal error)"),  # edac/mce_amd.c
            (Writer.KERNEL, r"(?:\{\d+\})?\[Hardware Error\]: event severity: fatal"),  # firmware/efi/cper.c
            # mm/memory-failure.c and arch/x86/mm/fault.c
            (Writer.KERNEL, r"Memory failure: 0x\w+: (?:Sending SIGBUS to |forcibly killing |recovery action for )"),
            (Writer.KERNEL, r"MCE: Killing .{1,16}:\d+ due to hardware memory corruption"),
        ),
    ),
    Cause(
        code="disk-full",
        is_critical=True,
        next="girginosvm status --storage",
        patterns=(
            (Writer.QEMU, rf"{_QEMU_IO_ERROR}{_FULL}'"),
            (Writer.LIBVIRT, rf"(?:cannot write data to file|Unable to write to file) '?/\S+: {_FULL}\Z"),
            (Writer.KERNEL, rf"{_THIN}(?:switching pool to out-of-data-space |No free metadata blocks)"),
            (Writer.KERNEL, kernel_messages.REQUEST_WITHOUT_SPACE),
            (Writer.SERVICE, r"\S+ (?:disk|journal)-full: "),
        ),
    ),
    Cause(
        code="out-of-memory",
        is_critical=True,
        next="girginosvm node list",
        patterns=(
            (Writer.KERNEL, r"Out of memory(?: \(oom_kill_allocating_task\))?: Killed process \d"),  # mm/oom_kill.c
            (Writer.KERNEL, r"Out of memory and no killable processes"),
            (
                Writer.SYSTEMD,
                r"machine-qemu\\x2d\d+\\x2d(?P<vm>\S+)\.scope: A process of this unit has been killed by the OOM ",
            ),
            (Writer.QEMU, rf"{_QEMU}cannot set up guest memory '[^']*': Cannot allocate memory"),
        ),
    ),
    Cause(
        code="split-brain",
        is_critical=True,
        next="girginosvm ha status --replicas",
        patterns=((Writer.KERNEL, rf"{_DRBD}Split-Brain detected (?:during attach )?but unresolved"),),
    ),
    Cause(
        code="drbd-module-mismatch",
        is_critical=True,
        next="girginosvm doctor run-script drbd-reload",
        patterns=(
            (Writer.KERNEL, r"drbd\w*: (?:disagrees about version of symbol|Unknown symbol \w+ \(err|version magic ')"),
            # kernel/module/main.c
            (
                Writer.KERNEL,
                r"drbd\w*: exports duplicate symbol |module drbd\w*: \.gnu\.linkonce\.this_module section ",
            ),
        ),
    ),
    Cause(
        code="image-corrupt",
        is_critical=True,
        next="girginosvm vm backup list",
        patterns=((Writer.QEMU, r"qcow2: Marking image as corrupt: "),),
    ),
    Cause(
        code="halted",
        is_critical=True,
        next="girginosvm doctor",
        patterns=((Writer.SERVICE, r"raft\.(?:halted|stopped): "),),
    ),
    Cause(
        code="backup-damaged",
        is_critical=True,
        next="girginosvm vm backup list",
        patterns=((Writer.EVENT, r"vm\.backup-damaged: "),),
    ),
    Cause(
        code="disk-stalled",
        is_critical=False,
        next="girginosvm status --storage",
        patterns=((Writer.SERVICE, r"raft\.(?:stalled|flush-hangs): "),),
    ),
    Cause(
        code="no-leader",
        is_critical=False,
        next="girginosvm status --quorum",
        patterns=((Writer.SERVICE, r"raft\.no-leader: "),),
    ),
    Cause(
        code="selinux-denied",
        is_critical=False,
        next="ausearch --message AVC --start today",
        # The kernel writes a name that has a space in hexadecimal digits, so no name looks like a field.
        patterns=(
            (
                Writer.AUDIT,
                r"avc: +denied +\{[^}]*\} for .* scontext=\w+:\w+:(?:svirt|virt|swtpm)\w*:\S+ tcontext=\S+ tclass=\w+ "
                r"permissive=0",
            ),
        ),
    ),
    Cause(
        code="apparmor-denied",
        is_critical=False,
        next="girginosvm doctor",
        patterns=((Writer.AUDIT, r'apparmor="DENIED" .* profile="(?:libvirt|virt-aa-helper|virtqemud|swtpm)'),),
    ),
    Cause(
        code="clock-jumped",
        is_critical=False,
        next="chronyc tracking",
        patterns=(
            (Writer.CHRONY, r"System clock was stepped by -?[1-9]\d+\."),  # a few seconds are usual after a boot
            (Writer.CHRONY, r"(?:For|Back)ward time jump detected"),
        ),
    ),
    Cause(
        code="conntrack-full",
        is_critical=False,
        next="girginosvm doctor",
        patterns=((Writer.KERNEL, r"(?:nf_conntrack: ){1,2}table full"),),
    ),
    Cause(
        code="service-failed",
        is_critical=False,
        next="journalctl -u girginosvm -u girginosvm-raft -u girginosvm-guard",
        patterns=(
            (Writer.SYSTEMD, r"(?:girginosvm(?:-raft|-guard)?|virtqemud|libvirtd)\.service: Failed with result "),
            (Writer.SERVICE, r"(?:agent\.start-failed|raft\.refused) "),
        ),
    ),
    Cause(
        code="internal-error",
        is_critical=False,
        next="girginosvm doctor bundle",
        patterns=((Writer.SERVICE, r"(?:\w+\.(?:bug|internal-error)|\S+ internal-error): "),),
    ),
    Cause(
        code="files-differ",
        is_critical=False,
        next="journalctl -u girginosvm-file-check",
        patterns=((Writer.FILE_CHECK, r"(?:changed|missing): /"),),
    ),
    Cause(
        code="live-migration-failed",
        is_critical=False,
        next="girginosvm event list --filter kind=vm.migration-failed",
        patterns=(
            # An input/output error only says that the source has stopped sending, as after a cancellation.
            (Writer.QEMU, rf"{_QEMU}load of migration failed: (?!Input/output error)"),
            (Writer.SERVICE, r"migration\.ended (?!(?:migration-)?cancelled)"),
        ),
    ),
    Cause(
        code="vm-crashed",
        is_critical=False,
        next="girginosvm event list --filter kind=vm.crashed",
        patterns=(
            (Writer.QEMU, r"shutting down, reason=crashed"),
            (Writer.QEMU, r"KVM(?: internal error|: entry failed)"),
            (Writer.EVENT, r"vm\.crashed: "),
        ),
    ),
    Cause(
        code="vm-failed",
        is_critical=False,
        next="girginosvm operation list --filter state=failed",
        patterns=((Writer.EVENT, r"vm\.(?:problem|start-failed|firewall-failed|guest-hung): "),),
    ),
    Cause(
        code="replica-detached",
        is_critical=False,
        next="girginosvm ha status --replicas",
        patterns=((Writer.EVENT, r"vm\.copy-failed: "),),
    ),
    Cause(
        code="node-lost",
        is_critical=False,
        next="girginosvm status --quorum",
        patterns=((Writer.EVENT, r"(?:node\.away|vm\.(?:failed-over|failover-held|flapping)): "),),
    ),
    Cause(
        code="backup-failed",
        is_critical=False,
        next="girginosvm operation list --filter state=failed",
        patterns=((Writer.EVENT, r"(?:backup\.failed|vm\.(?:backup|backup-check|restore-test)-failed): "),),
    ),
)
_BY_WRITER: Final = {
    writer: [(re.compile(text), cause) for cause in CAUSES for owner, text in cause.patterns if owner is writer]
    for writer in Writer
}


def find_cause(writer: Writer, text: str) -> tuple[Cause, re.Match[str]] | None:
    """Return the cause that an entry shows, and the match of its pattern."""
    for pattern, cause in _BY_WRITER[writer]:
        if match := pattern.match(text):
            return cause, match
    return None
