"""A backup counts for the day on which its window opened, and an upgrade deletes nothing that stayed before."""

from __future__ import annotations

import random
from contextlib import closing
from functools import partial

import pytest

from girginosvm.features.backup.policy.queries import ShowBackupPolicy
from girginosvm.features.backup.policy.retention import Retention, by_own_time, expired
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.schedule.cron import parse_cron
from tests.support.feature_engine import Engine
from tests.support.policy_cluster import DAY_MS, HOUR_MS, PolicyCluster
from tests.unit.features.backup.policy.test_retention import at, history

NIGHTLY = {"all_vms": True, "center": True, "cron": "0 22 * * *", "window": "6h"}
EARLY, LATE = 1, 3  # hours after the window has opened


def back_up_nights(cluster: PolicyCluster, *delays_h: int) -> list[int]:
    """Return the hour since 1970 in which each backup was made."""
    hours = []
    for delay_h in delays_h:
        cluster.wait_for_window()
        cluster.wait(delay_h * HOUR_MS)
        hours.append(cluster.now_ms // HOUR_MS)
        cluster.work()
    return hours


def kept_hours(cluster: PolicyCluster) -> list[int]:
    of_vm, of_center = (
        cluster.column(f"SELECT taken_at_ms / {HOUR_MS} FROM {table} ORDER BY 1")
        for table in ("vm_backup", "center_backup")
    )
    assert of_vm == of_center
    return of_vm


def test_two_nights_whose_backups_fall_on_one_day_both_stay(cluster: PolicyCluster):
    cluster.create_vm("web")
    cluster.set(**NIGHTLY, keep_daily=3)
    hours = back_up_nights(cluster, EARLY, LATE, EARLY, LATE)
    assert kept_hours(cluster) == hours[1:]


def test_upgraded_policy_keeps_what_either_rule_keeps_until_the_user_ends_that():
    with closing(Engine(level=3)) as engine:
        engine.furnish()
        cluster = PolicyCluster(engine)
        cluster.create_vm("web")
        cluster.set(**NIGHTLY, keep_daily=2)
        hours = back_up_nights(cluster, EARLY, LATE, EARLY)
        assert kept_hours(cluster) == [hours[0], hours[2]]

        engine.raise_level(4)
        cluster.set(keep_daily=2)
        assert ShowBackupPolicy(policy="nightly").fetch(engine.reader).keep_utc_days
        hours += back_up_nights(cluster, LATE, EARLY)
        assert kept_hours(cluster) == hours[2:]

        cluster.set(keep_utc_days=False)
        hours += back_up_nights(cluster, LATE, EARLY)
        assert kept_hours(cluster) == hours[-2:]


@pytest.mark.parametrize(
    ("cron", "window_h", "time", "day"),
    [
        ("0 22 * * *", 6, "2026-03-01T03:59", "2026-02-28"),
        ("0 22 * * *", 6, "2026-03-01T04:00", "2026-03-01"),  # `policy run`, outside the schedule
        ("0 22 * * *", 6, "2026-03-01T22:00", "2026-03-01"),
        ("0 1 * * *", 6, "2026-03-01T00:30", "2026-03-01"),
        ("0 1 * * *", 168, "2026-03-01T00:30", "2026-02-28"),
        ("0 1 * * *", 168, "2026-03-01T01:00", "2026-03-01"),
        ("0 2,22 * * *", 6, "2026-03-01T01:00", "2026-02-28"),
        ("0 2,22 * * *", 6, "2026-03-01T02:00", "2026-03-01"),
        ("0 20 * * fri", 60, "2026-03-02T07:00", "2026-02-27"),
    ],
)
def test_backup_counts_for_the_day_of_the_last_window_that_can_have_made_it(cron, window_h, time, day):
    assert rfc3339(parse_cron(cron).opening_of_window(at(time).taken_at_ms, window_h * HOUR_MS))[:10] == day


@pytest.mark.parametrize(
    ("cron", "retention", "times"),
    [
        ("0 22 * * sun", Retention(weekly=2), ("2026-03-02T01", "2026-03-08T23")),
        ("0 22 * * *", Retention(monthly=2), ("2026-03-01T01", "2026-03-31T23")),
    ],
)
def test_weeks_and_months_are_those_of_the_windows(cron, retention, times):
    backups, by_window = list(map(at, times)), partial(parse_cron(cron).opening_of_window, window_ms=6 * HOUR_MS)
    assert expired(backups, retention, times[1]) == [times[0]]
    assert expired(backups, retention, times[1], [by_window]) == []


def test_both_rules_together_never_delete_what_the_old_one_would_still_have():
    for seed in range(40):
        backups, retention = history(rng := random.Random(seed))
        by_window = partial(parse_cron(f"0 {rng.randrange(24)} * * *").opening_of_window, window_ms=DAY_MS)
        old, both = [], []
        for new in backups:
            for present, datings in ((old, [by_own_time]), (both, [by_window, by_own_time])):
                deleted = expired([*present, new], retention, new.id, datings)
                present[:] = [backup for backup in (*present, new) if backup.id not in deleted]
            assert set(old) <= set(both), seed
