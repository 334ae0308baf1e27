"""The part of the recorded log in which a node reports that the cluster had no quorum."""

from __future__ import annotations

from girginosvm.features.administration.cluster.quorum_loss import ReportQuorumLoss
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def record_quorum_losses(log: LogRecorder) -> None:
    """A loss is reported twice, then an election, and then a loss whose beginning the node has not seen."""
    now_ms = log.engine.now_ms
    for began_ms, lasted_ms, last_change_ms in (
        (0, 60_000, 0),
        (0, 50_000, 0),
        (1, 2000, 0),
        (2, 30_000, now_ms - 90_000),
    ):
        log.run(
            ReportQuorumLoss(
                node=NODE,
                since_ms=now_ms - lasted_ms,
                now_ms=now_ms,
                term_began_ms=now_ms + began_ms,
                last_change_ms=last_change_ms,
            )
        )
