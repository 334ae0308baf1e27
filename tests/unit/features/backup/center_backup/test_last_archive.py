"""The archive that a window leaves lists the backups that the window leaves."""

import pytest

from girginosvm.features.backup.center_backup.reports import ReportMissingArchives
from girginosvm.features.backup.policy.records import get_policy
from girginosvm.features.backup.policy.selection import lacks_center_backup
from tests.support.feature_engine import NODE
from tests.support.policy_cluster import PolicyCluster


@pytest.fixture
def cluster(engine):
    engine.furnish()
    cluster = PolicyCluster(engine)
    cluster.create_vm("web")
    cluster.set(all_vms=True, center=True, keep_last=2)
    return cluster


def test_archive_is_written_again_after_the_retention_and_counts_once(cluster):
    for _ in range(3):
        cluster.run_window()
    last_change = cluster.value("SELECT max(log_index) FROM event WHERE kind = 'vm.backup-deleted'")
    assert cluster.value("SELECT max(created_index) FROM center_backup") > last_change
    assert len(set(cluster.column("SELECT taken_at_ms / 86400000 FROM center_backup"))) == 2
    assert cluster.value("SELECT result FROM backup_policy") == "done"


def test_vm_that_fails_does_not_keep_the_last_archive_from_being_written(cluster):
    broken = cluster.create_vm("broken")
    cluster.wait_for_window()
    cluster.send_steps()
    cluster.finish(broken, fails=True)
    cluster.work()
    assert cluster.value("SELECT max(created_index) FROM center_backup") > cluster.value(
        "SELECT created_index FROM vm_backup"
    )


def test_archive_that_the_destination_has_lost_no_longer_counts(engine, cluster):
    cluster.run_window()
    engine.run(ReportMissingArchives(node=NODE, backups=tuple(cluster.column("SELECT id FROM center_backup"))))
    assert lacks_center_backup(engine.reader, get_policy(engine.reader, "nightly"), 0)
    assert len(engine.event_texts("backup.missing")) == 1
