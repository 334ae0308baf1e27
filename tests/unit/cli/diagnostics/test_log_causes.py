"""The catalogue of `doctor logs`: each pattern finds a line as its program writes it, and nothing that imitates one."""

import re

import pytest

from girginosvm.cli.diagnostics.logs.catalogue import CAUSES, Writer, find_cause
from girginosvm.core.texts.problem_pages import load_page
from girginosvm.features.registry import REGISTRY
from girginosvm.hypervisor.disks.kernel_log import parse_io_errors
from tests.architecture.test_problem_pages import PACKAGE, is_valid_command

KERNEL, SYSTEMD, CHRONY, LIBVIRT, QEMU, AUDIT, SERVICE, FILE_CHECK, EVENT = Writer
AVC = (
    'avc:  denied  { write } for  pid=4417 comm="qemu-kvm" name="disk0.qcow2" dev="dm-2" ino=131 '
    "scontext=system_u:system_r:svirt_t:s0:c498,c849 tcontext=system_u:object_r:default_t:s0 tclass=file permissive=0"
)
IO_ERROR = "IO error device='virtio-disk0' node-name='libvirt-1-format' reason="
LINES = {
    "io-error": (
        (KERNEL, "I/O error, dev sda, sector 0 op 0x0:(READ) flags 0x0 phys_seg 1 prio class 0"),
        (KERNEL, "critical medium error, dev nvme0n1, sector 2048 op 0x0:(READ) flags 0x0 phys_seg 1 prio class 2"),
        (
            KERNEL,
            "md/raid1:md0: Disk failure on sdb1, disabling device.\nmd/raid1:md0: Operation continuing on 1 devices.",
        ),
        (KERNEL, "recoverable transport error, dev sdc, sector 8 op 0x1:(WRITE) flags 0x8800 phys_seg 1 prio class 0"),
        (KERNEL, "protection error, dev sdc, sector 8 op 0x0:(READ) flags 0x0 phys_seg 1 prio class 0"),
        (KERNEL, "sd 0:0:1:0: Device offlined - not ready after error recovery"),
        (KERNEL, "sd 0:0:1:0: rejecting I/O to offline device"),
        (KERNEL, "nvme nvme0: Disabling device after reset failure: -19"),
        (KERNEL, "block nvme0n1: no available path - failing I/O"),
        (KERNEL, "md/raid:md127: Disk failure on sdb1, disabling device."),
        (KERNEL, "md/raid0md0: Disk failure on sdb detected, failing array."),
        (KERNEL, "md/raid:md0: not enough operational devices (2/4 failed)"),
        (KERNEL, "md/raid1:md0: sda1: unrecoverable I/O read error for block 2048"),
        (KERNEL, "drbd r0/0 drbd1001: IO ERROR 10 on bitmap page idx 3"),
        (KERNEL, "drbd r0/0 drbd1001: meta-data IO operation timed out"),
        (KERNEL, "block drbd1: Local IO failed in __req_mod. Detaching..."),
        (KERNEL, "drbd r0/0 drbd1001: Local IO failed in drbd_endio_write_sec_final. Detaching..."),
        (QEMU, f"{IO_ERROR}'Input/output error'"),
        (SERVICE, "journal.refused journal-faulty: [Errno 5] Input/output error"),
    ),
    "file-system-damaged": (
        (KERNEL, "XFS (sde): Corruption of in-memory data (0x8) detected at xfs_trans_mod_sb+0xaa6/0xc60"),
        (KERNEL, "XFS (vdc1): Metadata corruption detected at xfs_dir3_data_read_verify+0x7e/0x110 [xfs]"),
        (KERNEL, "XFS (dm-2): Corruption detected. Unmount and run xfs_repair"),
        (KERNEL, "XFS (dm-2): Internal error xfs_trans_cancel at line 957 of file fs/xfs/xfs_trans.c."),
        (KERNEL, "XFS (dm-2): Corruption of on-disk metadata (0x10) detected at xfs_dax_notify_failure+0x10/0x90"),
        (KERNEL, "XFS (dm-2): Corruption warning: Metadata has LSN (3:200) ahead of current LSN (1:8)."),
        (KERNEL, "XFS (dm-2): Reverse Mapping BTree record corruption in AG 1 detected at xfs_rmap_get_rec+0x90/0xd0!"),
        (KERNEL, "XFS (dm-2): corrupt dinode 131, (btree extents)."),
        (KERNEL, "XFS (dm-2): Metadata I/O Error (0x1) detected at xfs_inactive_ifree+0x120/0x1f0 [xfs]"),
        (KERNEL, "XFS (dm-2): Log I/O Error (0x2) detected at xfs_fs_goingdown+0x30/0x90 [xfs]"),
        (KERNEL, "XFS (dm-2): Block device removal (0x20) detected at fs_bdev_mark_dead+0x30/0x70"),
        (KERNEL, "XFS (dm-2): Filesystem has been shut down due to log error (0x2)."),
        (KERNEL, "XFS (dm-2): log I/O error -5"),
        (KERNEL, 'XFS (dm-2): metadata I/O error in "xfs_imap_to_bp+0x5c/0x80 [xfs]" at daddr 0x80 len 32 error 5'),
        (KERNEL, "XFS (dm-2): log mount/recovery failed: error -117"),
        (KERNEL, "XFS (dm-2): log mount failed"),
        (KERNEL, "XFS (dm-2): Failed to recover intents"),
        (KERNEL, "XFS (dm-2): SB validate failed with error -117."),
        (KERNEL, "XFS (dm-2): Filesystem needs repair.  Please run xfs_repair."),
        (KERNEL, "EXT4-fs error (device sda1) in ext4_reserve_inode_write:5792: IO failure"),
        (KERNEL, "EXT4-fs (sda1): Remounting filesystem read-only"),
        (KERNEL, "EXT4-fs (sda1): I/O error while writing superblock"),
        (KERNEL, "EXT4-fs (sda1): This should not happen!! Data will be lost"),
        (KERNEL, "EXT4-fs (sda1): error count since last fsck: 4"),
        (KERNEL, "EXT4-fs (sda1): error loading journal"),
        (KERNEL, "EXT4-fs (sda1): VFS: Found ext4 filesystem with invalid superblock checksum.  Run e2fsck?"),
        (KERNEL, "Aborting journal on device dm-3-8."),
        (KERNEL, "JBD2: journal transaction 77 on sda1-8 is corrupt."),
        (KERNEL, "device-mapper: thin: 253:2: switching pool to read-only mode"),
        (KERNEL, "device-mapper: thin: 253:2: switching pool to fail mode"),
        (KERNEL, "device-mapper: thin: 253:2: unable to switch pool to write mode until repaired."),
        (KERNEL, "EXT4-fs error (device vdb2): ext4_lookup:1859: inode #131073: comm ls: deleted inode referenced"),
    ),
    "hardware-error": (
        (KERNEL, "EDAC MC3: 1 UE memory read error on CPU_SrcID#0_MC#3_Chan#0_DIMM#0 (channel:0"),
        (KERNEL, "mce: [Hardware Error]: CPU 4: Machine Check Exception: 5 Bank 1: bd80000000100134"),
        (KERNEL, "mce: Uncorrected hardware memory error in user-access at 1a2b3c000"),
        (KERNEL, "[Hardware Error]: Uncorrected, software restartable error."),
        (KERNEL, "{1}[Hardware Error]: event severity: fatal"),
        (KERNEL, "Memory failure: 0x1a2b3c: recovery action for dirty LRU page: Recovered"),
        (KERNEL, "MCE: Killing qemu-kvm:4417 due to hardware memory corruption fault at 7f0000001000"),
    ),
    "disk-full": (
        (QEMU, f"{IO_ERROR}'No space left on device'"),
        (LIBVIRT, "cannot write data to file '/etc/libvirt/qemu/web-0a1b2c3d.xml.new': No space left on device"),
        (KERNEL, "device-mapper: thin: 253:2: switching pool to out-of-data-space (queue IO) mode"),
        (KERNEL, "device-mapper: thin: No free metadata blocks"),
        (KERNEL, "critical space allocation error, dev sdd, sector 8 op 0x1:(WRITE) flags 0x0 phys_seg 1 prio class 0"),
        (SERVICE, "journal.refused journal-full: [Errno 28] No space left on device"),
        (SERVICE, "vm.task-failed disk-full: the storage pool default is full; no snapshot was created"),
    ),
    "out-of-memory": (
        (KERNEL, "Out of memory: Killed process 1669 (qemu-system-x86) total-vm:8673128kB, anon-rss:2761772kB"),
        (KERNEL, "Out of memory (oom_kill_allocating_task): Killed process 9 (stress) total-vm:1kB"),
        (KERNEL, "Out of memory and no killable processes..."),
        (SYSTEMD, r"machine-qemu\x2d1\x2dweb.scope: A process of this unit has been killed by the OOM killer."),
        (QEMU, "qemu-kvm: cannot set up guest memory 'pc.ram': Cannot allocate memory"),
    ),
    "split-brain": (
        (KERNEL, "drbd r0/0 drbd100 h2: Split-Brain detected but unresolved, dropping connection!"),
        (KERNEL, "drbd r0/0 drbd100 h2: Split-Brain detected during attach but unresolved, dropping connection!"),
        (KERNEL, "block drbd100: Split-Brain detected but unresolved, dropping connection!"),
    ),
    "drbd-module-mismatch": (
        (KERNEL, "drbd_transport_rdma: disagrees about version of symbol ib_dealloc_pd_user"),
        (KERNEL, "drbd: exports duplicate symbol lc_create (owned by lru_cache)"),
        (KERNEL, "module drbd: .gnu.linkonce.this_module section size must match the kernel's built struct"),
        (KERNEL, "drbd_transport_tcp: Unknown symbol tls_server_hello_x509 (err -2)"),
    ),
    "image-corrupt": (
        (
            QEMU,
            "qcow2: Marking image as corrupt: Preventing invalid write on metadata (overlaps with qcow2_header); "
            "further corruption events will be suppressed",
        ),
    ),
    "halted": ((SERVICE, "raft.halted: the disk is full"),),
    "backup-damaged": ((EVENT, "vm.backup-damaged: "),),
    "disk-stalled": ((SERVICE, "raft.flush-hangs: "),),
    "no-leader": ((SERVICE, "raft.no-leader: this node has had no leader for 10 s"),),
    "selinux-denied": ((AUDIT, AVC),),
    "apparmor-denied": (
        (
            AUDIT,
            'apparmor="DENIED" operation="mknod" class="file" profile="libvirt-5e1f7e57-0000-4000-8000-000000000000" '
            'name="/run/girginosvm/vm/a.nic0" pid=70 comm="qemu-system-x86" requested_mask="c" denied_mask="c"',
        ),
    ),
    "clock-jumped": (
        (CHRONY, "System clock was stepped by 60954.902717 seconds"),
        (CHRONY, "Backward time jump detected!"),
    ),
    "conntrack-full": ((KERNEL, "nf_conntrack: nf_conntrack: table full, dropping packet"),),
    "service-failed": (
        (SYSTEMD, "girginosvm.service: Failed with result 'watchdog'."),
        (SERVICE, "agent.start-failed settings-invalid: port: expected a whole number"),
    ),
    "internal-error": ((SERVICE, "vm.bug: KeyError('disk')"), (SERVICE, "http.internal-error: /v1/vms")),
    "files-differ": ((FILE_CHECK, "missing: /usr/bin/girginosvm-center"),),
    "live-migration-failed": (
        (QEMU, "qemu-kvm: load of migration failed: Invalid argument"),
        (SERVICE, "migration.ended live-migration-failed: the connection was lost"),
    ),
    "vm-crashed": (
        (QEMU, "shutting down, reason=crashed"),
        (QEMU, "KVM: entry failed, hardware error 0x80000021"),
        (EVENT, "vm.crashed: "),
    ),
    "vm-failed": ((EVENT, "vm.problem: "),),
    "replica-detached": ((EVENT, "vm.copy-failed: "),),
    "node-lost": ((EVENT, "node.away: "),),
    "backup-failed": ((EVENT, "vm.backup-failed: "),),
}
HARMLESS = (
    (KERNEL, "critical target error, dev sdb, sector 4196352 op 0x3:(DISCARD) flags 0x800 phys_seg 1 prio class 0"),
    (KERNEL, "I/O error, dev sdb, sector 8 op 0x9:(WRITE_ZEROES) flags 0x0 phys_seg 0 prio class 0"),
    (KERNEL, "reservation conflict error, dev sdb, sector 8 op 0x1:(WRITE) flags 0x0 phys_seg 1 prio class 0"),
    (KERNEL, "XFS (dm-2): Torn write (CRC failure) detected at log block 0x80. Truncating head block from 0x90."),
    (KERNEL, "XFS (dm-2): Starting recovery (logdev: internal)"),
    (KERNEL, "XFS (sdb): Invalid superblock magic number"),
    (KERNEL, "XFS (sdb): SB validate failed with error -22."),
    (KERNEL, "EXT4-fs (sda1): warning: maximal mount count reached, running e2fsck is recommended"),
    (KERNEL, "EXT4-fs (sda1): mounted filesystem 0a1b2c3d ro with ordered data mode."),
    (KERNEL, "device-mapper: thin: 253:2: switching pool to write mode"),
    (KERNEL, "md/raid1:md0: active with 2 out of 2 mirrors"),
    (KERNEL, "EDAC MC0: 1 CE memory read error on CPU_SrcID#0_MC#0_Chan#0_DIMM#0 (channel:0"),
    (KERNEL, "mce: [Hardware Error]: CPU 4: Machine Check: 0 Bank 7: 8c00004000010090"),
    (KERNEL, "[Hardware Error]: Corrected error, no action required."),
    (KERNEL, "{1}[Hardware Error]: event severity: corrected"),
    (KERNEL, "drbd r0/0 drbd100 h2: Split-Brain detected, manually solved. Sync from peer node"),
    (KERNEL, "I/O error, dev loop0, sector 108868 op 0x0:(READ) flags 0x0"),
    (KERNEL, "I/O error, dev sr0, sector 0 op 0x0:(READ) flags 0x80700 phys_seg 1 prio class 0"),
    (KERNEL, "drbd r0/0 drbd100 h2: helper command: /sbin/drbdadm initial-split-brain"),
    (KERNEL, "drbd: module verification failed: signature and/or required key missing - tainting kernel"),
    (KERNEL, "Memory cgroup out of memory: Killed process 9 (stress) total-vm:1kB"),
    (CHRONY, "System clock was stepped by -1.707730 seconds"),
    (QEMU, "qemu-kvm: load of migration failed: Input/output error"),
    (QEMU, "shutting down, reason=destroyed"),
    (AUDIT, AVC.replace("permissive=0", "permissive=1")),
    (AUDIT, AVC.replace("svirt_t", "httpd_t")),
    (SERVICE, "migration.ended migration-cancelled: the migration was cancelled"),
)
# Where guests and users choose text. The name of a process has at most 15 characters.
QUOTES = (
    (KERNEL, "{:.15}[4417]: segfault at 0 ip 000055d0 sp 00007ffc error 4"),
    (KERNEL, "usb 1-1: Product: {}"),
    (LIBVIRT, "internal error: unable to execute QEMU agent command 'guest-fsfreeze-freeze': {}"),
    (LIBVIRT, "internal error: unable to execute QEMU agent command 'guest-fsfreeze-freeze': x\n{}"),
    (QEMU, "qemu-kvm: warning: {}"),
    (SYSTEMD, "Started run-u7.service - {}."),
    (SERVICE, "vm.task-failed guest-agent-failed: {}"),
    (EVENT, "vm.task-failed: vm.password of VM web failed: {}"),
)


