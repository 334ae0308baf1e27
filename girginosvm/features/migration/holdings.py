"""Declares what a migration in progress needs, and what the removal of one of its nodes does to it."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Block, Call, Delete, Holding, Keep
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.migration.node_removal import end_migrations_of
from girginosvm.features.vm.holdings import WAIT_HINT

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
        join=Block(phrase("the disks of these VMs are moving"), hint=WAIT_HINT),
        move=Keep(),
    ),
)
