"""Starts the planned moves away from this node, unless the load has changed while they waited."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.core.action import Command
from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Problem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.monitoring.balance.figures import NodeFigures
from girginosvm.features.monitoring.balance.handlers import gather_figures
from girginosvm.features.monitoring.balance.plan_types import PlannedMove
from girginosvm.features.monitoring.balance.records import StoredMove, waiting_moves
from girginosvm.features.monitoring.balance.reports import DropBalanceMove, StartBalanceMove
from girginosvm.features.monitoring.balance.waits import reason_to_wait
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.migration.automatic.mover import Mover
from girginosvm.features.vm.migration.automatic.plan import Move, Urgency, has_free_slot
from girginosvm.state.reader import Reader

_CHECK_INTERVAL_S: Final = 5.0


def _reason_to_drop(move: PlannedMove, source: NodeFigures, target: NodeFigures) -> Message | None:
    gauge = source.cpu if move.cause == "cpu" else source.memory
    if move.cause != "rule" and (gauge.used < gauge.limit or gauge.latest <= gauge.goal):
        return phrase("the node is no longer overloaded")
    cpu, memory = (sum(source.vms.get(vm, (0, 0))[n] for vm in move.vm_ids) for n in (0, 1))
    if target.cpu.latest + cpu >= target.cpu.limit or target.memory.latest + memory >= target.memory.limit:
        return phrase("node {node} can no longer take the load", node=move.target.name)
    return None


def _has_slots(reader: Reader, move: StoredMove) -> bool:
    return has_free_slot(reader, move.source) and has_free_slot(reader, move.target)


class MoveReconciler:
    """The moves are routine ones: they wait for backups, for urgent moves, and for a free slot on both nodes."""

    name = "balance-move"
    watched_tables = ("balance_move",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._mover = Mover(context, propose=self._start)

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while a move waits."""
        waiting, due = await self._context.read(self._load)
        if due:
            figures = await gather_figures(self._context, sorted({self._context.node, *(move.target for move in due)}))
            for move in (move for move in due if move.source in figures and move.target in figures):
                if why := _reason_to_drop(move.planned, figures[move.source], figures[move.target]):
                    await self._drop(move.number, why)
                else:
                    command = StartBalanceMove(node=move.source, number=move.number)
                    is_possible = partial(_has_slots, move=move)
                    await self._mover.try_move(Move(move.planned.vm_ids[0], command, Urgency.ROUTINE, is_possible))
        return _CHECK_INTERVAL_S if waiting else None

    def _load(self, reader: Reader) -> tuple[list[StoredMove], list[StoredMove]]:
        waiting = [move for move in waiting_moves(reader, reader.log_time_ms) if move.source == self._context.node]
        free = (move for move in waiting if _has_slots(reader, move))
        return waiting, [move for move in free if not reason_to_wait(reader, is_automatic=move.is_automatic)]

    async def _start(self, command: Command) -> None:
        assert isinstance(command, StartBalanceMove)
        try:
            await self._context.propose(command)
        except NoQuorum, OutcomeUnknown:
            raise
        except Problem as refusal:
            await self._drop(command.number, clauses([refusal.cause]))

    async def _drop(self, number: int, why: Message) -> None:
        await self._context.propose(DropBalanceMove(node=self._context.node, number=number, reason=why))
