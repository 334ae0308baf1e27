"""Retention by hours and years, in a time zone whose rule is in the log, and the backups of the last 24 hours."""

from __future__ import annotations

import random
from contextlib import closing
from datetime import datetime
from zoneinfo import ZoneInfo, available_timezones

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Invalid
from girginosvm.features.backup.policy.commands import RunBackupPolicy
from girginosvm.features.backup.policy.queries import ShowBackupPolicy
from girginosvm.features.backup.policy.retention import Retention, expired
from girginosvm.features.shared import zone_data
from girginosvm.features.shared.time_zone import parse_zone
from girginosvm.features.shared.zone_data import look_up
from tests.support.feature_engine import Engine
from tests.support.policy_cluster import DAY_MS, HOUR_MS, PolicyCluster
from tests.unit.features.backup.policy.test_retention import at, history

ZONES = ("Europe/Berlin", "Asia/Kathmandu", "America/Santiago", "Australia/Lord_Howe", "Pacific/Kiritimati")


def real_offset_ms(name: str, at_ms: int) -> float:
    return 1000 * datetime.fromtimestamp(at_ms / 1000, ZoneInfo(name)).utcoffset().total_seconds()


def shown(cluster: PolicyCluster):
    return ShowBackupPolicy(policy="nightly").fetch(cluster.engine.reader)


def count_backups(cluster: PolicyCluster) -> int:
    return cluster.value("SELECT count(*) FROM vm_backup")


def run_again(cluster: PolicyCluster, after_ms: int) -> None:
    cluster.wait(after_ms)
    cluster.engine.run(RunBackupPolicy(policy="nightly"))
    cluster.work()


def test_each_rule_gives_the_offsets_of_the_time_zone_database_around_each_change():
    """The year is beyond the single changes that the database lists, as those of Morocco."""
    by_rule = {look_up(name).partition(" ")[2]: name for name in sorted(available_timezones() - {"localtime"})}
    assert len(by_rule) > 50
    for name in by_rule.values():
        zone = parse_zone(look_up(name))
        changes = [change.at_ms(year) for change in zone.changes for year in range(2092, 2099)]
        for at_ms in (at("2092-01-01").taken_at_ms, *changes, *(change - 1000 for change in changes)):
            assert zone.offset_ms(at_ms) == real_offset_ms(name, at_ms), (name, at_ms)


@pytest.mark.parametrize(
    ("rule", "time", "hours"),
    [
        ("AAA-3BBB,J60/0,J300", "2028-02-29T20:59", 3),
        ("AAA-3BBB,J60/0,J300", "2028-02-29T21:00", 4),
        ("AAA-3BBB,59/0,300", "2028-02-28T21:00", 4),
        ("EST5EDT,0/0,J365/25", "2028-01-01T05:00", -4),
    ],
)
def test_days_can_be_given_by_their_number(rule: str, time: str, hours: int):
    assert parse_zone(f"Some/Zone {rule}").offset_ms(at(time).taken_at_ms) == hours * HOUR_MS


@pytest.mark.parametrize("text", ["Mars/Base", "Europe", "../../etc/passwd", "localtime", "zone.tab", "X UTC0", " "])
def test_text_that_is_no_zone_is_refused(cluster: PolicyCluster, text: str):
    with pytest.raises(Invalid, match="is not a time zone"):
        cluster.set(all_vms=True, time_zone=look_up(text))


@pytest.mark.parametrize(("zone", "count"), [("utc", 1), ("europe/istanbul", 2)])
def test_day_ends_in_the_zone_also_on_a_node_without_time_zone_data(cluster, monkeypatch, tmp_path, zone, count):
    cluster.create_vm("web")
    found = look_up(zone)
    monkeypatch.setattr(zone_data, "ZONE_DATA", tmp_path)
    cluster.set(all_vms=True, cron="0 20,22 * * *", window="1h", keep_daily=5, keep_within="off", time_zone=found)
    cluster.set(center=True)
    assert cluster.value("SELECT next_ms FROM backup_policy") % DAY_MS == 20 * HOUR_MS
    cluster.run_window()
    cluster.run_window()
    assert (count_backups(cluster), shown(cluster).time_zone) == (count, zone.title().replace("Utc", "UTC"))


