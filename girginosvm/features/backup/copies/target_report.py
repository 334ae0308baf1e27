"""The command with which a node reports what the second destination of a copy has, and what it lacks."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import ReportNumber, field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.backup.copies.records import Copy
from girginosvm.features.backup.copies.reports import Answer, OperationId, get_own_copy
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.vm_backup import places
from girginosvm.features.backup.vm_backup.losses import MAX_LOSSES, record_absence
from girginosvm.features.backup.vm_backup.records import StoredBackup, find_backup
from girginosvm.features.backup.vm_backup.reports import NodeId, await_copy, move_place
from girginosvm.features.backup.vm_backup.service import NOT_FOUND, clear_damage
from girginosvm.state.tx import Tx


class FoundCopy(msgspec.Struct, frozen=True):
    """A listed place of a backup, and the snapshot with which its repository has that backup now."""

    id: Annotated[str, msgspec.Meta(max_length=64)]
    snapshot: Annotated[str, msgspec.Meta(max_length=64)]


@action(
    "POST /v1/backup-copies/{copy}/target",
    permission="vmbackup.report",
    summary="Report what the second destination of a copy has",
    audit="report the second destination of copy {copy}",
    response=Answer,
    levels=(5,),
)
class ReportCopyTarget(Command, frozen=True, kw_only=True):
    """A missing backup that the first destination has is damaged until it is copied again. Any other one is treated
    as by a scan. The report can be repeated."""

    copy: OperationId
    node: NodeId
    found: Annotated[
        tuple[FoundCopy, ...], field("Backups that are back, or have another snapshot.", max_length=MAX_LOSSES)
    ] = ()
    missing: Annotated[
        tuple[str, ...], field("IDs of backups that are not there, the newest first.", max_length=MAX_LOSSES)
    ] = ()
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> Answer:
        copy = get_own_copy(tx, self.copy, self.node)
        if self.sequence < copy.sequence:  # a late repetition: a copy may have replaced what was missing
            return {"copy": self.copy}
        for each in self.found:
            if (row := _find_place(tx, copy, each.id)) is None:
                continue
            if row.snapshot != each.snapshot:
                move_place(tx, row, repository=row.repository, snapshot=each.snapshot, node=self.node)
            elif row.damage == NOT_FOUND:
                clear_damage(tx, (row.id,))
        rows = [row for backup in self.missing if (row := _find_place(tx, copy, backup)) and not row.damage]
        if count := sum(_record_missing(tx, copy, row) for row in rows):
            name = get_destination(tx, copy.destination).name
            text = event_text("backup.copies-missing", name=name, count=count)
            tx.event("backup.copies-missing", "destination", copy.destination, text)
        return {"copy": self.copy}


def _find_place(tx: Tx, copy: Copy, backup: str) -> StoredBackup | None:
    row = find_backup(tx, backup)
    return row if row is not None and row.destination == copy.destination and not row.deleter else None


def _record_missing(tx: Tx, copy: Copy, row: StoredBackup) -> bool:
    """Return whether the loss still needs an event. A new disk lacks all backups, so they share one."""
    if any(each.destination == copy.from_destination and not each.damage for each in places.other_places(tx, row)):
        await_copy(tx, row.id)
        return True
    return record_absence(tx, copy.destination, row.id) == "removed"
