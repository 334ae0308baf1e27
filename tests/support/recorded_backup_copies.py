"""The part of the recorded log in which backups are copied, deleted, brought back and purged."""

from __future__ import annotations

from girginosvm.features.backup.copies.commands import CopyBackups
from girginosvm.features.backup.copies.reports import BeginBackupCopy, EndBackupCopy, ReportBackupCopy
from girginosvm.features.backup.deleted.commands import SetDeletionRules, UndeleteBackup
from girginosvm.features.backup.deleted.purge import PurgeDeletedBackups
from girginosvm.features.backup.vm_backup.commands import RemoveVmBackup, RunVmBackup
from girginosvm.features.backup.vm_backup.losses import ReportLostBackups
from girginosvm.features.backup.vm_backup.reports import ReportVmBackupDeletion
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.policy_cluster import HOUR_MS, PolicyCluster


def record_final_deletions(log: LogRecorder) -> None:
    """This has to come before the first destination."""
    if log.engine.reader.level >= 4:
        log.run(SetDeletionRules(keep="off"))


def record_backup_copies(log: LogRecorder) -> None:
    if log.engine.reader.level < 4:
        return
    cluster = PolicyCluster(log.engine, "first-place")
    vm, second = cluster.create_vm("copied"), cluster.add_destination("second-place")
    log.run(RunVmBackup(vm=vm, destination=cluster.destination))
    backup = cluster.finish(vm)
    ids = {"copy": log.run(CopyBackups(destination=cluster.destination, to=second))["operation"], "node": NODE}
    log.run(BeginBackupCopy(**ids, backup=backup))
    log.run(ReportBackupCopy(**ids, backup=backup, snapshot="1" * 64))
    log.run(EndBackupCopy(**ids))
    copy = cluster.value("SELECT id FROM vm_backup WHERE destination = ?", second)
    log.run(ReportLostBackups(destination=second, node=NODE, missing=(copy,)))
    log.run(SetDeletionRules(keep="1h"))
    log.run(RemoveVmBackup(backup=backup))
    log.run(UndeleteBackup(backup=backup))
    for each in (backup, copy):
        log.run(RemoveVmBackup(backup=each))
    cluster.wait(HOUR_MS)
    log.run(PurgeDeletedBackups(node=NODE))
    for each in (backup, copy):
        log.run(ReportVmBackupDeletion(backup=each, node=NODE, is_deleted=True))
    cluster.delete_vm(vm)
