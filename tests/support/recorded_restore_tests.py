"""Runs restore tests in a database, also for the recorded log."""

from __future__ import annotations

from typing import Any

from girginosvm.features.backup.check.commands import VerifyVmBackup
from girginosvm.features.backup.policy.restore_tests import next_test
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.policy_cluster import MINUTE_MS, PolicyCluster


def send_test(cluster: PolicyCluster) -> str | None:
    """Request the test that is due, and return its VM."""
    attempt = next_test(cluster.engine.reader, NODE, cluster.now_ms)
    assert attempt is None or cluster.engine.run(attempt)["changed"]
    return attempt.vm if attempt else None


def end_test(cluster: PolicyCluster, **report: Any) -> None:
    """End the test that runs, and delete its temporary VM as its node would."""
    (task,) = cluster.engine.rows("SELECT vm, created_index AS task FROM vm_task WHERE kind = 'vm.restore-test'")
    cluster.engine.run(ReportTask(**task, node=NODE, **report))
    assert cluster.value("SELECT doomed FROM vm WHERE id = ?", task["vm"]) == "purge"
    cluster.engine.run(ReportVm(vm=task["vm"], node=NODE, state="gone", observed_generation=2))


def record_restore_tests(cluster: PolicyCluster) -> None:
    cluster.set(restore_test="1m")
    cluster.wait(MINUTE_MS)
    vm = send_test(cluster)
    end_test(cluster, problem_code="restore-test-failed", problem="the guest is silent")
    backup = cluster.value("SELECT id FROM vm_backup WHERE vm = ?", vm)
    for result in ({}, {"has_answered": 1}):
        cluster.engine.run(VerifyVmBackup(backup=backup, boot=True, boot_timeout_s=60))
        end_test(cluster, result=result)
