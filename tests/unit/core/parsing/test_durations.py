"""Durations as people type them: months are never taken for minutes."""

from __future__ import annotations

from pathlib import Path

import pytest

from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.diagnostics.logs.since import parse_since
from girginosvm.core.errors import Invalid
from girginosvm.core.parsing.durations import Duration, UnclearDuration, read_duration
from girginosvm.daemon.api.duration_fields import with_duration_warnings, with_stored_durations
from girginosvm.features.backup.policy.commands import SetBackupPolicy
from girginosvm.http.backend import Result

DAY_S = 86_400


@pytest.mark.parametrize("scale", ["seconds", "hours", "days"])
@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("2w", 14 * DAY_S),
        ("1y", 365 * DAY_S),
        ("3 months", 90 * DAY_S),
        ("1H30M", 5400),
        ("1d2h3m", DAY_S + 7380),
        ("5 MİN", 300),
        ("1,5 hours", 5400),
        ("0", 0),
    ],
)
def test_clear_duration_is_read_without_a_warning(text, seconds, scale):
    assert read_duration(text, scale) == Duration(seconds)


@pytest.mark.parametrize("scale", ["seconds", "hours", "days"])
@pytest.mark.parametrize("text", ["1m14d", "1M14d", "1y6m", "2y5m7d3h", "1m2w"])
def test_months_as_restic_writes_them_are_refused_in_every_option(text, scale):
    with pytest.raises(UnclearDuration, match="months or minutes"):
        read_duration(text, scale)


@pytest.mark.parametrize("text", ["1M", "6 M"])
def test_capital_m_is_refused_where_months_are_usual(text):
    assert read_duration(text, "seconds").warning is None
    with pytest.raises(UnclearDuration, match="months"):
        read_duration(text, "days")


@pytest.mark.parametrize("text", ["1m12h", "12h1d"])
def test_wrong_order_is_taken_only_for_timeouts(text):
    assert read_duration(text, "seconds").warning is None
    for scale in ("hours", "days"):
        with pytest.raises(UnclearDuration, match="months"):
            read_duration(text, scale)


@pytest.mark.parametrize(
    ("text", "scale", "seconds", "warning"),
    [
        ("3m", "days", 180, "not months"),
        ("14d1m", "days", 14 * DAY_S + 60, "not months"),
        ("90M", "hours", 5400, "not months"),
        ("90", "days", 90, "means 90 seconds"),
        ("120", "hours", 120, "means 120 seconds"),
    ],
)
def test_doubtful_duration_keeps_its_meaning_and_gets_a_warning(text, scale, seconds, warning):
    duration = read_duration(text, scale)
    assert duration.seconds == seconds
    assert warning in duration.warning.text
    assert read_duration(text, "seconds") == Duration(seconds)


def test_request_enters_the_log_in_the_form_that_every_release_reads():
    typed = SetBackupPolicy(name="p", keep_within="2w", keep_deleted="1y", window="90m", restore_test="off")
    stored = SetBackupPolicy(name="p", keep_within="14d", keep_deleted="365d", window="90m", restore_test="off")
    assert with_stored_durations(typed) == stored
    with pytest.raises(Invalid, match="months"):
        with_stored_durations(SetBackupPolicy(name="p", keep_within="1m14d"))


def test_answer_has_the_warnings():
    result = Result(value={"name": "p"})
    assert with_duration_warnings(SetBackupPolicy(name="p", restore_test="90d"), result) is result
    [warning] = with_duration_warnings(SetBackupPolicy(name="p", restore_test="3m"), result).value["duration_warnings"]
    assert "3m means minutes" in warning


def test_since_does_not_take_the_month_of_journalctl_for_a_minute():
    with pytest.raises(ValueError, match="months or minutes"):
        parse_since("1M ago", 1e9)


def test_every_option_with_a_duration_goes_through_the_reader():
    lines = (Path(__file__).parents[3] / "architecture/option_names.txt").read_text().splitlines()
    flags = {line.split()[0] for line in lines if " | duration | " in line}
    fields = [(one["name"], field) for one in COMMANDS for field in one["fields"] if field["flag"] in flags]
    assert len(fields) > 15
    assert [(name, field["flag"]) for name, field in fields if not {"duration", "unit"} & field.keys()] == []
