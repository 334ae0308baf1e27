"""What policies do: windows, the order of VMs, retries, retention, and the state of each VM."""

from __future__ import annotations

from pathlib import Path

import pytest

from girginosvm.core.errors import Conflict
from girginosvm.features.backup.center_backup.reports import ReportCenterBackup
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.policy.chores import POLICY_STEPS
from girginosvm.features.backup.policy.commands import RemoveBackupPolicy, RunBackupPolicy
from girginosvm.features.backup.policy.queries import ShowBackupPolicy
from girginosvm.features.backup.policy.status import LatePolicy, ListBackupStatus, late_policies
from girginosvm.features.backup.policy.steps import ApplyRetention, AttemptPolicyBackup, OpenBackupWindow
from girginosvm.features.backup.vm_backup.commands import CancelVmBackup, ProtectVmBackup, RunVmBackup
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.cluster.node.placement import REPORT_TIMEOUT_MS
from tests.support.feature_engine import FACTS, NODE
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.policy_cluster import DAY_MS, HOUR_MS, MINUTE_MS, PolicyCluster


def shown(cluster: PolicyCluster) -> tuple[str, str, int]:
    policy = ShowBackupPolicy(policy="nightly").fetch(cluster.engine.reader)
    return policy.state, policy.last_result, policy.remaining_vms


def states(cluster: PolicyCluster, **options: object) -> dict[str, str]:
    return {vm.name: vm.state for vm in ListBackupStatus(**options).fetch(cluster.engine.reader).items}


def backups(cluster: PolicyCluster) -> list[str]:
    return cluster.column("SELECT id FROM vm_backup ORDER BY created_index")


def back_up_by_hand(cluster: PolicyCluster, vm: str) -> str:
    cluster.engine.run(RunVmBackup(vm=vm, destination=cluster.destination))
    return cluster.finish(vm)


def test_a_window_requests_a_few_vms_at_a_time_the_oldest_backup_first(cluster: PolicyCluster):
    vms = {name: cluster.create_vm(name) for name in "abcde"}
    for name in "dbea":
        back_up_by_hand(cluster, vms[name])
    cluster.set(all_vms=True, bandwidth_mib_s=2)
    assert cluster.plan() == []
    assert not cluster.engine.run(OpenBackupWindow(policy="nightly", node=NODE))["changed"]
    assert not cluster.engine.run(AttemptPolicyBackup(policy="nightly", node=NODE, vm=vms["a"]))["changed"]
    cluster.wait_for_window()
    cluster.send_steps()
    assert cluster.requested() == ["c", "d", "b"]
    limits = cluster.engine.rows(
        "SELECT DISTINCT bandwidth_bytes_s AS rate, deadline_ms % ? AS time FROM backup_run", DAY_MS
    )
    assert limits == [{"rate": 2 << 20, "time": 7 * HOUR_MS}]
    cluster.finish(vms["d"])
    cluster.send_steps()
    assert (cluster.requested(), shown(cluster)) == (["c", "b", "e"], ("running", "", 4))
    cluster.work()
    assert (len(backups(cluster)), shown(cluster)) == (9, ("waiting", "done", 0))
    assert cluster.column("SELECT vm FROM backup_attempt") == []


def test_failures_and_cancellations_are_tried_again_after_growing_pauses_until_the_end(cluster: PolicyCluster):
    web = cluster.create_vm("web")
    cluster.set(all_vms=True, window="3h")
    cluster.wait_for_window()
    cluster.send_steps()
    cluster.engine.run(CancelVmBackup(vm=web))
    for pause_min in (5, 10, 20, 40, 60):
        cluster.wait(pause_min * MINUTE_MS - 1000)
        assert cluster.plan() == []
        cluster.wait(2000)
        cluster.send_steps()
        cluster.finish(web, fails=True)
    cluster.wait(HOUR_MS + 1000)
    cluster.send_steps()
    assert (cluster.requested(), shown(cluster)) == ([], ("waiting", "incomplete", 0))
    assert cluster.engine.event_texts("backup.policy-incomplete")[0].endswith("VMs without a new backup: 1")
    (status,) = ListBackupStatus().fetch(cluster.engine.reader).items
    assert (status.state, status.problem) == ("overdue", "the destination is full")
    assert late_policies(cluster.engine.reader) == (LatePolicy("nightly", 1, False),)
    back_up_by_hand(cluster, web)
    assert (states(cluster), late_policies(cluster.engine.reader)) == ({}, ())


def test_missed_windows_are_one_event_and_a_late_one_runs_for_the_rest_of_its_time(cluster: PolicyCluster):
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    cluster.wait_for_window()
    cluster.wait(3 * DAY_MS + 5 * HOUR_MS)
    cluster.send_steps()
    assert len(cluster.engine.event_texts("backup.policy-missed")) == 1
    assert (states(cluster), shown(cluster)) == ({"web": "overdue"}, ("running", "missed", 1))
    assert cluster.value("SELECT deadline_ms FROM backup_run") - cluster.now_ms < HOUR_MS


def test_a_backup_may_outlast_the_next_window(cluster: PolicyCluster):
    web = cluster.create_vm("web")
    cluster.set(all_vms=True, cron="@hourly")
    for _ in range(3):
        cluster.wait_for_window()
        cluster.send_steps()
    assert cluster.value("SELECT count(*) FROM operation WHERE kind = 'vm.backup'") == 1
    cluster.finish(web)
    cluster.work()
    assert shown(cluster) == ("waiting", "done", 0)


