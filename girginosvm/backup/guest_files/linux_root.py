"""Finds the root file system of a Linux guest in an appliance, and reads and writes small files in it.

The inspection of libguestfs is not used: it takes several times as long, and an import's users wait meanwhile.
Each path is resolved in the appliance, below the guest's root directory.
"""

from __future__ import annotations

import contextlib
import errno
import posixpath
import re
import stat
from collections.abc import Iterable, Iterator
from typing import Final

from girginosvm.backup.guest_files.libguestfs import Guestfs, GuestfsError
from girginosvm.core.texts.phrases import phrase

# With these options, the search leaves the journals of other file systems alone.
_LOOK_OPTIONS: Final = {
    b"ext2": b"ro",
    b"ext3": b"ro,noload",
    b"ext4": b"ro,noload",
    b"xfs": b"ro,norecovery",
    b"btrfs": b"ro",
}
_MAX_DEVICES: Final = 200
_MAX_SUBVOLUMES: Final = 16
_MAX_FSTAB_BYTES: Final = 1 << 20
_LABEL: Final = b"security.selinux"


class NoRoot(Exception):
    """The disks have no system that may be changed. The argument is a message that says why."""


def mount_root(guestfs: Guestfs) -> None:
    """Mount the only Linux system of disks that were blank when the appliance started. Raises NoRoot."""
    types = _scan(guestfs)
    if b"swsuspend" in types.values():  # it would resume with what it remembers of its file systems
        raise NoRoot(phrase("the guest is hibernated"))
    roots = [root for device, kind in types.items() if kind in _LOOK_OPTIONS for root in _roots(guestfs, device, kind)]
    if len(roots) > 1:
        raise NoRoot(phrase("the disks have several Linux systems"))
    if roots:
        guestfs.call("mount_vfs", *roots[0], b"/")
    elif {b"crypto_LUKS", b"BitLocker"} & {*types.values()}:
        raise NoRoot(phrase("the guest's disk is encrypted"))
    elif b"ntfs" in types.values():
        raise NoRoot(phrase("the guest seems to be Windows"))
    else:
        raise NoRoot(phrase("no Linux system was found on ext4, XFS or btrfs"))


def _scan(guestfs: Guestfs) -> dict[bytes, bytes]:
    """Forget the blank disks, and return the type of the content of each device."""
    guestfs.call("drop_caches", 3)
    disks = guestfs.texts("list_devices")
    for disk in disks:
        guestfs.call("blockdev_rereadpt", disk)
    partitions = guestfs.texts("list_partitions")
    whole = [disk for disk in disks if not any(name.rstrip(b"0123456789") == disk for name in partitions)]
    types = _types(guestfs, (*whole, *partitions))
    if b"linux_raid_member" in types.values():
        guestfs.text("debug", b"sh", [b"mdadm --assemble --scan --no-degraded; true"])  # there is no function for it
        arrays = guestfs.texts("list_md_devices")
        types |= _types(guestfs, (*arrays, *sorted({*guestfs.texts("list_partitions")} - {*partitions})))
    if b"LVM2_member" in types.values():
        with contextlib.suppress(GuestfsError):  # a group may lack a disk that was not imported
            guestfs.call("lvm_scan", 1)
        types |= _types(guestfs, guestfs.texts("lvs"))
    return types


def _types(guestfs: Guestfs, devices: Iterable[bytes]) -> dict[bytes, bytes]:
    types = {}
    for device in list(devices)[:_MAX_DEVICES]:
        with contextlib.suppress(GuestfsError):  # such as an extended partition
            types[device] = guestfs.text("vfs_type", device)
    return types


def _roots(guestfs: Guestfs, device: bytes, kind: bytes) -> list[tuple[bytes, bytes, bytes]]:
    """Return options, type and device for the mount of each system in a file system."""
    try:
        guestfs.call("mount_vfs", _LOOK_OPTIONS[kind], kind, device, b"/")
    except GuestfsError:
        guestfs.call("ping_daemon")
        return []
    try:
        if _is_system(guestfs, b""):
            return [(b"rw", kind, device)]
        return [(b"rw,subvol=" + name, kind, device) for name in _subvolumes(guestfs)] if kind == b"btrfs" else []
    finally:
        guestfs.call("umount_all")


def _is_system(guestfs: Guestfs, directory: bytes) -> bool:
    with contextlib.suppress(GuestfsError):
        return all(guestfs.is_true("exists", directory + path) for path in (b"/etc/fstab", b"/usr"))
    return False


def _subvolumes(guestfs: Guestfs) -> Iterator[bytes]:
    """Yield the subvolumes that their own fstab names as the root. A snapshot names its original."""
    for name in guestfs.texts("ls", b"/")[:_MAX_SUBVOLUMES]:
        if re.fullmatch(rb"[\w@.+-]+", name) and _is_system(guestfs, b"/" + name):
            fstab = read_file(guestfs, b"/%s/etc/fstab" % name, _MAX_FSTAB_BYTES) or b""
            named = re.search(rb"(?m)^[^#\s]+[ \t]+/[ \t]+btrfs[ \t]+\S*?subvol=/?([^,\s]+)", fstab)
            if named is None or named[1] == name:
                yield name


def find_files(guestfs: Guestfs, patterns: Iterable[str]) -> list[bytes]:
    """Return the paths that match these patterns of the shell."""
    found = (path for pattern in patterns for path in guestfs.texts("glob_expand", b"/" + pattern.lstrip("/").encode()))
    return sorted({path for path in found if not path.endswith(b"/")})


def read_file(guestfs: Guestfs, path: bytes, max_bytes: int) -> bytes | None:
    """Return the content of a regular file, cut after ``max_bytes`` + 1 bytes. Returns None for anything else."""
    try:
        real_path = guestfs.text("realpath", path)
    except GuestfsError as error:
        if error.number in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            return None
        raise
    directory, name = posixpath.split(real_path)
    if not (name and stat.S_ISREG((status := guestfs.statuses(directory, [name])[0]).mode)):
        return None
    return guestfs.read_start(real_path, min(status.size_bytes, max_bytes + 1)) if status.size_bytes else b""


def write_file(guestfs: Guestfs, path: bytes, content: bytes) -> None:
    """Create a file and its directories. A symbolic link in its place is replaced, and not followed."""
    _make_directory(guestfs, posixpath.dirname(path))
    guestfs.call("rm_f", path)
    guestfs.write_file(path, content)
    guestfs.call("chmod", 0o644, path)
    _inherit_label(guestfs, path)


def _make_directory(guestfs: Guestfs, path: bytes) -> None:
    if not guestfs.is_true("exists", path):
        _make_directory(guestfs, posixpath.dirname(path))
        guestfs.call("mkdir_mode", path, 0o755)
        _inherit_label(guestfs, path)


def _inherit_label(guestfs: Guestfs, path: bytes) -> None:
    """Give a new file the SELinux label of its directory, as the guest's kernel would. udev could not read it else."""
    try:
        label = guestfs.data("getxattr", posixpath.dirname(path), _LABEL)
    except GuestfsError as error:
        if error.number in (errno.ENODATA, errno.ENOTSUP):
            return
        raise
    label = label.partition(b"\0")[0]
    guestfs.call("lsetxattr", _LABEL, label, len(label) + 1, path)
