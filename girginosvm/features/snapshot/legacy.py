"""What snapshots and clones do differently below feature level 3. Old log entries must give the same rows."""

from girginosvm.features.vm.records import Disk
from girginosvm.state.tx import Tx


def pools_of_copies(tx: Tx, disks: list[Disk]) -> dict[int, str]:
    """Put all disks of a clone into the pool of the first one."""
    return {disk.n: disks[0].pool for disk in disks}
