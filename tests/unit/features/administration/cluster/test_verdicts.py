"""What the reported digests mean: for the alert, for `doctor`, and for the choice of the node to copy from."""

from __future__ import annotations

import contextlib
from pathlib import Path

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Forbidden, Problem, WrongNode
from girginosvm.features.administration.cluster.comparison_commands import ReportDigests, StartComparison
from girginosvm.features.administration.cluster.comparison_handlers import choose_source, replace_database
from girginosvm.features.administration.cluster.comparison_requests import ReplaceDatabase
from girginosvm.features.administration.cluster.verdicts import REPORT_WAIT_MS, is_due, load_verdicts
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.monitoring.diagnostics.comparison_checks import check_comparison
from girginosvm.features.monitoring.diagnostics.facts import Situation
from tests.support.alert_watch import HOUR_S, AlertWatch
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND, THIRD, add_member
from tests.support.replica_records import create_members

FOURTH = "4" * 8 + FIRST[8:]
HOUR_MS = 1000 * HOUR_S


@pytest.fixture
def members(engine: Engine) -> list[str]:
    create_members(engine)
    add_member(engine, FOURTH, "fourth")
    return [FIRST, SECOND, THIRD, FOURTH]


def compare(engine: Engine, contents: str, *, wait_ms: int = REPORT_WAIT_MS) -> None:
    """Run a comparison. Each member reports its letter as the digest of the table ``vm``, or nothing for a dash."""
    index = engine.run(StartComparison())["index"]
    for member, content in zip(engine.reader.column("SELECT id FROM member ORDER BY id"), contents, strict=True):
        if content != "-":
            engine.run(ReportDigests(member=member, index=index, tables={"vm": content, "node": "1"}), node=member)
    engine.ahead_ms += wait_ms
    engine.now_ms += wait_ms


def doctor(engine: Engine) -> str:
    """Return the code of the check on each member."""
    members = engine.reader.column("SELECT id FROM member ORDER BY id")
    nodes = [Situation(engine.reader, member, engine.now_ms) for member in members]
    return " ".join(check.code.removeprefix("comparison.") for each in nodes for check in check_comparison(each))


@pytest.mark.parametrize(
    ("comparisons", "expected"),
    [
        ((), "none none none none"),
        (("aaaa",), "equal equal equal equal"),
        (("baaa",), "odd others others others"),
        (("aabb",), "undecided undecided undecided undecided"),
        (("aabc",), "undecided undecided undecided undecided"),
        (("ab--",), "undecided undecided missed missed"),
        (("aaa-",), "equal equal equal missed"),
        (("a---",), "missed missed missed missed"),
        (("baaa", "-ccc", "-ddd", "-eee"), "odd others others others"),
        (("baaa", "c---", "d---", "e---"), "odd others others others"),
        (("baaa", "cccc"), "equal equal equal equal"),
    ],
)
def test_doctor_says_only_what_a_comparison_has_shown(
    engine: Engine, members: list[str], comparisons: tuple[str, ...], expected: str
) -> None:
    for contents in comparisons:
        compare(engine, contents)
    assert doctor(engine) == expected


def test_first_reports_alone_give_no_verdict(engine: Engine, members: list[str]) -> None:
    compare(engine, "baaa", wait_ms=0)
    compare(engine, "dc--", wait_ms=0)
    assert doctor(engine) == "odd others others others"


def test_old_comparison_is_a_warning_and_the_next_one_is_due(engine: Engine, members: list[str]) -> None:
    assert is_due(engine.reader, engine.now_ms)
    compare(engine, "aaaa")
    assert [is_due(engine.reader, engine.now_ms + ms) for ms in (0, HOUR_MS)] == [False, True]
    engine.now_ms += 3 * HOUR_MS
    assert doctor(engine) == "old old old old"


def test_nothing_is_due_on_a_single_node_or_below_level_4(engine: Engine) -> None:
    assert (is_due(engine.reader, HOUR_MS), check_comparison(Situation(engine.reader, FIRST, 0))) == (False, [])
    with contextlib.closing(Engine(level=3)) as old:
        create_members(old)
        assert (is_due(old.reader, old.now_ms), doctor(old)) == (False, "none none none")


def test_reports_do_not_pile_up_and_leave_with_their_member(engine: Engine, members: list[str]) -> None:
    for letter in "abcde":
        compare(engine, f"{letter * 2}x{letter}")
    assert len(engine.rows("SELECT * FROM comparison_report")) == 8
    assert len(engine.rows("SELECT * FROM comparison_content")) == 3  # d, e and x
    engine.run(RemoveMember(member=THIRD, lost=True))
    assert doctor(engine) == "equal equal equal"


def test_node_reports_only_for_itself(engine: Engine, members: list[str]) -> None:
    index = engine.run(StartComparison())["index"]
    with pytest.raises(WrongNode):
        engine.run(ReportDigests(member=FIRST, index=index, tables={}), node=SECOND)


async def test_alert_lasts_until_a_comparison_shows_equal_copies(
    engine: Engine, members: list[str], tmp_path: Path
) -> None:
    watch = AlertWatch(engine, tmp_path)
    for contents, expected in (("baaa", "first"), ("-ccc", "first"), ("ddee", "database"), ("ffff", "")):
        compare(engine, contents)
        await watch.wait(HOUR_S, step_s=600)
        alerts = [alert for alert in watch.alerts() if alert.rule == "database-differs"]
        found = [(alert.object_name, alert.severity, alert.text.endswith("; tables: vm")) for alert in alerts]
        assert found == [(expected, "critical", True)] * bool(expected)


@pytest.mark.parametrize(
    ("contents", "wanted", "connected", "expected"),
    [
        ("baaa", None, [THIRD, SECOND], THIRD),
        ("baaa", SECOND, [THIRD, SECOND], SECOND),
        ("baaa", SECOND, [THIRD], "database-not-replaced"),
        ("baaa", FIRST, [THIRD], "database-source-unknown"),
        ("aaab", None, [THIRD], "database-source-unknown"),
        ("aabb", None, [THIRD], "database-source-unknown"),
        ("-aaa", None, [THIRD], "database-source-unknown"),
        ("aabb", THIRD, [SECOND, THIRD], THIRD),
    ],
)
def test_source_is_in_the_majority_or_named(
    engine: Engine, members: list[str], contents: str, wanted: str | None, connected: list[str], expected: str
) -> None:
    compare(engine, contents)
    try:
        found = choose_source(FIRST, wanted, load_verdicts(engine.reader, engine.now_ms), connected)
    except Problem as problem:
        found = problem.code
    assert found == expected


def test_leader_that_differs_too_is_no_source(engine: Engine, members: list[str]) -> None:
    compare(engine, "abaa")
    compare(engine, "d-cc")
    assert choose_source(FIRST, None, load_verdicts(engine.reader, engine.now_ms), [SECOND, THIRD]) == THIRD


async def test_administrator_with_a_token_may_not_replace_a_database(engine: Engine, tmp_path: Path) -> None:
    actor = Actor(kind="token", id="t", name="t", role=Role.ADMIN)
    with pytest.raises(Forbidden, match="only be replaced by root"):
        await replace_database(AlertWatch(engine, tmp_path).context, ReplaceDatabase(source=SECOND), actor)
