"""Schedules, policies and reports in local time, at both changes of daylight saving time."""

from __future__ import annotations

from contextlib import closing
from datetime import datetime
from itertools import pairwise
from zoneinfo import ZoneInfo

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.backup.policy.queries import ShowBackupPolicy
from girginosvm.features.backup.policy.records import all_policies
from girginosvm.features.backup.vm_summary.sentence import _backups
from girginosvm.features.monitoring.alert_channel.backup_reports import _next_ms
from girginosvm.features.shared.timestamps import parse_time_ms
from girginosvm.features.shared.zone_data import look_up
from girginosvm.features.vm.schedule.commands import AddSchedule, RemoveSchedule, RunSchedule
from girginosvm.features.vm.schedule.cron import parse_cron
from girginosvm.features.vm.schedule.queries import ListAllSchedules, ListSchedules
from girginosvm.features.vm.schedule.service import exported_schedules
from tests.support.feature_engine import Engine
from tests.support.policy_cluster import HOUR_MS, PolicyCluster

BERLIN, TOKYO = look_up("Europe/Berlin"), look_up("Asia/Tokyo")


def clock(time: str, zone: str) -> str:
    return datetime.fromisoformat(time).astimezone(ZoneInfo(zone)).strftime("%H:%M")


@pytest.mark.parametrize(
    ("zone", "cron", "times"),
    [
        ("Europe/Berlin", "30 2 * * *", "2027-03-27T01:30 2027-03-28T01:00 2027-03-29T00:30"),
        ("Europe/Berlin", "30 2 * * *", "2027-10-30T00:30 2027-10-31T00:30 2027-11-01T01:30"),
        ("Europe/Berlin", "0,30 * * * *", "2027-03-28T00:30 2027-03-28T01:00 2027-03-28T01:30"),
        ("Europe/Berlin", "0,30 * * * *", "2027-10-31T00:00 2027-10-31T00:30 2027-10-31T02:00"),
        ("America/Santiago", "0 0 * * sun", "2027-08-29T04:00 2027-09-05T04:00 2027-09-12T03:00"),
        ("Europe/Dublin", "30 1 * * *", "2027-10-30T00:30 2027-10-31T00:30 2027-11-01T01:30"),
        ("Australia/Lord_Howe", "15 2 * * *", "2027-10-01T15:45 2027-10-02T15:30 2027-10-03T15:15"),
        ("Pacific/Kiritimati", "0 1 1 * *", "2026-12-31T11:00 2027-01-31T11:00 2027-02-28T11:00"),
    ],
)
def test_each_local_time_runs_once(zone, cron, times):
    parsed, runs = parse_cron(cron, look_up(zone)), [parse_time_ms(time) for time in times.split()]
    for last, following in pairwise(runs):
        for now_ms in (*range(last, following, max(600_000, (following - last) // 200)), following - 1):
            assert parsed.next_after(now_ms) == following
            assert parsed.opening_of_window(now_ms, 2 * HOUR_MS) == (last if now_ms < last + 2 * HOUR_MS else now_ms)


def test_report_is_sent_once_on_both_days():
    assert _next_ms(150, BERLIN, parse_time_ms("2027-03-27T01:30")) == parse_time_ms("2027-03-28T01:00")
    assert _next_ms(150, BERLIN, parse_time_ms("2027-10-31T01:10")) == parse_time_ms("2027-11-01T01:30")


def test_only_the_zone_of_the_schedule_moves_the_window(cluster: PolicyCluster):
    def shown():
        policy = ShowBackupPolicy(policy="nightly").fetch(cluster.engine.reader)
        return policy.schedule_zone, policy.time_zone, clock(policy.next_at, policy.schedule_zone)

    cluster.set(all_vms=True, time_zone=BERLIN)
    assert shown() == ("UTC", "Europe/Berlin", "01:00")
    cluster.set(schedule_zone=TOKYO)
    assert shown() == ("Asia/Tokyo", "Europe/Berlin", "01:00")
    cluster.wait_for_window()
    cluster.work()
    assert shown() == ("Asia/Tokyo", "Europe/Berlin", "01:00")
    cluster.set(schedule_zone="UTC")
    assert shown() == ("UTC", "Europe/Berlin", "01:00")
    with pytest.raises(Invalid, match="not a time zone"):
        cluster.set(schedule_zone="Mars/Olympus")


def test_new_policy_counts_days_in_the_zone_of_its_schedule(cluster: PolicyCluster):
    cluster.set(all_vms=True, schedule_zone=TOKYO)
    assert ShowBackupPolicy(policy="nightly").fetch(cluster.engine.reader).time_zone == "Asia/Tokyo"


def test_sentence_about_a_new_vm_names_the_zone(cluster: PolicyCluster):
    cluster.set(all_vms=True, schedule_zone=TOKYO)
    assert _backups(all_policies(cluster.engine.reader)).text == "backed up nightly (Asia/Tokyo)"


def test_schedule_keeps_its_zone_after_a_run_and_in_a_backup(cluster: PolicyCluster):
    cluster.create_vm("web")
    engine, (vm, node) = cluster.engine, (cluster.value(f"SELECT {name} FROM vm") for name in ("id", "node"))
    added = engine.run(AddSchedule(vm=vm, what="start", cron="0 7 * * *", schedule_zone=TOKYO))
    cluster.wait(parse_time_ms(added["next_at"]) - engine.reader.log_time_ms)
    engine.run(RunSchedule(schedule=added["schedule"], node=node))
    [row], [in_all] = ListSchedules(vm=vm).fetch(engine.reader).items, ListAllSchedules().fetch(engine.reader).items
    assert row.last_at == added["next_at"]
    assert (row.schedule_zone, in_all.schedule_zone, clock(row.next_at, "Asia/Tokyo")) == (*["Asia/Tokyo"] * 2, "07:00")
    assert [each.zone for each in exported_schedules(engine.reader, vm)] == [TOKYO]


def test_zone_goes_with_its_schedule_and_with_its_vm(cluster: PolicyCluster):
    vm, engine = cluster.create_vm("web"), cluster.engine
    add = AddSchedule(vm=vm, what="reboot", cron="0 3 * * *", schedule_zone=look_up("Europe/Istanbul"))
    first, second = (engine.run(add)["schedule"] for _ in range(2))
    engine.run(RemoveSchedule(schedule=first))
    assert cluster.column("SELECT schedule FROM schedule_zone") == [second]
    cluster.delete_vm(vm)
    assert cluster.column("SELECT schedule FROM schedule_zone") == []


def test_schedule_from_before_the_upgrade_stays_in_utc():
    with closing(Engine(level=4)) as engine:
        engine.furnish()
        cluster = PolicyCluster(engine)
        cluster.create_vm("web")
        engine.run(AddSchedule(vm=cluster.value("SELECT id FROM vm"), what="start", cron="0 7 * * *"))
        before = ListAllSchedules().fetch(engine.reader).items
        engine.raise_level(5)
        assert ListAllSchedules().fetch(engine.reader).items == before
        assert (before[0].schedule_zone, clock(before[0].next_at, "UTC")) == ("UTC", "07:00")
