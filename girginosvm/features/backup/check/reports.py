"""The commands with which a node starts a weekly check, begins each stage of a check, and reports its result."""

from __future__ import annotations

from typing import Annotated, Final, Literal

from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.backup.check_jobs import ONE_BACKUP, PARTS, WHOLE
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.backup.check import service
from girginosvm.features.backup.check.records import WEEK_MS, BackupCheck, Site, backups_at, find_check, schedule_of
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.service import may_delete
from girginosvm.features.backup.vm_backup.records import find_backup, get_backup
from girginosvm.features.backup.vm_backup.reports import MAX_ATTEMPTS, Failure, NodeId, work_ended
from girginosvm.features.backup.vm_backup.service import (
    LOST_DATA,
    MAY_SHARE_DAMAGE,
    clear_damage,
    mark_damaged,
    mark_verified,
)
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.tx import Tx

RETRY_MS: Final = 6 * 3600 * 1000
_MAX_BACKUPS: Final = 5000  # so many IDs fit into a command
_STEPS: Final = {
    "waiting": "step.check-waiting",
    "reading": "step.check-reading",
    "repairing": "step.check-repairing",
    "pruning": "step.check-pruning",
}

OperationId = Annotated[str, field("ID of the operation.", max_length=64)]


@action(
    "POST /v1/backup-checks",
    permission="vmbackup.report",
    summary="Start the weekly check of a repository",
    audit="start the weekly check of {repository}",
    response=dict[str, str],
    levels=(3,),
)
class StartWeeklyCheck(Command, frozen=True, kw_only=True):
    """Nothing happens unless the check is due, the repository is not in use, and this node is the one to check it."""

    node: NodeId
    destination: Annotated[str, field("ID of the destination.", max_length=64)]
    repository: Annotated[str, field("Path below the destination.", max_length=255)]
    place: Annotated[str, field("ID of the node whose own disk has the repository, if any.", max_length=64)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        site = Site(self.destination, self.repository, self.place)
        if service.weekly_node(tx, site, tx.log_time_ms) != self.node:
            return {"started": ""}
        stored, schedule = backups_at(tx, site), schedule_of(tx, site)
        # Only reading everything can show that a damaged backup is complete again.
        part = WHOLE if schedule.needs_repair or any(backup.damage for backup in stored) else schedule.part
        # However the check ends, it is not started again at once.
        service.store_schedule(tx, site, replace(schedule, due_at_ms=tx.log_time_ms + RETRY_MS))
        return {"started": service.start_check(tx, stored[-1], self.node, part, is_weekly=True)}


@action(
    "POST /v1/backup-checks/new-backup",
    permission="vmbackup.report",
    summary="Start the verification of a new backup",
    audit="start the verification of backup {backup}",
    response=dict[str, str],
    levels=(4,),
)
class VerifyNewBackup(Command, frozen=True, kw_only=True):
    """Nothing happens unless that was asked for, its repository has no check, and this node is the one to do it."""

    node: NodeId
    backup: Annotated[str, field("ID of the backup.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        backup = find_backup(tx, self.backup)
        if backup is None or service.verifying_node(tx, backup) != self.node:
            return {"started": ""}
        tx.execute("DELETE FROM backup_wish WHERE backup = ?", (backup.id,))
        # A backup that is marked as damaged becomes good only by a check of everything.
        part = WHOLE if backup.damage else ONE_BACKUP
        return {"started": service.start_check(tx, backup, self.node, part, is_weekly=False)}


@action(
    "POST /v1/backup-checks/{check}/stage",
    permission="vmbackup.report",
    summary="Begin a stage of the check of a repository",
    audit="begin a stage of check {check}",
    response=dict[str, str],
    levels=(3,),
)
class BeginCheckStage(Command, frozen=True, kw_only=True):
    """A repair or prune does not begin while the repository is in use. While it runs, no backup begins."""

    check: OperationId
    node: NodeId
    stage: Annotated[Literal["waiting", "reading", "repairing", "pruning"], field("What the node does next.")]

    def apply(self, tx: Tx) -> dict[str, str]:
        check, stage = _get_own_check(tx, self.check, self.node), self.stage
        if stage == "reading" and check.attempts >= MAX_ATTEMPTS:
            why = phrase("its node was restarted {count} times during it", count=check.attempts)
            _fail(tx, check, Failure("worker-failed", why.text, why))
            return {"stage": ""}
        if stage != "reading" and service.is_in_use(tx, check.site):
            stage = "waiting"
        service.set_stage(tx, check, stage, message(_STEPS[stage]))
        return {"stage": stage}


@action(
    "POST /v1/backup-checks/{check}/report",
    permission="vmbackup.report",
    summary="Report the result of the check of a repository",
    audit="report check {check}",
    response=dict[str, str],
    levels=(3, 4),
)
class ReportBackupCheck(Command, frozen=True, kw_only=True):
    """A report that is not the last one only records the damage, before the repair."""

    check: OperationId
    node: NodeId
    damaged: Annotated[tuple[str, ...], field("IDs of the damaged backups.", max_length=_MAX_BACKUPS)] = ()
    examined_index: Annotated[int, field("Backups up to this log index were examined; 0: no result.", ge=0)] = 0
    needs_repair: Annotated[bool, field("The examination has found damage, and the repair comes next.")] = False
    is_repaired: Annotated[bool, field("Damaged files were removed.")] = False
    failure: Annotated[Failure | None, field("Why a stage has failed.")] = None
    is_last: Annotated[bool, field("The check has ended.")] = True
    is_intact: Annotated[bool, field("Only the check's own backup was read, and it is intact.", since=2)] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        check = _get_own_check(tx, self.check, self.node)
        damaged = [backup.id for backup in backups_at(tx, check.site) if backup.id in self.damaged]
        mark_damaged(tx, damaged, LOST_DATA)
        if self.needs_repair:
            self._record_need_of_repair(tx, check)
        if not self.is_last:
            return {"check": self.check}
        if self.is_repaired:
            _log(tx, check, "vm.backups-repaired")
        if self.examined_index:
            self._record_result(tx, check)
        elif self.is_intact and not get_backup(tx, check.backup).damage:
            mark_verified(tx, (check.backup,))
            _log(tx, check, "vm.backups-verified", count=1)
        if check.backup in damaged or (damaged and check.is_weekly):
            self._fail_as_damaged(tx, check, len(damaged))
        elif self.failure:
            _fail(tx, check, self.failure)
        else:
            service.end_check(tx, check)
        return {"check": self.check}

    def _record_need_of_repair(self, tx: Tx, check: BackupCheck) -> None:
        """However the check ends, no backup that it has not examined counts as good before a repair."""
        service.store_schedule(tx, check.site, replace(schedule_of(tx, check.site), needs_repair=True))
        later = [each for each in backups_at(tx, check.site) if each.created_index > self.examined_index]
        mark_damaged(tx, [each.id for each in later if not each.damage], MAY_SHARE_DAMAGE)

    def _record_result(self, tx: Tx, check: BackupCheck) -> None:
        """Mark the backups of which everything has been read now, and plan the next weekly check."""
        stays_damaged = self.needs_repair and not may_delete(tx, check.destination)
        schedule = replace(schedule_of(tx, check.site), failed=False, needs_repair=stays_damaged)
        verified_index = self.examined_index if check.part in (WHOLE, ONE_BACKUP) else 0
        verified_index = schedule.round_index if check.part == PARTS else verified_index
        stored = backups_at(tx, check.site)
        intact = [each.id for each in stored if each.created_index <= verified_index and each.id not in self.damaged]
        clear_damage(tx, [each.id for each in stored if each.damage == MAY_SHARE_DAMAGE and not stays_damaged])
        if intact:
            mark_verified(tx, intact)
            _log(tx, check, "vm.backups-verified", count=len(intact))
        if check.is_weekly:
            round_index = self.examined_index if check.part == 1 else schedule.round_index
            due_at_ms = tx.log_time_ms + WEEK_MS
            schedule = replace(schedule, due_at_ms=due_at_ms, part=check.part % PARTS + 1, round_index=round_index)
        service.store_schedule(tx, check.site, schedule)

    def _fail_as_damaged(self, tx: Tx, check: BackupCheck, count: int) -> None:
        if self.failure:
            _record_failure(tx, check, self.failure)
        name, total = get_backup(tx, check.backup).vm_name, len(backups_at(tx, check.site))
        why = phrase("damaged backups of VM {name}: {count} of {total}", name=name, count=count, total=total)
        service.end_check(tx, check, "backup-damaged", why.text, why)


def _get_own_check(tx: Tx, operation: str, node: str) -> BackupCheck:
    nodes.require_own_node(tx, node)
    check = find_check(tx, operation)
    if check is None or check.node != node:
        raise work_ended(operation)
    return check


def _fail(tx: Tx, check: BackupCheck, failure: Failure) -> None:
    _record_failure(tx, check, failure)
    service.end_check(tx, check, failure.code, failure.detail, failure.message)


def _record_failure(tx: Tx, check: BackupCheck, failure: Failure) -> None:
    """A repair is tried again soon, also after a check on request: until then new backups count as damaged.

    The weekly check also takes the place of a failed verification of a new backup.
    """
    schedule = replace(schedule_of(tx, check.site), failed=True)
    if check.stage == "repairing" or check.part == ONE_BACKUP or (check.is_weekly and check.stage != "pruning"):
        schedule = replace(schedule, due_at_ms=tx.log_time_ms + RETRY_MS)
    service.store_schedule(tx, check.site, schedule)
    _log(tx, check, "vm.backup-check-failed", why=as_value(failure.detail, failure.message))


def _log(tx: Tx, check: BackupCheck, kind: str, **values: str | int | list[Message]) -> None:
    backup, destination = get_backup(tx, check.backup), get_destination(tx, check.destination).name
    tx.event(kind, "vm", backup.vm, event_text(kind, name=backup.vm_name, destination=destination, **values))
