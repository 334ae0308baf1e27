"""What snapshots and clones do differently at earlier feature levels. Old log entries must give the same rows."""

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.vm.records import Disk, Vm, disks_of
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


def pools_of_copies(tx: Tx, disks: list[Disk]) -> dict[int, str]:
    """Put all disks of a clone into the pool of the first one."""
    return {disk.n: disks[0].pool for disk in disks}


def may_choose_node(tx: Tx) -> bool:
    """Choose no other node for a clone that does not fit that of its source."""
    return False


def require_suitable_disks(tx: Tx, vm: Vm) -> None:
    """Refuse a snapshot unless all disks are qcow2 files in the same pool."""
    disks = disks_of(tx, vm.id)
    if any(disk.format != "qcow2" for disk in disks) or len({disk.pool for disk in disks}) != 1:
        detail = phrase(
            "VM {vm} cannot have snapshots: its disks must be unreplicated files in one storage pool", vm=vm.name
        )
        raise Conflict("snapshot-unsupported", detail)


def supports_snapshots(db: Database, vm: str) -> bool:
    """Return whether all disks of a VM are qcow2 files."""
    return all(disk.format == "qcow2" for disk in disks_of(db, vm))
