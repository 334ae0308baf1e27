"""The part of the recorded log in which a backup is verified, found damaged, and checked again."""

from __future__ import annotations

from girginosvm.features.backup.check.commands import VerifyVmBackup
from girginosvm.features.backup.check.records import site_of
from girginosvm.features.backup.check.reports import RETRY_MS, BeginCheckStage, ReportBackupCheck, StartWeeklyCheck
from girginosvm.features.backup.vm_backup.records import get_backup
from girginosvm.features.backup.vm_backup.reports import Failure
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def record_backup_checks(log: LogRecorder, backup_id: str) -> None:
    backup = get_backup(log.engine.reader, backup_id)
    check = {"check": log.run(VerifyVmBackup(backup=backup_id))["operation"], "node": NODE}
    log.expect_refusal("backup-in-use", VerifyVmBackup(backup=backup_id))
    for stage in ("reading", "repairing"):
        log.run(BeginCheckStage(**check, stage=stage))
    log.run(ReportBackupCheck(**check, damaged=(backup_id,), failure=Failure("destination-failed", "it is away")))
    log.engine.ahead_ms += RETRY_MS
    check["check"] = log.run(StartWeeklyCheck(node=NODE, **site_of(log.engine.reader, backup)._asdict()))["started"]
    log.run(BeginCheckStage(**check, stage="reading"))
    log.run(ReportBackupCheck(**check, examined_index=backup.created_index, is_repaired=True))
