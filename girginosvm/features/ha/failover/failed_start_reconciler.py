"""Asks for the move of each VM of this node whose start has failed for a while."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.features.ha.failover.failed_starts import RETRY_FOR_MS, MoveAfterFailedStart, failed_starts
from girginosvm.features.replication.protection.service import REPORT_TABLES
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.migration.automatic.mover import Mover
from girginosvm.features.vm.migration.automatic.plan import Move, Urgency
from girginosvm.features.vm.migration.evacuation import can_move_to_standby

_CHECK_INTERVAL_S: Final = 5.0


class FailedStartReconciler:
    """Measures how long each VM has failed to start. It asks only when the standby node can take the VM."""

    name = "failed-starts"
    watched_tables = ("network_problem", "ha_policy", *own_vms("vm_found", *REPORT_TABLES, "ha_vm"))
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._mover = Mover(context)
        self._failing_since_ms: dict[tuple[str, int], int] = {}  # by VM and generation

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while a VM does not start."""
        node, now_ms = self._context.node, self._context.clock.monotonic_ms()
        starts = await self._context.read(lambda reader: failed_starts(reader, node))
        keys = [(start.id, start.generation) for start in starts]
        self._failing_since_ms = {key: self._failing_since_ms.get(key, now_ms) for key in keys}
        moves = [
            Move(
                vm,
                MoveAfterFailedStart(vm=vm, node=node, generation=generation),
                Urgency.URGENT,
                is_possible=partial(can_move_to_standby, vm=vm, uses_reserve=True),
                needs_slot=False,
            )
            for (vm, generation), since_ms in self._failing_since_ms.items()
            if now_ms - since_ms >= RETRY_FOR_MS
        ]
        await self._mover.start_urgent(queue, moves)
        return _CHECK_INTERVAL_S if starts else None
