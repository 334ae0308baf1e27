"""The rules that keep a VM from continuing with disks that the log does not name, or that were not copied. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec
from girginosvm.core.texts.phrases import phrase


def require_defined_disks(name: str, used: tuple[DiskSpec, ...], defined: tuple[DiskSpec, ...]) -> None:
    """Raise HostError when a paused VM uses another disk than its definition names.

    ``Migrations.copy_disks`` leaves it so until the log has named the new disks. If the VM continued, its next start
    would bring back the old data."""
    paths = {disk.target: disk.path for disk in defined}
    for disk in used:
        if not disk.read_only and paths.get(disk.target, disk.path) != disk.path:
            detail = f"{name} is paused with the disk {disk.path}, but is defined with {paths[disk.target]}"
            raise HostError("domain-disks-differ", detail)


def still_copying(name: str) -> HostError:
    """Return the error for a paused VM that is to continue while its disks are copied.

    A forced stop ends a move in the log at once. The copy could still switch the disks under the running guest."""
    return HostError("domain-disks-differ", f"{name} is paused, and its disks are still being copied")


def require_attached_disks(name: str, used: tuple[DiskSpec, ...], paths: Iterable[str]) -> None:
    """Raise HostError unless a running guest has all of the disks at ``paths``.

    QEMU copies only those. A guest can eject a disk, whose new volume would then stay empty."""
    if missing := sorted(set(paths) - {disk.path for disk in used}):
        detail = phrase(
            "the guest of {name} has ejected the disk {path}, so it cannot be copied; try again",
            name=name,
            path=missing[0],
        )
        raise HostError("disk-copy-failed", detail)
