"""Runs the real reconciler of alerts on an engine, in the time of its log."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from girginosvm.core.action import Command
from girginosvm.features.cluster.node.commands import ReportNode, ReportReachability
from girginosvm.features.monitoring.alert.queries import ListAlerts
from girginosvm.features.monitoring.alert.reconciler import AlertReconciler
from girginosvm.features.monitoring.alert.responses import Alert
from girginosvm.features.monitoring.alert.service import notices_after
from tests.support.feature_engine import FACTS, NODE, START_MS, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round

MINUTE_S = 60
HOUR_S = 3600
DAY_S = 86_400


class AlertWatch:
    """The leader of an engine's cluster. All nodes send heartbeats, except those in ``silent``."""

    def __init__(self, engine: Engine, root: Path) -> None:
        self.engine = engine
        self.silent: set[str] = set()
        self.proposed: list[Command] = []
        self.context = context = ReconcilerHarness(engine, root).context
        context.cluster, context.log_clock, context.propose = "cluster", self, self._propose
        self._reconciler = AlertReconciler(context)

    def now_ms(self, last_timestamp_ms: int = 0) -> int:
        """See ``LogClock``."""
        return START_MS + len(self.engine.log) + self.engine.ahead_ms

    async def _propose(self, command: Command) -> Any:
        self.proposed.append(command)
        return self.engine.run(command)

    def change_leader(self) -> None:
        """Forget all that is not in the database."""
        self._reconciler = AlertReconciler(self.context)

    def set_away(self, node: str, away: bool = True) -> None:
        (self.silent.add if away else self.silent.discard)(node)
        self.engine.run(ReportReachability(node=node, away=away), node=NODE)

    async def wait(self, seconds: int, *, step_s: int = 0) -> None:
        """Let time pass, with a pass of the reconciler before and after each step. By default there are 20 steps."""
        await self._run_pass()
        while seconds > 0:
            step = min(seconds, step_s := step_s or max(1, seconds // 20))
            self.engine.ahead_ms += 1000 * step
            seconds -= step
            await self._run_pass()

    async def _run_pass(self) -> None:
        for row in self.engine.rows("SELECT id, name FROM node WHERE reported_at_ms < ?", self.now_ms() - 60_000):
            if row["id"] not in self.silent:
                self.engine.run(ReportNode(node=row["id"], name=row["name"], facts=FACTS), node=row["id"])
        await run_round(self._reconciler)

    def alerts(self, **options: Any) -> list[Alert]:
        return ListAlerts(limit=1000, **options).fetch(self.engine.reader).items

    def listed(self) -> list[tuple[str, str]]:
        """The rule and the name of the object of each listed alert."""
        return sorted((alert.rule, alert.object_name) for alert in self.alerts())

    def notices(self) -> list[tuple[str, str, str]]:
        """The kind, the rule and the name of the object of each notice, in order."""
        return [(each.kind, each.rule, each.object_name) for each in notices_after(self.engine.reader, 0, 10_000)]
