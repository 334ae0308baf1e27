"""The part of the recorded log in which a VM is backed up, and its backups are protected, deleted and found again."""

from __future__ import annotations

from typing import Any

from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.features.backup.destination.commands import RemoveDestination, StoreDestination
from girginosvm.features.backup.files.reports import RecordFileDownload
from girginosvm.features.backup.vm_backup.commands import CancelVmBackup, ProtectVmBackup, RemoveVmBackup, RunVmBackup
from girginosvm.features.backup.vm_backup.reports import (
    BeginVmBackup,
    CompleteBackup,
    Failure,
    ReportVmBackup,
    ReportVmBackupDeletion,
)
from girginosvm.features.backup.vm_backup.scan_commands import ReportScan, ScanDestination
from girginosvm.features.backup.vm_backup.vm_spec import load_spec
from girginosvm.features.vm.hardware.disks import ChangeDisk
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.recorded_backup_checks import record_backup_checks
from tests.support.recorded_selftest import record_selftest
from tests.support.recorded_vm_restores import record_vm_restores

_AWAY = Failure("destination-failed", "the destination is away")


def record_vm_backups(log: LogRecorder) -> None:
    if log.engine.reader.level < 3:
        return
    settings = DestinationSettings(kind="local", path="/mnt/vms")
    destination = log.run(StoreDestination(name="vms", settings=settings))["destination"]
    names = {"image": "tiny", "network": "default", "pool": "default"}
    vm = log.run(CreateVm(name="saved", node=NODE, **{noun: log.id(noun, name) for noun, name in names.items()}))["vm"]
    log.report_vm(vm, "running", observed_generation=1)

    def begin() -> dict[str, Any]:
        run = {"vm": vm, "node": NODE, "backup": log.run(RunVmBackup(vm=vm, destination=destination))["backup"]}
        log.run(BeginVmBackup(**run))
        return run

    log.run(ReportVmBackup(**begin(), failure=_AWAY))
    begin()
    log.run(CancelVmBackup(vm=vm))
    run = begin()
    backup = CompleteBackup(
        id=run["backup"],
        cluster="c",
        repository=f"c/vm/{vm}",
        key="k",
        snapshot="0" * 64,
        taken_at_ms=log.engine.now_ms,
        consistency="frozen",
        spec=load_spec(log.engine.reader, get_vm(log.engine.reader, vm)),
    )
    reasons = {"freeze_problem": "the guest has refused", "full_read_reason": "the size of the disk has changed"}
    log.run(ReportVmBackup(**run, result=backup, **reasons))
    log.run(ChangeDisk(vm=vm, number=0, backup=True))
    log.expect_refusal("disk-unsupported", ChangeDisk(vm=vm, number=0, backup=False))
    record_backup_checks(log, backup.id)
    log.run(RecordFileDownload(backup=backup.id, filesystem="/dev/sda1", path="/etc/fstab"))
    record_selftest(log, destination, backup.id)
    begin()
    log.run(DestroyVm(vm=vm, purge=True, force=True))
    log.report_vm(vm, "gone", observed_generation=2)
    record_vm_restores(log, backup.id)
    _record_deletion_and_scan(log, destination, backup)
    log.run(RemoveDestination(destination=destination))


def _record_deletion_and_scan(log: LogRecorder, destination: str, backup: CompleteBackup) -> None:
    log.run(ProtectVmBackup(backup=backup.id))
    log.expect_refusal("backup-in-use", RemoveVmBackup(backup=backup.id))
    log.run(ProtectVmBackup(backup=backup.id, off=True))
    for failure in (_AWAY, None):
        log.run(RemoveVmBackup(backup=backup.id))
        log.run(ReportVmBackupDeletion(backup=backup.id, node=NODE, is_deleted=not failure, failure=failure))
    log.run(ScanDestination(destination=destination, node=NODE))
    (row,) = log.engine.rows("SELECT created_index AS scan FROM backup_scan")
    log.run(ReportScan(destination=destination, node=NODE, found=(backup,), is_last=True, **row))
