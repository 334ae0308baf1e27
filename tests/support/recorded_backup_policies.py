"""The part of the recorded log about backup policies."""

from __future__ import annotations

from girginosvm.features.backup.policy.commands import RemoveBackupPolicy, RunBackupPolicy, SetBackupPolicy
from girginosvm.features.vm.vm.commands import DestroyVm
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
