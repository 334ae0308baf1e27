"""The part of the recorded log in which lines of the checklist are dismissed, and one is brought back."""

from __future__ import annotations

from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.monitoring.checklist.commands import DismissChecklistLine, RestoreChecklistLine
from tests.support.log_recorder import LogRecorder


def record_checklist(log: LogRecorder) -> None:
    """One line stays dismissed. A safeguard is switched off and on again."""
    log.run(DismissChecklistLine(line="alerts"), reason="Prometheus alerts us")
    log.run(DismissChecklistLine(line="failover"), reason="a laboratory")
    log.run(RestoreChecklistLine(line="failover"))
    log.run(SetSafeguard(safeguard="join-level", enabled=False))
    log.run(DismissChecklistLine(line="join-level"), reason="no host will join")
    log.run(RestoreChecklistLine(line="join-level"))
    log.run(SetSafeguard(safeguard="join-level", enabled=True))
