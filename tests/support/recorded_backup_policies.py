"""The part of the recorded log about backup policies."""

from __future__ import annotations

from girginosvm.features.backup.check.reports import BeginCheckStage, ReportBackupCheck, VerifyNewBackup
from girginosvm.features.backup.policy.commands import RemoveBackupPolicy, RunBackupPolicy, SetBackupPolicy
from girginosvm.features.backup.vm_backup.commands import RunVmBackup
from girginosvm.features.vm.vm.commands import DestroyVm
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.policy_cluster import DAY_MS, MINUTE_MS, PolicyCluster
from tests.support.recorded_restore_tests import record_restore_tests
from tests.support.recorded_vm_changes import settle


def record_backup_policies(log: LogRecorder) -> None:
    cluster = PolicyCluster(log.engine, "by-policy")
    vm = cluster.create_vm("by-policy", tags=("nightly",))
    log.expect_refusal("body-invalid", SetBackupPolicy(name="nightly", all_vms=True))
    cluster.set(tags=("nightly",), center=True, cron="*/2 * * * *", window="1m", keep_last=1)
    cluster.run_window()
    log.run(RunBackupPolicy(policy="nightly"))
    cluster.work()
    cluster.wait_for_window()
    cluster.wait(MINUTE_MS)
    cluster.send_steps()
    record_restore_tests(cluster)
    if log.engine.reader.level >= 5:
        cluster.set(add_vms=(vm,))
    cluster.set(enabled=False)
    log.expect_refusal("backup-policy-paused", RunBackupPolicy(policy="nightly"))
    log.run(RemoveBackupPolicy(policy="nightly"))
    log.run(DestroyVm(vm=vm, force=True, purge=True))
    settle(log, vm, "gone")


def record_expired_backups(log: LogRecorder) -> None:
    cluster = PolicyCluster(log.engine, "of-deleted")
    vm = cluster.create_vm("expiring")
    cluster.set(vms=(vm,), cron="@yearly", keep_deleted="1d")
    log.run(RunBackupPolicy(policy="nightly"))
    cluster.work()
    cluster.delete_vm(vm)
    cluster.wait(DAY_MS)
    log.run(RunBackupPolicy(policy="nightly"))
    cluster.work()
    assert cluster.column("SELECT id FROM vm_backup WHERE vm = ?", vm) == []
    _record_verified_backups(cluster)


def _record_verified_backups(cluster: PolicyCluster) -> None:
    engine, vm = cluster.engine, cluster.create_vm("verified")
    zone = "Europe/Berlin CET-1CEST,M3.5.0,M10.5.0/3"
    cluster.set(vms=(vm,), keep_hourly=1, keep_yearly=1, keep_within="off", time_zone=zone, verify=True)
    for _ in range(3):
        engine.run(RunBackupPolicy(policy="nightly"))
        cluster.work()
        newest = cluster.value("SELECT id FROM vm_backup WHERE vm = ? ORDER BY created_index DESC", vm)
        check = engine.run(VerifyNewBackup(node=NODE, backup=newest))["started"]
        engine.run(BeginCheckStage(check=check, node=NODE, stage="reading"))
        engine.run(ReportBackupCheck(check=check, node=NODE, is_intact=True))
    engine.run(RunVmBackup(vm=vm, destination=cluster.destination, full=True))
    cluster.work()
    cluster.set(all_vms=False, center=True, keep_deleted="forever")
    cluster.delete_vm(vm)
