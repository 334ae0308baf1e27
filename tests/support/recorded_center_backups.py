"""The part of the recorded log about backups of the center."""

from __future__ import annotations

from girginosvm.features.backup.center_backup.commands import BackUpCenter, RemoveCenterBackup
from girginosvm.features.backup.center_backup.reports import RecordRestore, ReportCenterBackup, ReportLocalArchives
from tests.support.center_archives import archive_facts
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def record_center_backups(log: LogRecorder) -> None:
    name = log.run(BackUpCenter())["name"]
    backup = log.id("center_backup", name)
    log.run(ReportCenterBackup(backup=backup, state="running", archive=archive_facts(name)))
    log.run(ReportLocalArchives(node=NODE, archives=(archive_facts(name), archive_facts("center-2026-05-18.tar.zst"))))
    log.run(RemoveCenterBackup(name=name))
    log.run(ReportCenterBackup(backup=backup, state="deleting", code="archive-failed", problem="read-only"))
    log.expect_refusal("backup-missing", RemoveCenterBackup(name="other"))
    log.run(ReportLocalArchives(node=NODE, archives=()))
    log.run(RecordRestore())
