"""What the report on backups says, and when a channel gets it."""

from __future__ import annotations

import json

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.backup.policy.report import ShowBackupReport
from girginosvm.features.backup.policy.status import ListBackupStatus
from girginosvm.features.backup.vm_backup.reports import Failure
from girginosvm.features.backup.vm_backup.scan_commands import ReportScan, ScanDestination
from girginosvm.features.monitoring.alert_channel import plan
from girginosvm.features.monitoring.alert_channel.backup_reports import SetBackupReport
from girginosvm.features.monitoring.alert_channel.commands import RemoveAlertChannel
from girginosvm.features.monitoring.alert_channel.formats import webhook_body
from girginosvm.features.monitoring.alert_channel.wording import text_of
from girginosvm.features.shared.timestamps import rfc3339
from tests.support.alert_channels import HEARTBEAT, WEBHOOK, add_channel
from tests.support.feature_engine import NODE
from tests.support.policy_cluster import DAY_MS, HOUR_MS, PolicyCluster
from tests.unit.features.backup.policy.test_policy_copies import prepare, run_night


@pytest.fixture
def cluster(engine) -> PolicyCluster:
    engine.furnish()
    return PolicyCluster(engine, shared=True)


def lines(cluster: PolicyCluster, **options) -> dict[str, tuple[str, ...]]:
    report = ShowBackupReport(**options).fetch(cluster.engine.reader)
    return {line.kind: (line.state, *line.vms) for line in report.report}


