"""What the admission of a node does differently below feature level 3."""

from __future__ import annotations

from girginosvm.features.cluster.membership.responses import ImportedVm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


def never(*_: object) -> bool:
    """No VM is left out of the search for conflicts."""
    return False


def find_disk_conflicts(db: Reader | Tx, vm: ImportedVm, lost_id: str) -> list[str]:
    """A disk outside the pools conflicts with one of the same path on any node."""
    conflicts = []
    for path in vm.disks:
        row = db.one(
            "SELECT name FROM vm_disk JOIN vm ON vm.id = vm_disk.vm WHERE path = ? AND node <> ?", (path, lost_id)
        )
        if row is not None:
            conflicts.append(f"VM {vm.name} has the disk {path}, and so has VM {row['name']} of the cluster")
    return conflicts
