"""Starts and ends checks of repositories, and decides when they may run."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.backup.check_jobs import WHOLE
from girginosvm.core.errors import Conflict, InUse
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.check.records import (
    WEEK_MS,
    BackupCheck,
    Schedule,
    Site,
    backups_at,
    check_at,
    find_check,
    schedule_of,
    site_of,
)
from girginosvm.features.backup.check.wishes import waits_for_verification
from girginosvm.features.backup.vm_backup import service as backups
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_KIND: Final = "vm.backup-verify"
_IS_IN_USE_SQL: Final = f"""SELECT 1 FROM vm_backup b WHERE destination = ?1 AND repository = ?2 AND (
  deleter <> '' AND deleter NOT IN ({ABSENT_NODES_SQL})
  OR EXISTS (SELECT 1 FROM backup_run r WHERE r.vm = b.vm AND r.destination = ?1 AND attempts > 0)
  OR EXISTS (SELECT 1 FROM backup_copy c WHERE c.repository = ?2 AND c.destination = ?1)
  OR EXISTS (SELECT 1 FROM backup_use u JOIN operation o ON o.id = u.operation
    WHERE u.backup = b.id AND o.state = 'running' AND o.id NOT IN (SELECT operation FROM backup_check))) LIMIT 1"""


def request_verification(tx: Tx, backup: str) -> backups.BackupStarted:
    """Let a node read all data in the repository of a backup. Raises before any change."""
    row = backups.get_usable_backup(tx, backup)
    if running := check_at(tx, site_of(tx, row)):
        detail = phrase("the backups of VM {name} at this destination are being verified", name=row.vm_name)
        raise InUse("backup-in-use", detail, hint=f"girginosvm operation show {running.operation}")
    node = backups.choose_node(tx, row)
    if name := nodes.unreachable_name(tx, node):
        raise Conflict("node-unheard", phrase("node {name} is unreachable", name=name))
    return backups.BackupStarted(backup, row.vm, start_check(tx, row, node, WHOLE, is_weekly=False), node)


def start_check(tx: Tx, backup: StoredBackup, node: str, part: int, *, is_weekly: bool) -> str:
    """Start the check of a backup's repository, and return its operation."""
    operation = operations.start(
        tx,
        kind=_KIND,
        resource="vm-backup",
        subject_id=backup.id,
        name=backup.vm_name,
        node=node,
        generation=tx.index,
        step=message("step.check-waiting"),
    )
    backups.hold_backup(tx, backup.id, operation)
    row = {"operation": operation, "node": node, "backup": backup.id, "part": part, "is_weekly": int(is_weekly)}
    tx.insert("backup_check", created_index=tx.index, **row, **site_of(tx, backup)._asdict())
    return operation


def set_stage(tx: Tx, check: BackupCheck, stage: str, step: Message) -> None:
    """Record what a check does now. Each time that it begins to read counts as an attempt."""
    sql = "UPDATE backup_check SET stage = ?1, attempts = attempts + (?1 = 'reading') WHERE operation = ?2"
    tx.execute(sql, (stage, check.operation))
    operations.set_step(tx, check.backup, step)


def end_check(tx: Tx, check: BackupCheck, code: str = "", problem: str = "", why: Message | None = None) -> None:
    """End the operation of a check, as failed if there is a code. Its node then stops the worker."""
    operations.finish(tx, check.backup, check.created_index, code=code, problem=problem, problem_message=why)


def cancel_check(tx: Tx, operation: str) -> bool:
    """Cancel an operation if it is a check, and return whether it is. A weekly one is left out for this week."""
    check = find_check(tx, operation)
    if check is None:
        return False
    if check.is_weekly:
        schedule = schedule_of(tx, check.site)
        store_schedule(tx, check.site, msgspec.structs.replace(schedule, due_at_ms=tx.log_time_ms + WEEK_MS))
    why = phrase("{user} has cancelled the verification", user=tx.actor.name)
    end_check(tx, check, "cancelled", why.text, why)
    return True


def store_schedule(tx: Tx, site: Site, schedule: Schedule) -> None:
    values = (
        *site,
        schedule.due_at_ms,
        schedule.part,
        schedule.round_index,
        int(schedule.failed),
        int(schedule.needs_repair),
    )
    tx.execute("INSERT OR REPLACE INTO repository_schedule VALUES (?, ?, ?, ?, ?, ?, ?, ?)", values)


def weekly_node(db: Database, site: Site, now_ms: int) -> str:
    """Return the node that is to begin the weekly check of a repository now, or an empty text."""
    stored = backups_at(db, site)
    if not stored or schedule_of(db, site).due_at_ms > now_ms or is_paused(db) or check_at(db, site):
        return ""
    node = backups.choose_node(db, stored[-1])
    return node if site.place in ("", node) and not is_in_use(db, site) else ""


def verifying_node(db: Database, backup: StoredBackup) -> str:
    """Return the node that is to begin the verification of a new backup now, or an empty text."""
    if backup.deleter or not waits_for_verification(db, backup.id) or is_paused(db):
        return ""
    return "" if check_at(db, site_of(db, backup)) else backups.choose_node(db, backup)


def is_in_use(db: Database, site: Site) -> bool:
    """Whether a backup, a restore or a deletion works in a repository."""
    return bool(db.value(_IS_IN_USE_SQL, (site.destination, site.repository)))


def hand_check_over(tx: Tx, operation: str, node: str) -> None:
    """Let another node continue a check."""
    tx.execute("UPDATE backup_check SET node = ? WHERE operation = ?", (node, operation))
