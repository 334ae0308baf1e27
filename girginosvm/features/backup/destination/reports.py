"""The command with which a node reports what it has found out about a destination."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.backup.destination_jobs import MeasuredDestination
from girginosvm.core.backup.destinations import Deletion
from girginosvm.core.fields import ReportNumber, field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.backup.destination import records, service
from girginosvm.features.cluster.node.service import reject_stale_report, require_own_node
from girginosvm.state.tx import Tx


@action(
    "POST /v1/backup-destinations/{id}/report",
    permission="destination.report",
    summary="Report the space at a destination, or the test of a deletion",
    audit="report destination {id}",
    response=dict[str, bool],
    levels=(4,),
)
class ReportDestination(Command, frozen=True, kw_only=True):
    """It changes nothing if the destination was changed or removed meanwhile."""

    id: Annotated[str, field("ID of the destination.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    revision: Annotated[str, field("Of the settings that the node has used.", max_length=64)]
    space: Annotated[MeasuredDestination | None, field("What is used and free there.")] = None
    deletion: Annotated[Deletion | None, field("What the server has done with the deletion of a test file.")] = None
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> dict[str, bool]:
        require_own_node(tx, self.node)
        row = records.find_destination(tx, self.id)
        if row is None or row.revision != self.revision:
            return {"recorded": False}
        reject_stale_report(tx, self.node, row.id, self.sequence)
        if self.deletion is not None:
            _record_deletion(tx, row, self.deletion)
        if (space := self.space) is not None:
            values = row.id, self.node if row.is_on_own_disk else "", space.used_bytes, space.free_bytes, tx.log_time_ms
            tx.execute("INSERT OR REPLACE INTO destination_space VALUES (?, ?, ?, ?, ?)", values)
            if space.has_marker and not row.settings.has_marker:
                service.store_settings(tx, row, msgspec.structs.replace(row.settings, has_marker=True))
        return {"recorded": True}


def _record_deletion(tx: Tx, row: records.StoredDestination, result: Deletion) -> None:
    former = records.deletion_test_of(tx, row.id)
    tx.execute("INSERT OR REPLACE INTO destination_deletion VALUES (?, ?, ?)", (row.id, result, tx.log_time_ms))
    if result != "unknown" and (former is None or former.result != result):
        kind = f"destination.deletion-{result}"
        tx.event(kind, "destination", row.id, event_text(kind, name=row.name))
