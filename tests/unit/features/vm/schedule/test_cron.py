"""Cron expressions give the times of crontab(5)."""

from datetime import UTC, datetime

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from girginosvm.core.errors import Invalid
from girginosvm.core.texts.messages import Message
from girginosvm.features.vm.schedule.commands import AddSchedule, RunSchedule
from girginosvm.features.vm.schedule.cron import parse_cron, to_stored_form
from tests.support.feature_engine import START_MS, Engine
from tests.support.node_records import create_vm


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


def add(engine, cron):
    vm = engine.rows("SELECT id FROM vm")[0]["id"]
    return engine.run(AddSchedule(vm=vm, what="start", cron=cron))


@pytest.fixture
def cluster(engine):
    """A cluster with a VM, on Friday, 15 January 2027."""
    engine.furnish()
    create_vm(engine, "web")
    return engine


@pytest.mark.parametrize(
    ("cron", "expected"),
    [
        ("@midnight", "2027-01-16"),
        ("@YEARLY", "2028-01-01"),
        ("@annually", "2028-01-01"),
        ("0 0 * * Monday-wednesday", "2027-01-18"),
        ("0 0 1 june,september *", "2027-06-01"),
        ("*/60 */24 * * *", "2027-01-16"),
    ],
)
def test_forms_of_crontab_are_stored_as_older_releases_read_them(cluster, cron, expected):
    assert add(cluster, cron)["next_at"] == f"{expected}T00:00:00.000Z"
    stored = cluster.rows("SELECT cron FROM schedule")[0]["cron"]
    assert parse_cron(stored).next_after(cluster.now_ms) == ms(f"{expected}T00:00")


@pytest.mark.parametrize(
    ("cron", "reason"),
    [
        ("@reboot", "@reboot is not supported.*@midnight"),
        ("@every 5m", "@every is not supported"),
        ("CRON_TZ=Europe/Istanbul 0 3 * * *", "CRON_TZ= is not supported.*--schedule-zone"),
        ("TZ=UTC @daily", "TZ= is not supported"),
        ("0~30 3 * * *", "random times"),
        ("*/90 * * * *", "step 90"),
        ("0 */48 * * *", "step 48"),
    ],
)
def test_unsupported_form_is_named(cluster, cron, reason):
    with pytest.raises(Invalid, match=reason):
        add(cluster, cron)


def test_new_forms_do_not_change_older_log_entries():
    engine = Engine(level=2)
    engine.furnish()
    create_vm(engine, "web")
    with pytest.raises(Invalid, match="has 1 fields"):
        add(engine, "@midnight")
    assert add(engine, "*/90 * * * *")["schedule"]
    engine.close()


def test_rare_date_gets_its_next_time_after_a_run(cluster):
    added = add(cluster, "0 0 29 2 */7")  # on a Sunday, in 2032 and in 2060
    cluster.ahead_ms = ms("2032-02-29T00:00") - START_MS
    cluster.run(RunSchedule(schedule=added["schedule"], node="n1"))
    assert cluster.rows("SELECT next_ms FROM schedule") == [{"next_ms": ms("2060-02-29T00:00")}]


PARTS = ("*", "*/2", "1", "7", "12", "31", "1-5", "2,29", "1/9", "*/0", "feb", "sunday", "5-", "9" * 20, "٣", "L", "~")
EXPRESSIONS = st.lists(st.sampled_from(PARTS[:4]) | st.sampled_from(PARTS), min_size=5, max_size=5).map(" ".join)


@settings(max_examples=300)
@given(text=EXPRESSIONS | st.text("@*/,-=~ 019dailymon\n", max_size=20) | st.text(max_size=100))
def test_any_text_gives_a_matching_time_or_a_reason(text):
    now_ms = ms("2027-01-01T12:00")
    try:
        cron = parse_cron(to_stored_form(text))
        due_ms = cron.next_after(now_ms)
    except ValueError as error:
        reason = error.args[0]
    else:
        due = datetime.fromtimestamp(due_ms / 1000, UTC)
        assert due_ms > now_ms
        assert (due.minute in cron.minutes, due.hour in cron.hours, due.month in cron.months) == (True, True, True)
        return
    assert isinstance(reason, Message)  # our own, and not one of Python
