"""Ends the migration of a VM that its standby node takes over, and has the guests removed that it may have left."""

from girginosvm.features.vm.records import LeftoverKind, Vm
from girginosvm.state.tx import Tx


def discard_guests(tx: Tx, row: Vm, node: str) -> None:
    """End the migration of a VM that ``node`` takes over, and let each node power off the guest that it still has."""
    vm, old = row.id, row.node
    # A migration may have left a paused guest on the new node. Its memory no longer fits the disks.
    was_moving = tx.execute("DELETE FROM vm_migration WHERE vm = ?", (vm,))
    has_leftover = tx.one("SELECT 1 FROM vm_leftover WHERE vm = ? AND node = ?", (vm, node))
    for host in (old, node) if was_moving or has_leftover else (old,):
        tx.execute(
            "INSERT INTO vm_leftover (node, vm, name, generation, disks, moved) VALUES (?, ?, ?, ?, '[]', ?) "
            "ON CONFLICT DO UPDATE SET generation = excluded.generation, moved = excluded.moved",
            (host, vm, row.name, row.generation, LeftoverKind.TAKEN_OVER.value),
        )
