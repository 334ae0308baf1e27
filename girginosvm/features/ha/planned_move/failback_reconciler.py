"""Brings the former VMs of this node back that are set to return by themselves."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.features.ha.planned_move.failback_commands import EndFailback, FailBackAutomatically
from girginosvm.features.ha.planned_move.failback_service import automatic_returns
from girginosvm.features.replication.protection.service import PROTECTION_TABLES
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.host_turns import is_run_at_work
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.migration.automatic.mover import Mover
from girginosvm.features.vm.migration.automatic.plan import Move, Urgency
from girginosvm.features.vm.migration.evacuation import can_move_to_standby
from girginosvm.features.vm.migration.planning.way_back import lasting_obstacle, must_stay
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader

# A VM returns when it has been protected for this long without a gap, so that it avoids a host that keeps failing.
PROTECTED_FOR_MS: Final = 600_000
_CHECK_INTERVAL_S: Final = 5.0


class FailbackReconciler:
    """Measures how long each such VM has been protected. A migration that fails makes that time begin again."""

    name = "failback"
    watched_tables = ("former_node", "failback_vm", *PROTECTION_TABLES)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._mover = Mover(context)
        self._protected_since_ms: dict[tuple[str, int], int] = {}  # by VM and epoch

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while a VM waits for its return."""
        node, now_ms = self._context.node, self._context.clock.monotonic_ms()
        epochs = await self._context.read(lambda reader: automatic_returns(reader, node))
        self._protected_since_ms = {key: self._protected_since_ms.get(key, now_ms) for key in epochs.items()}
        due = [key for key, since_ms in self._protected_since_ms.items() if now_ms - since_ms >= PROTECTED_FOR_MS]
        moves = [
            Move(
                vm,
                FailBackAutomatically(vm=vm, node=node, epoch=epoch),
                Urgency.ROUTINE,
                is_possible=partial(_can_return, vm=vm, node=node),
            )
            for vm, epoch in due
        ]
        if moves and not await self._context.read(is_run_at_work):
            for command in await self._context.read(partial(_ended_returns, node=node, due=due)):
                await self._context.propose(command)
            await self._mover.start(queue, lambda _: moves)
        return _CHECK_INTERVAL_S if epochs else None


def _can_return(reader: Reader, vm: str, node: str) -> bool:
    return not must_stay(reader, vm, node) and can_move_to_standby(reader, vm, target=node)


def _ended_returns(reader: Reader, node: str, due: list[tuple[str, int]]) -> list[EndFailback]:
    current = automatic_returns(reader, node).items()
    return [
        EndFailback(vm=vm, node=node, epoch=epoch, why=why)
        for vm, epoch in due
        if (vm, epoch) in current and (why := lasting_obstacle(reader, get_vm(reader, vm), node))
    ]
