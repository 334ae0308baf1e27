"""When a policy tests the backups of its VMs."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.backup.check.commands import VerifyVmBackup
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.policy.records import get_policy
from girginosvm.features.backup.policy.restore_tests import AttemptRestoreTest, next_test
from girginosvm.features.backup.policy.selection import selected
from girginosvm.features.backup.restore_test.records import vms_with_failed_tests, vms_with_postponed_tests
from girginosvm.features.shared.selector import count_vms
from girginosvm.features.storage.pool.commands import ReportPool
from tests.support.feature_engine import NODE
from tests.support.policy_cluster import DAY_MS, HOUR_MS, PolicyCluster
from tests.support.recorded_restore_tests import end_test, send_test


@pytest.fixture
def web(cluster: PolicyCluster) -> str:
    """A VM whose first test is due."""
    vm = cluster.create_vm("web")
    cluster.set(all_vms=True, keep_last=1)
    cluster.run_window()
    cluster.wait(DAY_MS)
    return vm


def test_test_is_monthly_although_the_retention_deletes_the_tested_backup(cluster: PolicyCluster, web: str) -> None:
    assert send_test(cluster) == web
    end_test(cluster, result={"has_answered": 1})
    cluster.wait(28 * DAY_MS)
    cluster.send_steps()
    cluster.run_window()
    assert (send_test(cluster), cluster.column("SELECT result FROM restore_test")) == (None, [])
    cluster.wait(2 * DAY_MS)
    assert send_test(cluster) == web


def test_test_that_a_user_requests_has_one_event(cluster: PolicyCluster, web: str) -> None:
    backup = cluster.value("SELECT id FROM vm_backup WHERE vm = ?", web)
    cluster.engine.run(VerifyVmBackup(backup=backup, boot=True))
    assert cluster.engine.event_texts("vm.restore-test-asked") == [
        f"a restore test of VM web with backup {backup} was requested"
    ]


def test_new_vm_waits_a_day(cluster: PolicyCluster) -> None:
    vm = cluster.create_vm("web")
    cluster.set(all_vms=True, cron="* * * * *")
    cluster.run_window()
    assert send_test(cluster) is None
    cluster.wait(DAY_MS)
    assert send_test(cluster) == vm


def test_one_runs_at_a_time_and_its_vm_is_not_backed_up(cluster: PolicyCluster, web: str) -> None:
    other = cluster.create_vm("other")
    cluster.send_steps()
    cluster.run_window()
    cluster.wait(DAY_MS)
    first = send_test(cluster)
    (second,) = {web, other} - {first}
    assert send_test(cluster) is None
    assert not cluster.engine.run(AttemptRestoreTest(policy="nightly", node=NODE, vm=second))["changed"]
    reader = cluster.engine.reader
    assert count_vms(reader, selected(get_policy(reader, "nightly").settings.selection)) == 2
    assert sorted(cluster.column("SELECT vm FROM vm_nic")) == sorted((web, other))
    end_test(cluster, result={})
    assert send_test(cluster) == second


@pytest.mark.parametrize(("code", "failed"), [("restore-test-failed", ("web",)), ("cancelled", ())])
def test_test_without_success_is_repeated_after_a_day(cluster: PolicyCluster, web: str, code: str, failed: str) -> None:
    send_test(cluster)
    end_test(cluster, problem_code=code, problem="it is silent")
    assert vms_with_failed_tests(cluster.engine.reader) == failed
    assert len(cluster.engine.event_texts("vm.restore-test-failed")) == len(failed)
    cluster.wait(DAY_MS - HOUR_MS)
    assert send_test(cluster) is None
    cluster.wait(HOUR_MS)
    assert send_test(cluster) == web


def test_test_without_room_is_postponed_with_one_event(cluster: PolicyCluster, web: str) -> None:
    pool = cluster.value("SELECT id FROM pool")
    cluster.engine.run(ReportPool(pool=pool, node=NODE, capacity_bytes=1, free_bytes=1, allocated_bytes=0))
    for _ in range(2):
        assert (send_test(cluster), send_test(cluster), cluster.column("SELECT id FROM vm")) == (web, None, [web])
        assert vms_with_postponed_tests(cluster.engine.reader) == ("web",)
        cluster.wait(DAY_MS)
    assert len(cluster.engine.event_texts("vm.restore-test-postponed")) == 1


@pytest.mark.parametrize("options", [{"restore_test": " OFF"}, {"restore_test": "off"}, {"enabled": False}])
def test_tests_can_be_switched_off(cluster: PolicyCluster, web: str, options: dict[str, object]) -> None:
    cluster.set(**options)
    assert send_test(cluster) is None
    assert not cluster.engine.run(AttemptRestoreTest(policy="nightly", node=NODE, vm=web))["changed"]
    assert cluster.set(restore_test="7d", enabled=True)["restore_test"] == "7d"
    assert send_test(cluster) == web


@pytest.mark.parametrize("text", ["monthly", "0", "366d"])
def test_wrong_interval_is_refused(cluster: PolicyCluster, text: str) -> None:
    with pytest.raises(Problem, match="neither off nor a duration"):
        cluster.set(all_vms=True, restore_test=text)


def test_restored_center_expects_no_temporary_vm_and_starts_no_test(cluster: PolicyCluster, web: str) -> None:
    send_test(cluster)
    cluster.engine.run(RestoreCluster(member=NODE, name="h1", restore="r", backup="b", backup_at_ms=1, backup_index=1))
    assert cluster.column("SELECT vm FROM expected_vm") == [web]
    assert next_test(cluster.engine.reader, NODE, cluster.now_ms + DAY_MS) is None
