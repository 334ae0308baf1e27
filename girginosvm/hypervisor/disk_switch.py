"""The rule that keeps a VM from continuing with disks that the log does not name. Pure."""

from __future__ import annotations

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec


def require_defined_disks(name: str, used: tuple[DiskSpec, ...], defined: tuple[DiskSpec, ...]) -> None:
    """Raise HostError when a paused VM uses another disk than its definition names.

    ``Migrations.copy_disks`` leaves it so until the log has named the new disks. If the VM continued, its next start
    would bring back the old data."""
    paths = {disk.target: disk.path for disk in defined}
    for disk in used:
        if not disk.read_only and paths.get(disk.target, disk.path) != disk.path:
            detail = f"{name} is paused with the disk {disk.path}, but is defined with {paths[disk.target]}"
            raise HostError("domain-disks-differ", detail)
