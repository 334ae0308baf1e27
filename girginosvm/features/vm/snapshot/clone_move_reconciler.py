"""Reports when a clone on this node is ready for the next step of its move."""

from __future__ import annotations

from functools import partial

from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.snapshot.clone_move_commands import AdvanceClone, due_clones


class CloneMoveReconciler:
    """Proposes ``AdvanceClone``, which decides what happens."""

    name = "clone-move"
    watched_tables = ("clone_target", *own_vms("vm_found"))
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round."""
        active = queue.active()
        for vm in await self._context.read(partial(due_clones, node=self._context.node)):
            if vm not in active:
                queue.submit(vm, partial(self._advance, vm))
        return None

    async def _advance(self, vm: str) -> None:
        await self._context.propose(AdvanceClone(vm=vm, node=self._context.node))
