"""What the commands of replicated disks do differently below feature level 3."""

from __future__ import annotations

from typing import TYPE_CHECKING

from girginosvm.state.tx import Tx

if TYPE_CHECKING:
    from girginosvm.features.replica.reports import ReportReplica


def track_writes(report: ReportReplica, tx: Tx) -> None:
    """Only a primary is marked as detached, and the other copy counts as current whenever it is connected."""
    copy, is_connected = (report.vm, report.node), report.connection == "connected"
    if report.is_primary and report.disk == "missing":
        tx.execute("UPDATE replica SET detached = 1 WHERE vm = ? AND node = ?", copy)
    elif report.disk == "up-to-date" and (is_connected or report.is_primary):
        tx.execute("UPDATE replica SET detached = 0 WHERE vm = ? AND node = ? AND detached = 1", copy)
    if report.is_primary and tx.one("SELECT 1 FROM vm WHERE id = ? AND node = ?", copy):
        tx.execute("UPDATE replica_set SET wrote_alone = ? WHERE vm = ?", (int(not is_connected), report.vm))
