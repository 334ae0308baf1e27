"""The commands with which a node begins the copy of each backup, lists it, and ends the request."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import ReportNumber, field
from girginosvm.core.texts.messages import event_text, message
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.backup.center_backup import rows as archives
from girginosvm.features.backup.center_backup import service as center_backups
from girginosvm.features.backup.check.records import check_at, schedule_of, site_of
from girginosvm.features.backup.copies import service
from girginosvm.features.backup.copies.records import MAX_LATER, Copy, find_copy, place_at
from girginosvm.features.backup.deleted import service as deleted
from girginosvm.features.backup.deleted.records import deleted_in, find_deleted_archive, is_being_purged
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.policy.steps import apply_retention_to_copies
from girginosvm.features.backup.vm_backup import places
from girginosvm.features.backup.vm_backup.losses import make_check_due
from girginosvm.features.backup.vm_backup.records import StoredBackup, find_backup, get_backup
from girginosvm.features.backup.vm_backup.reports import Failure, NodeId, insert_copy, move_place, work_ended
from girginosvm.features.backup.vm_backup.service import (
    LOST_DATA,
    clear_damage,
    hold_backup,
    holds_other_backup,
    release_backups,
)
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.features.cluster.operation import service as operations
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

Answer = dict[str, str]
OperationId = Annotated[str, field("ID of the operation.", max_length=64)]
SourceId = Annotated[str, field("ID of the backup or archive that is copied.", max_length=64)]
TargetPath = Annotated[
    str, field("Repository at the second destination; empty: the path at the first one.", max_length=255, since=2)
]


class CopiedBackup(msgspec.Struct, frozen=True):
    """A backup at the first destination, and the snapshot that it has got at the second one."""

    id: Annotated[str, msgspec.Meta(max_length=64)]
    snapshot: Annotated[str, msgspec.Meta(max_length=64)]
    sent_bytes: Annotated[int, msgspec.Meta(ge=0, le=2**62)]


def get_own_copy(tx: Tx, operation: str, node: str) -> Copy:
    """Return the request about which a node reports. Raises PreconditionFailed if it has ended."""
    require_own_node(tx, node)
    copy = find_copy(tx, operation)
    if copy is None or copy.node != node:
        raise work_ended(operation)
    return copy


def _set_repository(tx: Tx, copy: Copy, repository: str) -> None:
    release_backups(tx, copy.operation)
    tx.execute("UPDATE backup_copy SET has_begun = 1, repository = ? WHERE operation = ?", (repository, copy.operation))


@action(
    "POST /v1/backup-copies/{copy}/begin",
    permission="vmbackup.report",
    summary="Begin the copy of a backup",
    audit="begin the copy of backup {backup}",
    response=Answer,
    levels=(4, 5),
)
class BeginBackupCopy(Command, frozen=True, kw_only=True):
    """From this entry on, a backup of a VM cannot be deleted, and neither of its two repositories is pruned."""

    copy: OperationId
    node: NodeId
    backup: SourceId
    sequence: ReportNumber = 0
    repository: TargetPath = ""
    later: Annotated[
        tuple[str, ...], field("IDs of backups that the same worker may copy next.", max_length=MAX_LATER, since=2)
    ] = ()

    def apply(self, tx: Tx) -> Answer:
        copy, row = get_own_copy(tx, self.copy, self.node), find_backup(tx, self.backup)
        if self.sequence < copy.sequence:  # a late repetition: the next copy has begun
            return {"copy": self.copy}
        tx.execute("UPDATE backup_copy SET sequence = ? WHERE operation = ?", (self.sequence, copy.operation))
        _set_repository(tx, copy, (self.repository or row.repository) if row else "")
        for each in (row, *(find_backup(tx, backup) for backup in self.later)):
            if each is not None and not each.deleter:
                hold_backup(tx, each.id, copy.operation)
        if name := row.vm_name if row else tx.value("SELECT name FROM center_backup WHERE id = ?", (self.backup,)):
            operations.set_step(tx, copy.subject, message("step.copying-backup", name=name, count=copy.copied))
        return {"copy": self.copy}


@action(
    "POST /v1/backup-copies/{copy}/report",
    permission="vmbackup.report",
    summary="Report the copy of a backup",
    audit="report the copy of backup {backup}",
    response=Answer,
    levels=(4, 5),
)
class ReportBackupCopy(Command, frozen=True, kw_only=True):
    """The backup gets the second destination as a further place. The report can be repeated."""

    copy: OperationId
    node: NodeId
    backup: SourceId
    snapshot: Annotated[str, field("Its ID at the second destination; empty for an archive.", max_length=64)] = ""
    sent_bytes: Annotated[int, field("What was sent.", ge=0, le=2**62)] = 0
    is_damaged: Annotated[bool, field("Damaged data has prevented the copy.")] = False
    repository: TargetPath = ""
    later: Annotated[
        tuple[CopiedBackup, ...], field("What the same worker has copied next.", max_length=MAX_LATER, since=2)
    ] = ()

    def apply(self, tx: Tx) -> Answer:
        copy, row = get_own_copy(tx, self.copy, self.node), find_backup(tx, self.backup)
        if holds_other_backup(tx, copy.operation, self.backup):  # a late repetition: the next copy has begun
            return {"copy": self.copy}
        _set_repository(tx, copy, "")
        if self.is_damaged:
            if row is not None:
                make_check_due(tx, row)
            return {"copy": self.copy}
        backups = (CopiedBackup(self.backup, self.snapshot, self.sent_bytes), *self.later)
        if count := sum(self._list_backup(tx, copy, each) for each in backups) if row else self._list_archive(tx, copy):
            tx.execute("UPDATE backup_copy SET copied = copied + ? WHERE operation = ?", (int(count), copy.operation))
            apply_retention_to_copies(tx, copy.policy, copy.destination, copy.vm)
        return {"copy": self.copy}

    def _list_backup(self, tx: Tx, copy: Copy, copied: CopiedBackup) -> bool:
        """Return whether the second destination has one more intact backup."""
        if (row := find_backup(tx, copied.id)) is None:
            return False
        original, repository = places.original_of(tx, row.id), self.repository or row.repository
        for each in deleted_in(tx, copy.destination, repository):
            if places.original_of(tx, each.id) == original and not is_being_purged(tx, each.id):
                deleted.bring_back(tx, each)  # its purge would remove the snapshot that the copy has found
        files = {"repository": repository, "snapshot": copied.snapshot, "node": copy.node}
        listed = place_at(tx, row, copy.destination)
        if listed is None:
            place = insert_copy(tx, row, destination=copy.destination, sent_bytes=copied.sent_bytes, **files)
            return _is_intact(tx, place)
        if _has_other_files(tx, listed, repository, copied.snapshot):
            move_place(tx, listed, **files)
        else:
            places.set_files(tx, listed.id, **files)
            # A copy finds chunks that are gone. Only a verification finds out whether changed ones were replaced.
            needs_repair = schedule_of(tx, site_of(tx, listed)).needs_repair
            if listed.damage and not needs_repair and not _awaits_check(tx, listed, copied):
                clear_damage(tx, (listed.id,))
        return _is_intact(tx, listed.id)

    def _list_archive(self, tx: Tx, copy: Copy) -> bool:
        row = archives.row_of(tx, self.backup)
        if not row or archives.is_listed(tx, copy.destination, row["name"]):
            return False
        if former := find_deleted_archive(tx, copy.destination, row["name"]):
            deleted.forget(tx, former.id)
        facts = {name: row[name] for name in ("cluster", "policy", "taken_at_ms", "size_bytes", "release", "key")}
        center_backups.insert_backup(tx, tx.new_id(), row["name"], copy.node, destination=copy.destination, **facts)
        return True


@since(version=2, before=lambda *_: False)
def _has_other_files(_tx: Tx, place: StoredBackup, repository: str, snapshot: str) -> bool:
    return (place.repository, place.snapshot) != (repository, snapshot)


@since(version=2, before=lambda *_: False)
def _awaits_check(tx: Tx, place: StoredBackup, copied: CopiedBackup) -> bool:
    """Whether a copy has changed nothing about damage that a reader has met, and that no check has examined yet."""
    site = site_of(tx, place)
    is_due = schedule_of(tx, site).due_at_ms <= tx.log_time_ms or check_at(tx, site) is not None
    return place.damage == LOST_DATA and not copied.sent_bytes and is_due


@since(version=2, before=lambda *_: True)
def _is_intact(tx: Tx, place: str) -> bool:
    return not get_backup(tx, place).damage


@action(
    "POST /v1/backup-copies/{copy}/end",
    permission="vmbackup.report",
    summary="Report the end of a request for copies",
    audit="report the end of copy {copy}",
    response=Answer,
    levels=(4,),
)
class EndBackupCopy(Command, frozen=True, kw_only=True):
    """The copies that were reported stay, also after a failure."""

    copy: OperationId
    node: NodeId
    failure: Annotated[Failure | None, field("Why something was not copied.")] = None

    def apply(self, tx: Tx) -> Answer:
        copy = get_own_copy(tx, self.copy, self.node)
        failure = self.failure or Failure("", "")
        service.end_copy(tx, copy, failure.code, failure.detail, failure.message)
        names = {
            "source": get_destination(tx, copy.from_destination).name,
            "name": get_destination(tx, copy.destination).name,
        }
        details = {"destination": copy.destination, "vm": copy.vm, "policy": copy.policy}
        if self.failure:
            text = event_text("backup.copy-failed", **names, why=as_value(failure.detail, failure.message))
            tx.event("backup.copy-failed", "destination", "", text, code=failure.code, **details)
            return {"copy": self.copy}
        _settle_debts(tx, copy)
        text = event_text("backup.copied", **names, count=copy.copied)
        tx.event("backup.copied", "destination", "", text, **details)
        return {"copy": self.copy}


def _settle_debts(tx: Tx, copy: Copy) -> None:
    """A user's request also makes the copies that policies owe. A debt stays while a later request has to pay it."""
    if copy.policy:
        condition, values = "vm = ?2 AND policy = ?3", (copy.vm, copy.policy)
    elif get_destination(tx, copy.from_destination).is_on_own_disk:
        return  # the node has copied only its own part
    else:
        condition = "?2 IN ('', vm) AND policy IN (SELECT name FROM backup_policy WHERE destination = ?3)"
        values = copy.vm, copy.from_destination
    tx.execute(
        f"DELETE FROM copy_debt WHERE destination = ?1 AND {condition} AND NOT EXISTS "
        "(SELECT 1 FROM backup_copy c WHERE c.vm = copy_debt.vm AND c.policy = copy_debt.policy)",
        (copy.destination, *values),
    )
