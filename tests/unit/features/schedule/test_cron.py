"""Cron expressions give the times of crontab(5)."""

from datetime import datetime

import pytest

from girginosvm.features.schedule.cron import parse_cron


def ms(text):
    return int(datetime.fromisoformat(f"{text}Z").timestamp() * 1000)


@pytest.mark.parametrize(
    ("cron", "expected"),
    [
        ("* * * * *", "2027-01-01T12:01"),  # not the present minute
        ("0 22 * * *", "2027-01-01T22:00"),
        (" */20\t9-17/4 * * * ", "2027-01-01T13:00"),
        ("0 0 * * MON-Sun", "2027-01-02T00:00"),
        ("0 0 * * 7", "2027-01-03T00:00"),
        ("0 0 15 * mon", "2027-01-04T00:00"),  # day or weekday
        ("0 0 */2 * mon", "2027-01-11T00:00"),  # both
        ("0 0 29 feb *", "2028-02-29T00:00"),
        ("@monthly", "2027-02-01T00:00"),
    ],
)
def test_next_time_after_friday_noon(cron, expected):
    assert parse_cron(cron).next_after(ms("2027-01-01T12:00")) == ms(expected)


@pytest.mark.parametrize(
    ("cron", "reason"),
    [
        ("0 0 * * * *", "6 fields"),
        ("60 * * * *", "minute 60"),
        ("*/0 * * * *", "neither"),
        ("5-1 * * * *", "ends before"),
        ("٣ * * * *", "neither"),
        ("0 0 31 4 *", "no date"),
    ],
)
def test_wrong_expression_is_refused_with_reason(cron, reason):
    with pytest.raises(ValueError, match=reason):
        parse_cron(cron).next_after(0)