@pytest.mark.parametrize(("code", "writer", "text"), [(code, *line) for code in LINES for line in LINES[code]])
def test_line_shows_its_cause_only_if_the_right_program_has_written_it(code, writer, text):
    assert {each: found[0].code for each in Writer if (found := find_cause(each, text))} == {writer: code}


@pytest.mark.parametrize("cause", CAUSES, ids=lambda cause: cause.code)
def test_cause_has_a_line_for_each_pattern_a_page_and_a_valid_command(cause):
    for writer, pattern in cause.patterns:
        assert any(re.match(pattern, text) for owner, text in LINES[cause.code] if owner is writer), pattern
    assert load_page(cause.code)
    program, *words = cause.next.split()
    assert program != "girginosvm" or is_valid_command(words)


@pytest.mark.parametrize(("writer", "text"), HARMLESS)
def test_harmless_line_is_no_cause(writer, text):
    assert find_cause(writer, text) is None


def test_storage_health_counts_the_same_failed_requests():
    lines = [text for _, text in (*HARMLESS, *LINES["io-error"], *LINES["disk-full"]) if " error, dev " in text]
    counted = [text for text in lines if parse_io_errors([f"3,1,0,-;{text}"], 0)]
    assert counted == [text for text in lines if (found := find_cause(KERNEL, text)) and found[0].code == "io-error"]
    assert 0 < len(counted) < len(lines)


@pytest.mark.parametrize(("writer", "template"), QUOTES)
def test_quoted_line_is_no_cause(writer, template):
    quoted = [template.format(text) for lines in LINES.values() for _, text in lines]
    assert [text for text in quoted if find_cause(writer, text)] == []


def test_names_of_events_and_log_lines_exist():
    """Otherwise a cause would no longer be found after a renaming."""
    source = "".join(path.read_text() for path in PACKAGE.rglob("*.py") if path.name != "catalogue.py")
    kinds = {kind for feature in REGISTRY.features for kind in feature.event_messages}
    for writer, text in (line for lines in LINES.values() for line in lines):
        name = re.split("[ :]", text)[0]
        assert name in kinds if writer is EVENT else writer is not SERVICE or f'"{name}"' in source, name
