"""Types of the driver ``DiskExports``, which offers the disks of a VM to a worker as they were at one moment."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.phrases import phrase

# ``frozen``: the guest had flushed its file systems. ``crash``: as after a power failure.
ExportConsistency = Literal["stopped", "frozen", "crash"]
# A dirty bitmap has one bit for this many bytes, which is the smallest chunk of a backup.
BITMAP_GRANULARITY_BYTES: Final = MIB
SCRATCH_SUFFIX: Final = ".scratch.part"
OWN_BITMAPS: Final = "girginosvm/"  # how the names of all our dirty bitmaps begin


class ExportSpec(msgspec.Struct, frozen=True, kw_only=True):
    """The disks to export for one backup.

    ``disks`` has each disk, with its path on this host, by its name in the backup (``disk0``). ``previous_backup`` is
    the backup at this destination from which the unchanged chunks are taken; without one, everything is read.
    ``scratch_directory`` is a directory pool, where QEMU saves what the guest overwrites during the export. With
    ``keeps_changes`` the host tracks the changes since this backup beyond the end of QEMU, where it can prove them.
    ``snapshot_disks`` names the disks on Ceph or thin LVM whose storage keeps a snapshot for that.

    ``backup`` and ``previous_backup`` each name one content of the disks, so two attempts never have the same name.
    """

    vm: str
    backup: str
    destination: str
    previous_backup: str | None = None
    disks: dict[str, DiskSpec]
    scratch_directory: str
    keeps_changes: bool = False
    snapshot_disks: tuple[str, ...] = ()


class NbdExport(msgspec.Struct, frozen=True, kw_only=True, tag="nbd"):
    """An export of an NBD server on a Unix socket. ``bitmap`` names the dirty bitmap that it offers, if any.

    ``changed`` has offset and length of each change, if the host has a list of them. That goes before a bitmap."""

    socket: str
    name: str
    bitmap: str = ""
    changed: tuple[tuple[int, int], ...] | None = None


class FileExport(msgspec.Struct, frozen=True, kw_only=True, tag="file"):
    """A sparse raw file of a fake host. ``changed`` has offset and length of each range of its dirty bitmap."""

    path: str
    changed: tuple[tuple[int, int], ...] | None = None


class ExportedDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk that a worker can read with ``hypervisor.backup.reader.open_disk``.

    ``snapshot_problem`` says why its storage does not tell its changes, although it was asked."""

    name: str
    size_bytes: int
    source: NbdExport | FileExport
    snapshot_problem: str = ""

    @property
    def is_incremental(self) -> bool:
        """Whether the host knows what has changed since the previous backup."""
        return self.source.changed is not None or (isinstance(self.source, NbdExport) and bool(self.source.bitmap))


class Export(msgspec.Struct, frozen=True, kw_only=True):
    """The disks of a VM, in the order of the request. ``frozen_ms`` is how long the guest could not write.

    ``freeze_problem`` says why a guest with an agent was not frozen."""

    disks: tuple[ExportedDisk, ...]
    consistency: ExportConsistency
    frozen_ms: int = 0
    freeze_problem: str = ""


class ObservedExport(msgspec.Struct, frozen=True, kw_only=True):
    """An export that was begun and not finished, by this process or an earlier one."""

    vm: str
    backup: str
    destination: str


def bitmap_prefix(destination: str, backup: str = "") -> str:
    """Return how the names of the dirty bitmaps of a destination begin, or those of one backup there."""
    return f"{OWN_BITMAPS}{destination}/{backup}/" if backup else f"{OWN_BITMAPS}{destination}/"


def bitmap_name(destination: str, backup: str, disk: str, size_bytes: int) -> str:
    """Return the name of the bitmap that has all writes to a disk since a backup.

    With the disk's name and size in it, the bitmap is no longer found after one of them has changed."""
    return f"{bitmap_prefix(destination, backup)}{disk}/{size_bytes}"


def unreadable_disk(disk: str, reason: object) -> HostError:
    """Return the error for a disk that cannot be exported or read."""
    return HostError(
        "disk-export-failed", phrase("cannot read {disk} for the backup: {reason}", disk=disk, reason=reason)
    )


def export_ended() -> HostError:
    """Return the error for an export that has ended before ``finish``."""
    detail = phrase("the backup was interrupted: the VM was started or stopped, or libvirt has ended the backup job")
    return HostError("disk-export-failed", detail)