def test_retention_deletes_only_own_unprotected_backups_and_only_after_a_success(cluster: PolicyCluster):
    web = cluster.create_vm("web")
    back_up_by_hand(cluster, web)
    cluster.set(all_vms=True)
    cluster.run_window()
    cluster.engine.run(RemoveBackupPolicy(policy="nightly"))
    cluster.set("other", all_vms=True, cron="@yearly")
    cluster.engine.run(RunBackupPolicy(policy="other"))
    cluster.work()
    cluster.set(all_vms=True, destination=cluster.add_destination("former"))
    cluster.run_window()
    cluster.set(keep_weekly=0)
    cluster.run_window()
    cluster.engine.run(ProtectVmBackup(backup=backups(cluster)[-1]))
    untouchable = backups(cluster)
    for _ in range(3):
        cluster.run_window()
    before = backups(cluster)
    cluster.set(keep_daily=2)
    cluster.wait_for_window()
    cluster.send_steps()
    cluster.finish(web, fails=True)
    assert not cluster.engine.run(ApplyRetention(policy="nightly", node=NODE, vm=web))["changed"]
    cluster.work()
    assert (backups(cluster), len(untouchable), len(before)) == (before, 5, 8)
    cluster.run_window()
    assert backups(cluster)[:-1] == [*untouchable, before[-1]]


def test_two_policies_at_the_same_time_each_make_their_backup(cluster: PolicyCluster):
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    cluster.set("archive", all_vms=True, keep_monthly=12)
    cluster.run_window()
    assert cluster.column("SELECT policy FROM vm_backup ORDER BY 1") == ["archive", "nightly"]


def test_the_center_is_tried_again_and_has_the_same_retention(cluster: PolicyCluster):
    cluster.set(center=True, keep_daily=2)
    cluster.wait_for_window()
    cluster.send_steps()
    backup = cluster.value("SELECT id FROM center_backup")
    cluster.engine.run(ReportCenterBackup(backup=backup, state="running", code="x", problem="full"))
    assert cluster.plan() == []
    cluster.wait(5 * MINUTE_MS + 1000)
    assert cluster.plan() == [AttemptPolicyBackup(policy="nightly", node=NODE, vm="")]
    cluster.wait(6 * HOUR_MS)
    cluster.send_steps()
    assert late_policies(cluster.engine.reader) == (LatePolicy("nightly", 0, True),)
    for _ in range(4):
        cluster.run_window()
    today = cluster.now_ms // DAY_MS
    assert cluster.column("SELECT taken_at_ms / ? FROM center_backup ORDER BY 1", DAY_MS) == [today - 1, today]
    assert late_policies(cluster.engine.reader) == ()


def test_a_second_node_opens_the_window_only_if_the_first_is_silent(cluster: PolicyCluster):
    heartbeat = ReportNode(node="n2", name="h2", facts=FACTS)
    cluster.engine.run(heartbeat, node="n2")
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    cluster.wait_for_window()
    cluster.engine.run(ReportNode(node=NODE, name="h1", facts=FACTS))
    cluster.engine.run(heartbeat, node="n2")
    assert cluster.plan("n2") == []
    cluster.wait(REPORT_TIMEOUT_MS + 1000)
    cluster.engine.run(heartbeat, node="n2")
    (step,) = cluster.plan("n2")
    assert cluster.engine.run(step, node="n2")["changed"]
    assert cluster.plan("n2") == []  # the VM is not its own


def test_nothing_runs_after_a_restore_of_the_center(cluster: PolicyCluster):
    cluster.set(center=True)
    cluster.engine.run(RunBackupPolicy(policy="nightly"))
    cluster.engine.run(RestoreCluster(member=NODE, name="h1", restore="r", backup="b", backup_at_ms=1, backup_index=1))
    cluster.wait_for_window()
    assert (cluster.plan(), shown(cluster)) == ([], ("paused", "", 0))
    assert not cluster.engine.run(OpenBackupWindow(policy="nightly", node=NODE))["changed"]
    with pytest.raises(Conflict, match="paused"):
        cluster.engine.run(RunBackupPolicy(policy="nightly"))


def test_status_has_each_state_in_pages_with_the_oldest_backup_first(cluster: PolicyCluster):
    cluster.create_vm("good", tags=("db",))
    back_up_by_hand(cluster, cluster.create_vm("unselected"))
    cluster.set(tags=("db",))
    cluster.run_window()
    cluster.create_vm("new", tags=("db",))
    assert list(states(cluster).items()) == [("new", "waiting"), ("unselected", "no-policy")]
    first = ListBackupStatus(with_ok=True, limit=2).fetch(cluster.engine.reader)
    assert states(cluster, with_ok=True, cursor=first.next) == {"good": "ok"}
    assert states(cluster, with_ok=True, filter="policies=nightly") == {"new": "waiting", "good": "ok"}


async def test_the_reconciler_sleeps_until_the_window_and_does_not_repeat_a_step_at_once(
    cluster: PolicyCluster, tmp_path: Path
):
    harness = ReconcilerHarness(cluster.engine, tmp_path)
    (reconciler,) = POLICY_STEPS.reconcilers(harness.context)
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    entries = len(cluster.engine.log)
    await run_round(reconciler)
    assert len(cluster.engine.log) == entries
    cluster.engine.now_ms += 17 * HOUR_MS  # only the node's clock
    for _ in range(3):
        await run_round(reconciler)
    assert (len(cluster.engine.log), shown(cluster)) == (entries + 1, ("waiting", "", 0))