def test_hour_that_is_repeated_in_autumn_counts_twice():
    backups = [at(f"2026-10-25T{time}") for time in ("00:10", "00:50", "01:10", "01:50")]
    deleted = expired(backups, Retention(hourly=2), backups[-1].id, offset_ms=HOUR_MS)
    assert deleted == ["2026-10-25T00:10", "2026-10-25T01:10"]


@pytest.mark.parametrize(("rule", "period"), [("hourly", "%F %H %z"), ("daily", "%F"), ("yearly", "%Y")])
def test_no_rule_in_any_zone_deletes_the_newest_good_backup_or_that_of_a_period(rule: str, period: str):
    for seed in range(15):
        backups, retention = history(rng := random.Random(seed))
        name = rng.choice(ZONES[:3] if rule == "hourly" else ZONES)
        zone, within_ms, scale = parse_zone(look_up(name)), rng.choice((0, DAY_MS)), {"hourly": 0.02}.get(rule, 3)
        retention = replace(retention, **{rule: 3}, within_ms=within_ms)
        first_ms = backups[0].taken_at_ms
        backups = [b._replace(taken_at_ms=first_ms + int(scale * (b.taken_at_ms - first_ms))) for b in backups]
        present = []
        for number, new in enumerate(backups, 1):
            offset_ms = zone.offset_ms(new.taken_at_ms)
            deleted = expired([*present, new], retention, new.id, [zone.local_ms], offset_ms=offset_ms)
            present = [backup for backup in (*present, new) if backup.id not in deleted]
            good = [backup for backup in backups[:number] if not backup.is_damaged]
            recent = [backup for backup in good if new.taken_at_ms - backup.taken_at_ms < within_ms]
            newest = {datetime.fromtimestamp(b.taken_at_ms / 1000, ZoneInfo(name)).strftime(period): b for b in good}
            assert {*good[-1:], *recent, *list(newest.values())[-3:]} <= set(present), seed


def test_backup_at_noon_leaves_that_of_the_night_until_that_is_a_day_old(cluster: PolicyCluster):
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    cluster.run_window()
    night = cluster.value("SELECT id FROM vm_backup")
    run_again(cluster, 11 * HOUR_MS)
    assert (count_backups(cluster), shown(cluster).keep_within) == (2, "1d")
    cluster.wait_for_window()
    cluster.wait(HOUR_MS)
    cluster.work()
    assert night not in cluster.column("SELECT id FROM vm_backup")


def test_policy_of_an_upgraded_cluster_stays_as_it_is_until_it_is_changed():
    with closing(Engine(level=3)) as engine:
        engine.furnish()
        cluster = PolicyCluster(engine)
        cluster.create_vm("web")
        cluster.set(all_vms=True)
        engine.raise_level(4)
        cluster.set(keep_yearly=2, keep_hourly=0)
        cluster.run_window()
        run_again(cluster, HOUR_MS)
        policy = shown(cluster)
        assert (count_backups(cluster), policy.keep_within, policy.time_zone, policy.keep_daily) == (1, "off", "UTC", 7)
        cluster.set(keep_within="24h")
        run_again(cluster, HOUR_MS)
        assert count_backups(cluster) == 2


def test_hours_or_years_alone_are_a_retention_but_a_time_alone_is_none(cluster: PolicyCluster):
    cluster.set(all_vms=True, keep_hourly=6)
    assert (shown(cluster).keep_hourly, shown(cluster).keep_daily) == (6, 0)
    for options in ({"keep_hourly": 0}, {"keep_within": "6m"}):
        with pytest.raises(Invalid):
            cluster.set(**options)
