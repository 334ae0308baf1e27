"""Declares what a migration in progress needs, and what the removal of one of its nodes does to it."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Block, Call, Copy, Delete, Holding, Keep
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.migration.node_removal import end_migrations_of
from girginosvm.features.migration.reports import cancel_for_power_off
from girginosvm.features.vm.holdings import WAIT_HINT
from girginosvm.features.vm.service import get_vm
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx


def _store_move(tx: Tx, row: Row) -> None:
    """Record a move between pools that a joining node has to end. QEMU may have switched to the new disks already."""
    node = get_vm(tx, row["vm"]).node
    tx.insert("vm_migration", **row | {"source": node, "target": node})


HOLDINGS: Final = (
    Holding(
        "vm_migration",
        vm=Delete(),
        node=(
            Block(phrase("these VMs are moving to it"), hint=WAIT_HINT, where="target = ?1", level=3),
            Call(end_migrations_of, level=3),
        ),
        pool=Block(phrase("the disks of these VMs are moving into it"), hint=WAIT_HINT, level=3),
        clone=LEFT_OUT,
        join=Copy(
            store=_store_move,
            where="source = target",
            reset={"cancelled": 1},
            wait=Block(phrase("the disks of these VMs are moving"), hint=WAIT_HINT),
        ),
        move=Keep(),
        power_off=Call(cancel_for_power_off, level=3),
    ),
    # These rows go with that of their migration.
    Holding(
        "vm_migration_disk",
        vm=Keep(),
        node=Keep(),
        pool=Keep(),
        join=Copy(where="vm IN (SELECT vm FROM vm_migration WHERE source = target)"),
    ),
    Holding("vm_handover", vm=Keep()),
)
