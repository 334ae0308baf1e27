"""Lets the VMs of a node move away for its maintenance, and return afterwards."""

from __future__ import annotations

from functools import partial

from girginosvm.features.context import NodeContext
from girginosvm.features.migration.evacuation import BringVmBack, MoveVmAway, next_moves
from girginosvm.features.work_queue import WorkQueue


class EvacuationReconciler:
    """Starts the migrations of a node that is being evacuated, a few at a time, and lets its VMs return afterwards."""

    name = "evacuation"
    watched_tables = ("node_cordon", "vm_migration", "vm_found", "vm_home", "vm")
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. A VM that no node can take is tried again after the queue's pause."""
        moves = await self._context.read(partial(next_moves, node=self._context.node))
        for subject in queue.unreported_errors.keys() - {command.vm for command in moves}:
            del queue.unreported_errors[subject]  # the VM no longer has to move
        for command in moves:
            if command.vm not in queue.active():
                queue.submit(command.vm, partial(self._propose, command))
        return None

    async def _propose(self, command: MoveVmAway | BringVmBack) -> None:
        await self._context.propose(command)
