"""Inserts the rows of the replicated disks of a VM. Triggers book their space on the second node."""

from girginosvm.features.replication.replica.service import free_minor, free_port
from girginosvm.features.shared.vm_view import VmView
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def insert_set(tx: Tx, vm: VmView, second: str, *, secret: str) -> None:
    """Begin to replicate a VM to the node ``second``. Insert its disks next, and then its copies."""
    port = free_port(tx, vm.node, second)
    tx.insert(
        "replica_set",
        vm=vm.id,
        created_index=tx.index,
        name=vm.name,
        port=port,
        secret=secret,
        attempt=0,
        discards="",
        forced="",
    )
    _make_verifiable(tx, vm.id)


@since(level=3)
def _make_verifiable(tx: Tx, vm: str) -> None:
    tx.execute("UPDATE replica_set SET verifiable = 1 WHERE vm = ?", (vm,))


def insert_disk(tx: Tx, vm: str, n: int, *, pool: str, backing: str, size_bytes: int) -> None:
    """Insert a replicated disk. ``backing`` is the path of the volume that holds its data on each node."""
    tx.insert("replica_disk", vm=vm, n=n, minor=free_minor(tx), pool=pool, backing=backing, size_bytes=size_bytes)


def insert_copies(tx: Tx, vm: str, first: str, second: str) -> None:
    """Let two nodes create their copies. ``first`` is the VM's own node."""
    for number, node in enumerate((first, second)):
        tx.insert("replica", vm=vm, node=node, number=number, removing=0, keeps=0, booked=number)
    clear_text.note_standby_copy(tx, vm, second)
