"""Which backups a policy deletes: examples, and properties of random histories."""

from __future__ import annotations

import random
from datetime import UTC, datetime, timedelta

import pytest

from girginosvm.features.backup.policy.retention import Candidate, Retention, expired

DAY_MS = 86_400_000
SEEDS = range(300)


def at(text: str, **flags: bool) -> Candidate:
    return Candidate(text, round(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp() * 1000), **flags)


def kept(backups: list[Candidate], retention: Retention) -> list[str]:
    deleted = expired(backups, retention, backups[-1].id)
    return [backup.id for backup in backups if backup.id not in deleted]


def test_days_weeks_and_months_are_those_of_the_calendar():
    backups = [at((datetime(2026, 10, 1, tzinfo=UTC) + timedelta(days)).date().isoformat()) for days in range(97)]
    assert kept(backups, Retention(daily=2, weekly=3, monthly=4)) == [
        *("2026-10-31", "2026-11-30"),
        *("2026-12-27", "2026-12-31", "2027-01-03"),  # Sunday, the end of the month, Sunday
        *("2027-01-04", "2027-01-05"),
    ]


def test_days_without_a_backup_do_not_count():
    backups = [at("2026-01-01"), at("2026-01-02T01"), at("2026-01-02T23"), at("2026-06-01")]
    assert kept(backups, Retention(daily=2)) == ["2026-01-02T23", "2026-06-01"]


def test_a_damaged_backup_takes_the_place_of_no_good_one_and_expires_too():
    backups = [at("2026-01-01", is_damaged=True), at("2026-01-02"), at("2026-01-03", is_damaged=True), at("2026-01-04")]
    assert kept(backups, Retention(last=2)) == ["2026-01-02", "2026-01-03", "2026-01-04"]


def test_backups_from_the_future_displace_none():
    backups = [at("2030-01-01"), at("2030-01-02"), at("2026-01-01"), at("2026-01-02")]
    assert expired(backups, Retention(daily=2), "2026-01-02") == []


def history(rng: random.Random) -> tuple[list[Candidate], Retention]:
    times = [1_800_000_000_000]
    for _ in range(rng.randrange(80)):
        times.append(times[-1] + rng.randrange(1, rng.choice((DAY_MS // 4, 2 * DAY_MS, 30 * DAY_MS))))
    backups = [Candidate(f"b{n}", at_ms, rng.random() < 0.15, rng.random() < 0.1) for n, at_ms in enumerate(times)]
    return backups, Retention(*(rng.choice((0, 0, 1, 2, 7)) for _ in range(4)))


def test_only_unprotected_backups_before_a_good_one_are_deleted_in_any_order():
    deletions = 0
    for seed in SEEDS:
        backups, retention = history(rng := random.Random(seed))
        new = rng.choice(backups)
        deleted = expired(backups, retention, new.id)
        deletions += len(deleted)
        allowed = [b.id for b in backups if b.taken_at_ms < new.taken_at_ms and not (b.is_protected or new.is_damaged)]
        assert deleted == [backup for backup in allowed if backup in deleted], seed
        assert expired(rng.sample(backups, len(backups)), retention, new.id) == deleted, seed
        assert expired([b for b in backups if b.id not in deleted], retention, new.id) == [], seed
        assert expired(backups, retention, "unknown") == [], seed
    assert deletions > 1000


@pytest.mark.parametrize(
    ("rule", "period"), [("daily", "%F"), ("weekly", "%G-%V"), ("monthly", "%Y-%m"), ("last", "%s%f")]
)
def test_deleting_after_each_backup_leaves_the_newest_good_one_of_each_period(rule: str, period: str):
    for seed in SEEDS[:60]:
        backups, retention = history(random.Random(seed))
        present: list[Candidate] = []
        for new in backups:
            deleted = expired([*present, new], retention, new.id)
            present = [backup for backup in (*present, new) if backup.id not in deleted]
        newest = {
            datetime.fromtimestamp(backup.taken_at_ms / 1000, UTC).strftime(period): backup
            for backup in backups
            if not backup.is_damaged
        }
        assert set(list(newest.values())[::-1][: getattr(retention, rule)]) <= set(present), seed
        if not backups[-1].is_damaged:
            limit = 1 + retention.last + retention.daily + retention.weekly + retention.monthly
            assert sum(not (backup.is_protected or backup.is_damaged) for backup in present) <= limit, seed
