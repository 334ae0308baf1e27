"""Lets the VMs of a node move away for its maintenance, and return afterwards."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.migration.evacuation import BringVmBack, MoveVmAway, next_moves, vms_to_move

# A refusal changes no table, so it is noticed in a round after this time.
_NEXT_VM_S: Final = 0.5


class EvacuationReconciler:
    """Starts the migrations of a node that is being evacuated, a few at a time, and lets its VMs return afterwards."""

    name = "evacuation"
    watched_tables = (
        "node_cordon",
        "lost_uplink",
        "vm_migration",
        *own_vms("vm_found", "vm_home", "vm", "replica_found"),
    )
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. A VM whose migration is refused leaves its place to the next one, and is tried again after
        the queue's pause."""
        node, active = self._context.node, queue.active()
        refused = {vm for vm in active if queue.is_backing_off(vm)}
        moves = await self._context.read(partial(next_moves, node=node, requested=active - refused, refused=refused))
        if queue.unreported_errors:
            waiting = await self._context.read(partial(vms_to_move, node=node))
            for subject in queue.unreported_errors.keys() - {row.id for row in waiting}:
                del queue.unreported_errors[subject]  # the VM no longer has to move
        for command in moves:
            queue.submit(command.vm, partial(self._propose, command))
        return _NEXT_VM_S if moves or active - refused else None

    async def _propose(self, command: MoveVmAway | BringVmBack) -> None:
        await self._context.propose(command)
