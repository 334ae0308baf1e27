"""The commands with which a node reports what it has found out about a destination."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.backup.contacts import Fault
from girginosvm.core.backup.destination_jobs import MeasuredDestination
from girginosvm.core.backup.destinations import Deletion
from girginosvm.core.fields import ReportNumber, field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.stored_messages import encode_message
from girginosvm.features.backup.destination import records, service
from girginosvm.features.backup.destination.state import contacts_of, state_of
from girginosvm.features.cluster.node.service import reject_stale_report, require_own_node
from girginosvm.state.tx import Tx

MAX_PROBLEM_LENGTH: Final = 500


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


@action(
    "POST /v1/backup-destinations/{id}/contact",
    permission="destination.report",
    summary="Report whether a destination has answered",
    audit="report a contact with destination {id}",
    response=dict[str, bool],
    levels=(5,),
)
class ReportContact(Command, frozen=True, kw_only=True):
    """A node sends it when the result differs from its last one, and otherwise at most once an hour."""

    id: Annotated[str, field("ID of the destination.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    revision: Annotated[str, field("Of the settings that the node has used.", max_length=64)]
    fault: Annotated[Fault | None, field("What is wrong; null: it has answered.")] = None
    problem: Annotated[Message | None, field("The error that the node has got.")] = None
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> dict[str, bool]:
        require_own_node(tx, self.node)
        row = records.find_destination(tx, self.id)
        if row is None or row.revision != self.revision:
            return {"recorded": False}
        reject_stale_report(tx, self.node, row.id, self.sequence)
        before = state_of(tx, row.id)
        self._store(tx, row.id)
        after = state_of(tx, row.id)
        if after.is_failing != before.is_failing:
            kind = "destination.failing" if after.is_failing else "destination.working"
            tx.event(kind, "destination", row.id, event_text(kind, name=row.name))
        return {"recorded": True}

    def _store(self, tx: Tx, destination: str) -> None:
        former = next((each for each in contacts_of(tx, destination) if each.node == self.node), None)
        state, now = self.fault or "ok", (tx.log_time_ms, tx.index)
        since = (former.since_ms, former.since_index) if former and former.state == state else now
        answered_ms = (former.answered_ms if former else 0) if self.fault else tx.log_time_ms
        problem = encode_message(self.problem, max_length=MAX_PROBLEM_LENGTH) if self.fault and self.problem else ""
        values = destination, self.node, state, problem, *since, *now, answered_ms
        tx.execute("INSERT OR REPLACE INTO destination_contact VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)", values)
