"""What migrations do differently below feature level 3. Old log entries must give the same rows."""

from collections.abc import Collection

from girginosvm.core.errors import Conflict
from girginosvm.core.host.vm_types import SnapshotFiles
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.placement_types import PlacementRequest
from girginosvm.features.vm.migration.records import Migration
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Vm, disks_of
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx


def new_pools(db: Reader | Tx, row: Vm, pool: str) -> dict[int, str]:
    """Put all disks into ``pool``, or else into the pool of the first one."""
    disks = disks_of(db, row.id)
    return {disk.n: pool or disks[0].pool for disk in disks}


def has_disks(db: Reader | Tx, row: Vm, node: str) -> bool:
    """Return False: the standby node needs the space for the disks once more."""
    return False


def insert_disks(tx: Tx, row: Vm, node: str, pools: dict[int, str], booked: Collection[int]) -> int:
    """Insert nothing, and leave the size of all disks to the row of the migration."""
    return sum(disk.size_bytes for disk in disks_of(tx, row.id) if disk.n in booked)


def keep_guest_off(tx: Tx, row: Vm) -> Vm:
    """Change nothing: the disks of a guest that has shut itself down cannot be copied."""
    return row


def is_source_silent(tx: Tx, migration: Migration) -> bool:
    """Return False: only the source ends a migration that copies."""
    return False


def has_pool(tx: Tx, migration: Migration) -> bool:
    """Return True: the end of a migration whose pool was removed is refused."""
    return True


def can_hand_over(db: Reader | Tx, row: Vm) -> bool:
    """Move no VM that is off to another node."""
    return False


def moves_offline(db: Reader | Tx, row: Vm) -> bool:
    """Copy no VM that is off to another node."""
    return False


def refuse_iso(tx: Tx, row: Vm) -> None:
    """Below level 3 a VM with an ISO image cannot be replicated."""
    if get_options(tx, row.id).iso:
        hint = f'girginosvm vm set {row.name} --iso ""'
        raise Conflict(
            "migration-unsupported", phrase("cannot replicate VM {name}: it has an ISO image", name=row.name), hint=hint
        )


def refuse_new_devices(db: Reader | Tx, row: Vm) -> None:
    """Below level 3 a VM cannot move while its guest lacks one of its devices."""
    if db.one("SELECT 1 FROM vm_restart WHERE vm = ? AND lacks = 'devices'", (row.id,)):
        detail = phrase("cannot move VM {name}: it has new devices that need a restart", name=row.name)
        raise Conflict("migration-unsupported", detail, hint=f"girginosvm vm reboot {row.name}")


def with_free_addresses(db: Reader | Tx, row: Vm, request: PlacementRequest) -> PlacementRequest:
    """Exclude no node: the migration is refused if the chosen one has an address of the VM."""
    return request


def disks_to_deduplicate(reader: Reader, files: SnapshotFiles) -> tuple[str, ...]:
    """Return no disks, since the target may run a release without deduplication."""
    return ()


def vms_with_same_address(db: Reader | Tx, vm: str) -> list[Row]:
    """Compare the addresses of interfaces, and not the leases."""
    return db.all(
        "SELECT other_vm.name, other_vm.node, other.address FROM vm_nic mine JOIN vm_nic other "
        "ON other.network = mine.network AND other.address = mine.address AND other.vm <> mine.vm JOIN vm other_vm "
        "ON other_vm.id = other.vm WHERE mine.vm = ? AND mine.address <> '' ORDER BY other.vm, other.n",
        (vm,),
    )
