"""Runs the checks of `doctor` that can fail, and reports their findings when they change, for the alerts."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.stored_messages import shorten
from girginosvm.features.cluster.node.records import find_node
from girginosvm.features.monitoring.alert.lifecycle import MAX_VALUE_LENGTH
from girginosvm.features.monitoring.alert.records import StoredFinding
from girginosvm.features.monitoring.alert.reports import MAX_FINDINGS, DoctorFinding, ReportFindings
from girginosvm.features.monitoring.alert.rules.findings import COVERED_CHECKS, EXPIRING
from girginosvm.features.monitoring.diagnostics.legacy import known_advice
from girginosvm.features.monitoring.diagnostics.responses import Check
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_INTERVAL_MS: Final = 60_000
# Numbers in a text, such as free bytes or days, change all the time. They alone are reported at most this often.
_REFRESH_MS: Final = 3_600_000


class FindingsReporter:
    """Checks once a minute. It waits a minute after the start, when ports and connections are not all open yet."""

    name = "doctor-findings"
    watched_tables = ()
    resync_s = _INTERVAL_MS / 1000

    def __init__(self, context: NodeContext, run_checks: Callable[[], Awaitable[list[Check]]]) -> None:
        self._context = context
        self._run_checks = run_checks
        self._reported_ms = context.clock.monotonic_ms()
        self._due_ms = self._reported_ms + _INTERVAL_MS

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Report the findings if the cluster has others."""
        context = self._context
        now_ms = context.clock.monotonic_ms()
        if now_ms < self._due_ms:
            return (self._due_ms - now_ms) / 1000
        self._due_ms = now_ms + _INTERVAL_MS
        stored = await context.read(self._load)
        if stored is None or not await context.has_leader():
            return None
        checks = await self._run_checks()
        found = to_findings(checks, level=await context.read(lambda reader: reader.level))
        known = {(row.name, row.code): row.message for row in stored}
        present = {(finding.name, finding.code): finding.message for finding in found}
        if known.keys() != present.keys() or (known != present and now_ms >= self._reported_ms + _REFRESH_MS):
            await context.propose(ReportFindings(node=context.node, findings=found))
            self._reported_ms = now_ms
        return None

    def _load(self, reader: Reader) -> list[StoredFinding] | None:
        """Return None if the cluster would not accept a report."""
        if not reader.has_table("doctor_finding") or find_node(reader, self._context.node) is None:
            return None
        return reader.load(StoredFinding, "SELECT * FROM doctor_finding WHERE node = ?", (self._context.node,))


def to_findings(checks: Iterable[Check], *, level: int) -> tuple[DoctorFinding, ...]:
    """Return the results that can raise an alert: the first one of each kind."""
    findings: dict[tuple[str, str], DoctorFinding] = {}
    for check in checks:
        if check.name not in COVERED_CHECKS and (check.state == "fail" or check.code in EXPIRING):
            finding = DoctorFinding(
                name=check.name,
                code=check.code,
                message=shorten(Message(f"check.{check.code}", check.values), MAX_VALUE_LENGTH),
                advice=shorten(Message(f"advice.{known_advice(check.advice, level)}", check.values), MAX_VALUE_LENGTH),
            )
            findings.setdefault((check.name, check.code), finding)
    return tuple(findings.values())[:MAX_FINDINGS]
