"""The part of the recorded log in which backups are copied, deleted, brought back, purged and missed."""

from __future__ import annotations

from girginosvm.features.backup.center_backup.commands import BackUpCenter, RemoveCenterBackup
from girginosvm.features.backup.center_backup.reports import ReportCenterBackup
from girginosvm.features.backup.copies.commands import CopyBackups
from girginosvm.features.backup.copies.reports import BeginBackupCopy, EndBackupCopy, ReportBackupCopy
from girginosvm.features.backup.copies.target_report import ReportCopyTarget
from girginosvm.features.backup.deleted.commands import SetDeletionRules, UndeleteBackup
from girginosvm.features.backup.deleted.purge import PurgeDeletedBackups
from girginosvm.features.backup.stranded_work.commands import TakeOverBackupWork
from girginosvm.features.backup.vm_backup.commands import ProtectVmBackup, RemoveVmBackup, RunVmBackup
from girginosvm.features.backup.vm_backup.losses import ReportLostBackups
from girginosvm.features.backup.vm_backup.reports import Failure, ReportVmBackupDeletion
from girginosvm.features.backup.vm_backup.scan_commands import ReportScan, ScanDestination
from girginosvm.features.backup.vm_deletion.reports import RecordFile, ReportVmRecords
from girginosvm.features.backup.vm_deletion.signing import VmRecord
from girginosvm.features.backup.vm_restore.commands import ReportRestoredDisks, RestoreBackup
from girginosvm.features.vm.hardware.disks import AddDisk, ChangeDisk
from tests.support.center_archives import archive_facts
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.policy_cluster import HOUR_MS, PolicyCluster
from tests.support.recorded_vm_changes import end_task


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
    ids["copy"] = log.run(CopyBackups(destination=cluster.destination, to=second))["operation"]
    copy = cluster.value("SELECT id FROM vm_backup WHERE destination = ?", second)
    if log.engine.reader.level >= 5:
        log.run(TakeOverBackupWork(operation=ids["copy"], node=NODE))
        log.run(ReportCopyTarget(**ids, missing=(copy,)))
        log.run(ReportBackupCopy(**ids, backup=backup, snapshot="2" * 64))
    log.run(EndBackupCopy(**ids, failure=Failure("destination-failed", "the destination is away")))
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
    _record_undeleted_archive(log, cluster.destination)
    _record_missed_backup(log, cluster.destination, _record_excluded_disk(log, cluster, vm))
    cluster.delete_vm(vm)
    if log.engine.reader.level >= 5:
        _record_found_deletion(log, cluster.destination, vm)


def _record_found_deletion(log: LogRecorder, destination: str, vm: str) -> None:
    key = log.engine.reader.value("SELECT min(id) FROM backup_key") or "unknown"
    record = VmRecord(vm=vm, cluster="other", line_s=0, at_ms=log.engine.now_ms, is_deleted=True)
    log.run(ReportVmRecords(destination=destination, node=NODE, present=(RecordFile("2" * 64, key, record),)))
    log.run(ReportVmRecords(destination=destination, node=NODE, missing=("2" * 64,)))


def _record_undeleted_archive(log: LogRecorder, destination: str) -> None:
    name = log.run(BackUpCenter(destination=destination))["name"]
    archive = log.id("center_backup", name)
    log.run(ReportCenterBackup(backup=archive, state="running", archive=archive_facts(name)))
    log.run(RemoveCenterBackup(name=name))
    log.run(UndeleteBackup(backup=archive))


def _record_excluded_disk(log: LogRecorder, cluster: PolicyCluster, vm: str) -> str:
    """A restore in place keeps the disk that its backup leaves out. Returns the ID of that backup."""
    log.run(AddDisk(vm=vm, size_gb=1))
    end_task(log, vm, result={})
    log.run(ChangeDisk(vm=vm, number=1, backup=False))
    log.run(RunVmBackup(vm=vm, destination=cluster.destination))
    backup = cluster.finish(vm)
    log.run(RestoreBackup(backup=backup, replace=True))
    task = cluster.value("SELECT created_index FROM vm_task WHERE vm = ?", vm)
    log.run(ReportRestoredDisks(vm=vm, node=NODE, task=task))
    end_task(log, vm, result={})
    log.run(ChangeDisk(vm=vm, number=1, backup=True))
    return backup


def _record_missed_backup(log: LogRecorder, destination: str, backup: str) -> None:
    """A protected backup that a scan does not find stays in the list, marked as damaged."""
    log.run(ProtectVmBackup(backup=backup))
    log.run(ScanDestination(destination=destination, node=NODE))
    (row,) = log.engine.rows("SELECT created_index AS scan FROM backup_scan")
    log.run(ReportScan(destination=destination, node=NODE, missing=(backup,), is_last=True, **row))
