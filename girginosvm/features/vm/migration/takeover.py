"""Ends the migration of a VM that its standby node takes over, and has the guests removed that it may have left."""

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.migration.disks import LeftoverDisk, new_disks
from girginosvm.features.vm.migration.records import Leftover, Migration
from girginosvm.features.vm.migration.reports import fail_migration
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.records import LeftoverKind, Vm, disks_of, find_observed, has_only_shared_disks
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def end_work(tx: Tx, row: Vm, node: str) -> None:
    """End the task of a VM that ``node`` is about to take over. With shared disks, also end its migration.

    The VM may have another generation afterwards.
    """
    if not has_only_shared_disks(tx, row.id):
        tasks.cancel_task(tx, row.id, "overtaken", "the VM was taken over by its standby node")
        return
    problem = phrase("the VM was taken over by another node")
    tasks.hand_task_over(tx, row, node, problem)
    _fail_migration_of(tx, row.id, problem)  # its target may be a third node
    found = find_observed(tx, row.id)
    for disk in disks_of(tx, row.id) if found is None or not found.generation else ():  # they may not exist yet
        if disk.image:
            images.request_copy(tx, disk.image, node)


def discard_guests(tx: Tx, row: Vm, node: str) -> None:
    """End the migration of a VM that ``node`` takes over, and let each node power off the guest that it still has."""
    vm, old = row.id, row.node
    _leave_copies(tx, row)
    _end_return(tx, vm, node)
    # A migration may have left a paused guest on the new node. Its memory no longer fits the disks.
    was_moving = tx.execute("DELETE FROM vm_migration WHERE vm = ?", (vm,))
    has_leftover = tx.one("SELECT 1 FROM vm_leftover WHERE vm = ? AND node = ?", (vm, node))
    for host in (old, node) if was_moving or has_leftover else (old,):
        discard_guest(tx, host, row, row.generation)


def end_migration_without_node(tx: Tx, row: Vm, problem: Message) -> None:
    """Fail the migration of a VM that is recovered, and retain the disks that its last move has left behind.

    Nodes would delete those when the VM runs again, although they are newer than its backup.
    """
    for left in tx.load(
        Leftover,
        "SELECT l.* FROM vm_leftover l LEFT JOIN vm_found f ON f.vm = l.vm WHERE l.vm = ? AND moved IN (?, ?) "
        "AND ifnull(f.generation, 0) <= l.generation ORDER BY l.node, l.vm",
        (row.id, LeftoverKind.MOVED.value, LeftoverKind.DISKS_REPLACED.value),
    ):
        for disk in msgspec.json.decode(left.disks, type=tuple[LeftoverDisk, ...]):
            columns = {"pool": disk.pool, "image": disk.image, "vm_name": row.name, "vm": row.id}
            storage.retain_disk(tx, left.node, disk.path, size_bytes=disk.size_bytes, **columns)
        tx.execute("DELETE FROM vm_leftover WHERE node = ? AND vm = ?", (left.node, row.id))
        if left.node != row.node:
            discard_guest(tx, left.node, row, left.generation)
    _fail_migration_of(tx, row.id, problem)


def _fail_migration_of(tx: Tx, vm: str, problem: Message) -> None:
    migration = tx.load_one(
        Migration, "SELECT m.*, vm.generation FROM vm_migration m JOIN vm ON vm.id = m.vm WHERE m.vm = ?", (vm,)
    )
    if migration is not None:
        fail_migration(tx, migration, "overtaken", problem.text, problem)


def discard_guest(tx: Tx, node: str, row: Vm, generation: int) -> None:
    """Let a node power off and remove its domain of a VM, unless that is newer than ``generation``."""
    tx.execute(
        "INSERT INTO vm_leftover (node, vm, name, generation, disks, moved) VALUES (?, ?, ?, ?, '[]', ?) "
        "ON CONFLICT DO UPDATE SET generation = excluded.generation, moved = excluded.moved",
        (node, row.id, row.name, generation, LeftoverKind.TAKEN_OVER.value),
    )


@since(level=3)
def _end_return(tx: Tx, vm: str, node: str) -> None:
    """Forget that a VM was to return to the node that takes it over, so that it stays away after the next failure."""
    tx.execute("DELETE FROM vm_home WHERE vm = ? AND node = ?", (vm, node))


@since(level=3)
def _leave_copies(tx: Tx, row: Vm) -> None:
    """Let the old node delete the volumes that `ha unprotect` was filling. No guest has written to them."""
    migration = tx.load_one(
        Migration, "SELECT m.*, vm.generation FROM vm_migration m JOIN vm ON vm.id = m.vm WHERE m.vm = ?", (row.id,)
    )
    if migration is not None and migration.source == migration.target:
        new = (disk for disk in new_disks(tx, migration, row.generation) if disk.is_created)
        disks = msgspec.json.encode([LeftoverDisk(disk.path, disk.pool, disk.size_bytes, "") for disk in new]).decode()
        kind = LeftoverKind.TAKEN_OVER.value
        tx.insert(
            "vm_leftover", node=row.node, vm=row.id, name=row.name, generation=row.generation, disks=disks, moved=kind
        )