def test_report_names_what_was_done_what_has_failed_and_what_no_policy_selects(cluster: PolicyCluster):
    web, shop, db = (cluster.create_vm(name, tags=("gold",)) for name in ("web", "shop", "db"))
    cluster.create_vm("forgotten")
    cluster.create_vm("scratch", tags=("no-backup",))
    cluster.set(tags=("gold",), verify=True, window="1h")
    cluster.wait_for_window()
    cluster.send_steps()
    for vm in (web, shop, db):
        cluster.finish(vm, fails=vm != web)
    cluster.wait(HOUR_MS // 2)
    cluster.send_steps()
    for vm in (shop, db):
        cluster.finish(vm, fails=vm == db)
    cluster.wait(HOUR_MS)
    cluster.send_steps()
    assert list(lines(cluster).items()) == [
        ("failed", ("warn", "db")),
        ("overdue", ("warn", "db")),
        ("no-policy", ("warn", "forgotten")),
        ("backed-up", ("ok", "shop", "web")),
        ("repeated", ("ok", "shop")),
        ("verifying", ("ok", "shop", "web")),
        ("not-wanted", ("ok", "scratch")),
    ]
    report = ShowBackupReport().fetch(cluster.engine.reader)
    assert (report.state, report.backed_up_vms) == ("warn", 2)
    assert report.report[0].says == "the last backup of VM db has failed: the destination is full"

    cluster.wait(2 * HOUR_MS)
    cluster.set(enabled=False)
    later = lines(cluster, hours=1)
    assert (later["backed-up"], later["policy-disabled"], "failed" in later) == (("ok",), ("warn",), False)


def test_failed_copy_is_reported_and_its_vm_does_not_count_as_copied(cluster: PolicyCluster):
    prepare(cluster)
    run_night(cluster)
    run_night(cluster, fails=True)
    found = lines(cluster, hours=48)
    assert ("copied" in found, found["not-copied"], found["copy-failed"]) == (False, ("warn", "web"), ("warn",))
    says = [line.says for line in ShowBackupReport().fetch(cluster.engine.reader).report]
    assert "a copy to destination cloud has failed: it is full" in says
    run_night(cluster)
    found = lines(cluster, hours=72)
    assert (found["copied"], found.keys() & {"not-copied", "copy-failed"}) == (("ok", "web"), set())


@pytest.mark.parametrize("is_second", [False, True])
def test_destination_that_has_not_answered_its_scan_is_a_problem_until_it_takes_a_backup(cluster, is_second):
    engine, (_, second) = cluster.engine, prepare(cluster)
    run_night(cluster)
    gone = second if is_second else cluster.destination
    engine.run(ScanDestination(destination=gone, node=NODE))
    scan, failure = cluster.value("SELECT created_index FROM backup_scan"), Failure("destination-failed", "it is gone")
    engine.run(ReportScan(destination=gone, node=NODE, scan=scan, is_last=True, failure=failure))
    states = [vm.state for vm in ListBackupStatus().fetch(engine.reader).items]
    assert (states, lines(cluster).get("destination-unreachable")) == ([] if is_second else ["unreachable"], ("warn",))
    run_night(cluster)
    assert ListBackupStatus().fetch(engine.reader).items == []
    assert ShowBackupReport().fetch(engine.reader).state == "ok"


def test_good_night_is_reported_too_and_only_to_a_channel_that_asks_for_it(cluster: PolicyCluster):
    engine = cluster.engine
    cluster.create_vm("web")
    cluster.set(all_vms=True, center=True)
    channel = add_channel(engine, "hook", **WEBHOOK)
    cluster.run_window()
    assert plan.next_step(engine.reader, channel, "reports") is None

    engine.run(SetBackupReport(channel=channel.id, at="6:30"))
    due_ms, _ = plan.next_step(engine.reader, channel, "reports")
    assert (due_ms % DAY_MS, due_ms - cluster.now_ms < DAY_MS) == (6.5 * HOUR_MS, True)
    command = plan.next_message(engine.reader, channel, "reports", "c", due_ms)
    assert (bool(engine.run(command)), engine.run(command)) == (True, {})
    assert command.title == "[OK] cluster of h1: VMs backed up: 1"
    (shown,) = ShowBackupReport().fetch(engine.reader).sent_to
    assert (shown.channel, shown.at, shown.next_at) == ("hook", "06:30", rfc3339(due_ms + DAY_MS))

    later = plan.next_message(engine.reader, channel, "reports", "c", due_ms + 3 * DAY_MS)
    assert json.loads(later.content)["backups"]["since"] == rfc3339(due_ms)
    engine.run(SetBackupReport(channel=channel.id, at="off"))
    assert plan.next_step(engine.reader, channel, "reports") is None


def test_leader_sends_the_report_in_each_format_and_problems_first(node):
    engine = node.engine
    cluster = PolicyCluster(engine)
    for number in range(25):
        cluster.create_vm(f"{'v' * 40}{number:02}")
    channel = add_channel(engine, "hook", **WEBHOOK, min_severity="critical")
    engine.run(SetBackupReport(channel=channel.id, at=rfc3339(cluster.now_ms + 120_000)[11:16]))
    node.pass_time(300)
    (message,) = (sent.message for sent in node.attempts)
    assert message.title == "[WARNING] cluster of h1: VMs backed up: 0, problems: 1"
    document = json.loads(webhook_body("json", "id", message)[1])
    first = document["data"]["backups"]["report"][0]
    assert (document["type"], first["kind"], first["count"], len(first["vms"])) == (
        "backup-report",
        "no-policy",
        25,
        20,
    )
    text = text_of(message, 4000)
    assert text.index("WARNING: VMs that no enabled policy selects (25)") < text.index("OK: no VM was backed up")
    assert "lines not listed here: 2" in text_of(message, 300)
    engine.run(RemoveAlertChannel(channel=channel.id))
    assert engine.rows("SELECT * FROM backup_report") == []


@pytest.mark.parametrize(("fields", "at"), [(HEARTBEAT, "07:00"), (WEBHOOK, "24:00"), (WEBHOOK, "7"), (WEBHOOK, "")])
def test_heartbeat_and_text_that_is_no_time_are_refused(engine, fields, at):
    channel = add_channel(engine, "hook", **fields)
    with pytest.raises(Invalid):
        engine.run(SetBackupReport(channel=channel.id, at=at))
