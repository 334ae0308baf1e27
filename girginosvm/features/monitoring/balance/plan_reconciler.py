"""The leader makes and records a plan every minute, while automatic balancing is on."""

from __future__ import annotations

import contextlib
from typing import Final

from girginosvm.core.errors import Conflict, NotFound
from girginosvm.features.monitoring.balance.handlers import present_survey
from girginosvm.features.monitoring.balance.records import load_policy
from girginosvm.features.monitoring.balance.reports import RecordBalancePlan
from girginosvm.features.monitoring.balance.waits import reason_to_wait
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_NEXT_PART_S: Final = 10.0


def _is_due(reader: Reader) -> bool:
    return load_policy(reader).is_automatic and not reason_to_wait(reader, is_automatic=True)


class PlanReconciler:
    """The nodes keep the measurements and the database has the moves, so a new leader goes on at once."""

    name = "balance-plan"
    watched_tables = ("balance_policy",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._unsolved: set[str] = set()  # these nodes and rules come last, until all others have had their turn

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one if the plan was full."""
        context = self._context
        if not (await context.read(_is_due) and await context.is_leader()):
            return None
        (plan, _), asked_ms = await present_survey(context, self._unsolved)
        unsolved = {each.key for each in plan.unsolved}
        self._unsolved = self._unsolved | unsolved if plan.postponed and self._unsolved.isdisjoint(unsolved) else set()
        if plan.moves:
            with contextlib.suppress(Conflict, NotFound):  # the cluster has changed, which the next plan considers
                await context.propose(
                    RecordBalancePlan(moves=tuple(plan.moves), is_automatic=True, measured_at_ms=asked_ms)
                )
        return _NEXT_PART_S if plan.moves and plan.postponed else None
