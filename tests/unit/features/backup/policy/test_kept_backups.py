"""When a policy deletes the backups of deleted VMs, and those from before a restore of the center."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.backup.check.commands import VerifyVmBackup
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.cluster_restore.confirmation import ConfirmRestore
from girginosvm.features.backup.deleted.commands import SetDeletionRules
from girginosvm.features.backup.policy.commands import RemoveBackupPolicy, RunBackupPolicy
from girginosvm.features.backup.policy.deleted_vms import ExpireBackups
from girginosvm.features.backup.vm_backup.commands import ProtectVmBackup
from girginosvm.features.backup.vm_backup.queries import ListVmBackups
from girginosvm.features.backup.vm_backup.reports import Failure, ReportVmBackupDeletion
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.policy_cluster import DAY_MS, PolicyCluster
from tests.unit.features.backup.policy.test_policy_runs import back_up_by_hand, backups


def run_now(cluster: PolicyCluster, after_days: int = 0) -> None:
    cluster.wait(after_days * DAY_MS)
    cluster.engine.run(RunBackupPolicy(policy="nightly"))
    cluster.work()


def backed_up_vm(cluster: PolicyCluster, **settings: object) -> str:
    vm = cluster.create_vm("web")
    cluster.set(all_vms=True, cron="@yearly", **settings)
    run_now(cluster)
    return vm


def restore_center(cluster: PolicyCluster, restore: str = "first") -> None:
    cluster.engine.run(
        RestoreCluster(member=NODE, name="h1", restore=restore, backup="b", backup_at_ms=1, backup_index=1)
    )
    cluster.engine.run(ConfirmRestore(confirm=True))


def restore_vm(cluster: PolicyCluster, backup: str, **outcome: object) -> str:
    vm = cluster.engine.run(RestoreBackup(backup=backup))["vm"]
    cluster.engine.run(ReportTask(vm=vm, node=NODE, task=cluster.value("SELECT created_index FROM vm_task"), **outcome))
    return vm


def test_backups_of_a_deleted_vm_stay_until_a_policy_has_a_limit_and_opens_a_window(cluster: PolicyCluster):
    cluster.delete_vm(backed_up_vm(cluster))
    run_now(cluster, after_days=200)
    listed = ListVmBackups(filter="vm_exists=false").fetch(cluster.engine.reader).items
    assert (len(listed), cluster.set()["keep_deleted"]) == (1, "forever")
    assert cluster.set(keep_deleted=" 90D ")["keep_deleted"] == "90d"
    assert cluster.plan() == []
    cluster.engine.run(RunBackupPolicy(policy="nightly"))
    cluster.set(keep_deleted="Forever")
    assert not cluster.engine.run(ExpireBackups(policy="nightly", node=NODE))["changed"]
    cluster.set(keep_deleted="90d")
    run_now(cluster)
    assert backups(cluster) == []


def test_the_time_counts_from_the_deletion_and_only_own_unprotected_backups_expire(cluster: PolicyCluster):
    web = backed_up_vm(cluster)
    cluster.engine.run(RemoveBackupPolicy(policy="nightly"))
    cluster.set(all_vms=True, cron="@yearly", keep_last=9, destination=cluster.add_destination("former"))
    run_now(cluster)
    cluster.set(keep_deleted="30d")
    back_up_by_hand(cluster, web)
    run_now(cluster)
    cluster.engine.run(ProtectVmBackup(backup=backups(cluster)[-1]))
    untouchable = backups(cluster)
    run_now(cluster)
    cluster.wait(100 * DAY_MS)
    cluster.delete_vm(web)
    run_now(cluster, after_days=29)
    assert (len(untouchable), len(backups(cluster))) == (4, 5)
    run_now(cluster, after_days=1)
    assert backups(cluster) == untouchable


def test_a_restore_of_the_vm_ends_the_countdown_even_if_it_fails(cluster: PolicyCluster):
    web = backed_up_vm(cluster, keep_deleted="1d")
    cluster.delete_vm(web)
    (backup,) = backups(cluster)
    assert restore_vm(cluster, backup, problem_code="destination-failed", problem="away") == web
    cluster.report_gone(web)
    run_now(cluster, after_days=2)
    assert (cluster.column("SELECT id FROM vm"), backups(cluster)) == ([], [backup])


def test_backups_of_a_vm_that_is_missing_since_a_restore_of_the_center_never_expire(cluster: PolicyCluster):
    web = backed_up_vm(cluster, keep_deleted="1d")
    cluster.engine.run(DestroyVm(vm=web, force=True))  # it may have been taken back after the archive
    restore_center(cluster)
    cluster.set(keep_inherited=False)
    run_now(cluster, after_days=2)
    assert (cluster.column("SELECT id FROM vm"), len(backups(cluster))) == ([], 1)


def test_a_backup_that_is_being_read_stays(cluster: PolicyCluster):
    cluster.delete_vm(backed_up_vm(cluster, keep_deleted="1d"))
    (backup,) = backups(cluster)
    cluster.engine.run(VerifyVmBackup(backup=backup))
    run_now(cluster, after_days=2)
    assert backups(cluster) == [backup]


def test_a_failed_deletion_is_tried_again_in_the_next_window(cluster: PolicyCluster):
    cluster.engine.run(SetDeletionRules(keep="off"))
    cluster.wait(7 * DAY_MS)
    cluster.delete_vm(backed_up_vm(cluster, keep_deleted="1d"))
    (backup,) = backups(cluster)
    cluster.wait(2 * DAY_MS)
    cluster.engine.run(RunBackupPolicy(policy="nightly"))
    cluster.send_steps()
    cluster.engine.run(ReportVmBackupDeletion(backup=backup, node=NODE, failure=Failure("destination-failed", "away")))
    assert (cluster.plan(), backups(cluster)) == ([], [backup])
    run_now(cluster)
    assert backups(cluster) == []


@pytest.mark.parametrize("text", ["90", "6m", "0d", "3651d", "off"])
def test_wrong_times_are_refused(cluster: PolicyCluster, text: str):
    with pytest.raises(Invalid, match="neither forever nor a duration"):
        cluster.set(all_vms=True, keep_deleted=text)


def test_a_restored_center_deletes_no_backup_of_the_original_until_it_is_told_to(cluster: PolicyCluster):
    def stored() -> set[str]:
        return {*backups(cluster), *cluster.column("SELECT id FROM center_backup")}

    deleted = cluster.create_vm("deleted")
    web = backed_up_vm(cluster, center=True, keep_last=1, keep_deleted="1d")
    cluster.delete_vm(deleted)
    inherited = stored()
    assert (len(inherited), cluster.set()["keep_inherited"]) == (3, False)
    restore_center(cluster)
    restore_vm(cluster, cluster.value("SELECT id FROM vm_backup WHERE vm = ?", web), result={})
    generation = cluster.value("SELECT generation FROM vm")
    cluster.engine.run(ReportVm(vm=web, node=NODE, state="stopped", observed_generation=generation))
    for _ in range(3):
        run_now(cluster, after_days=1)
    assert (inherited < stored(), len(stored()), cluster.set()["keep_inherited"]) == (True, 5, True)

    assert not cluster.set(keep_inherited=False)["keep_inherited"]
    assert cluster.plan() == []
    run_now(cluster)
    assert (inherited & stored(), len(stored())) == (set(), 2)
    restore_center(cluster, "second")
    assert cluster.set()["keep_inherited"]
