"""The rules about backups, verification and restore tests start and end."""

import pytest

from girginosvm.features.backup.center_backup.reports import ArchiveFacts, ReportLocalArchives
from girginosvm.features.backup.check.commands import VerifyVmBackup
from girginosvm.features.backup.check.records import site_of
from girginosvm.features.backup.check.reports import BeginCheckStage, ReportBackupCheck, StartWeeklyCheck
from girginosvm.features.backup.destination.key_commands import RecordKeyConfirmation, SetKeyRotation
from girginosvm.features.backup.destination.records import current_key
from girginosvm.features.backup.destination.service import new_key
from girginosvm.features.backup.vm_backup.records import get_backup
from girginosvm.features.backup.vm_backup.reports import Failure
from girginosvm.features.monitoring.alert.commands import ChangeAlertRule
from girginosvm.features.monitoring.alert.rules import RULES
from tests.support.alert_watch import DAY_S, HOUR_S, AlertWatch
from tests.support.feature_engine import NODE
from tests.support.policy_cluster import PolicyCluster
from tests.support.recorded_restore_tests import end_test, send_test


@pytest.fixture
def watch(engine, tmp_path):
    engine.furnish()
    return AlertWatch(engine, tmp_path)


@pytest.fixture
def cluster(engine, watch):
    return PolicyCluster(engine, shared=True)


def keep_rules(engine, *names):
    for name in RULES.keys() - set(names):
        engine.run(ChangeAlertRule(rule=name, enabled=False))


def miss_window(cluster):
    """Let a window open, and end without a backup."""
    cluster.wait_for_window()
    cluster.engine.run(cluster.plan()[0])
    cluster.wait(cluster.value("SELECT ends_ms FROM backup_policy") - cluster.now_ms + 10)
    cluster.engine.run(cluster.plan()[0])


def back_up(cluster):
    """Return the first backup of a VM with a policy."""
    cluster.create_vm("web")
    cluster.set(all_vms=True, restore_test="7d")
    cluster.run_window()
    return get_backup(cluster.engine.reader, cluster.value("SELECT id FROM vm_backup"))


def check(cluster, operation, **report):
    cluster.engine.run(BeginCheckStage(check=operation, node=NODE, stage="reading"))
    index = cluster.engine.reader.applied_index
    cluster.engine.run(ReportBackupCheck(check=operation, node=NODE, examined_index=index, **report))


def check_weekly(cluster, backup, **report):
    site = site_of(cluster.engine.reader, backup)
    check(cluster, cluster.engine.run(StartWeeklyCheck(node=NODE, **site._asdict()))["started"], **report)


async def listed_after(watch, seconds):
    await watch.wait(seconds)
    return watch.listed()


async def test_vm_and_center_without_a_backup_in_the_window(cluster, watch):
    cluster.create_vm("web")
    cluster.set(all_vms=True, center=True)
    cluster.run_window()
    assert await listed_after(watch, 2 * HOUR_S) == []
    miss_window(cluster)
    assert await listed_after(watch, 2 * HOUR_S) == [("backup-overdue", "web"), ("center-backup-overdue", "center")]
    cluster.run_window()
    assert await listed_after(watch, HOUR_S) == []
    assert [kind for kind, *_ in watch.notices()] == ["start", "start", "end", "end"]


async def test_missed_window_of_many_vms_gives_few_alerts(cluster, watch):
    for number in range(15):
        cluster.create_vm(f"web{number:02d}")
    cluster.set(all_vms=True)
    miss_window(cluster)
    assert len(await listed_after(watch, HOUR_S)) == 11
    assert "also affected (5): web10" in watch.alerts(filter="object=*")[0].text


async def test_center_without_a_backup_for_two_days(engine, watch):
    def report():
        facts = {"cluster": "cluster", "taken_at_ms": watch.now_ms(), "size_bytes": 1, "release": "1", "key": "k"}
        engine.run(ReportLocalArchives(node=NODE, archives=(ArchiveFacts(name=f"{watch.now_ms()}", **facts),)))

    report()
    assert await listed_after(watch, 47 * HOUR_S) == []
    assert await listed_after(watch, 3 * HOUR_S) == [("center-backup-overdue", "center")]
    report()
    assert await listed_after(watch, HOUR_S) == []


async def test_verification_that_never_begins_is_late_or_fails(cluster, watch):
    keep_rules(cluster.engine, "verify-overdue")
    backup, overdue = back_up(cluster), [("verify-overdue", "web")]
    for _ in ("the first check", "a later one"):
        assert await listed_after(watch, 9 * DAY_S) == []
        assert await listed_after(watch, 2 * DAY_S) == overdue
        check_weekly(cluster, backup)
    assert await listed_after(watch, 8 * DAY_S) == []
    check_weekly(cluster, backup, failure=Failure("destination-failed", "it is away"))
    assert await listed_after(watch, 8 * HOUR_S) == overdue
    assert watch.alerts()[0].advice == f"girginosvm vm backup verify {backup.id}"


async def test_damaged_backup(cluster, watch):
    keep_rules(cluster.engine, "backup-damaged")
    backup = back_up(cluster)
    check(cluster, cluster.engine.run(VerifyVmBackup(backup=backup.id))["operation"], damaged=(backup.id,))
    assert await listed_after(watch, HOUR_S) == [("backup-damaged", "web")]
    check(cluster, cluster.engine.run(VerifyVmBackup(backup=backup.id))["operation"])
    assert await listed_after(watch, HOUR_S) == []


async def test_restore_test_that_never_begins_is_late_or_fails(cluster, watch):
    keep_rules(cluster.engine, "restore-test-overdue", "restore-test-failed")
    back_up(cluster)
    for in_time_days in (2, 9):
        assert await listed_after(watch, in_time_days * DAY_S) == []
        assert await listed_after(watch, 2 * DAY_S) == [("restore-test-overdue", "web")]
        send_test(cluster)
        end_test(cluster, result={"has_answered": 1})
    await watch.wait(8 * DAY_S)
    send_test(cluster)
    end_test(cluster, problem_code="restore-test-failed", problem="the guest is silent")
    assert await listed_after(watch, 20 * DAY_S) == [("restore-test-failed", "web")]
    send_test(cluster)
    end_test(cluster, result={"has_answered": 1})
    assert await listed_after(watch, HOUR_S) == []


async def test_key_in_use_has_an_alert_until_it_is_confirmed(engine, cluster, watch):
    keep_rules(engine, "recovery-key-unconfirmed")
    alert, saved = [("recovery-key-unconfirmed", "recovery-key")], engine.run(new_key("first"))["id"]
    assert await listed_after(watch, 2 * HOUR_S) == []
    cluster.create_vm("web")
    cluster.set(all_vms=True, center=True, keep_last=1)
    cluster.run_window()
    assert await listed_after(watch, 2 * HOUR_S) == alert
    engine.run(RecordKeyConfirmation(id=saved))
    engine.run(new_key("rotated"))
    assert (await listed_after(watch, 2 * HOUR_S), current_key(engine.reader).id) == ([], saved)
    engine.run(SetKeyRotation(confirm_first=False))
    engine.run(new_key("rotated"))
    assert await listed_after(watch, 2 * HOUR_S) == alert
