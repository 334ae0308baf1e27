"""The pure decisions of a run on the hosts: turns, waits, the choice of packages, and the time of its start."""

import itertools

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Invalid
from girginosvm.core.host.package_types import Package
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.host_run import plan
from girginosvm.features.administration.host_run.package_choice import UpgradeOptions, common_versions, select
from girginosvm.features.administration.host_run.plan import Facts, Guests, decide
from girginosvm.features.administration.host_run.records import Run, Turn
from girginosvm.features.administration.host_run.start_time import parse_start_ms
from girginosvm.features.administration.update import plan as update_plan
from girginosvm.features.administration.update.service import store_why
from girginosvm.features.replication.downtime.quorum import Obstacle, quorum_obstacle
from girginosvm.features.shared.timestamps import parse_time_ms

RUN = Run(id="run", kind="upgrade", state="running")
NOW_MS = parse_time_ms("2027-05-18T12:00")


def facts(members="abc", *, voters="abc", absent="", leader="a", drained="", guests=None, now_ms=0, **cluster):
    """Each letter is a member."""
    nodes = [update_plan.NodeFacts(id=n, name=n, is_voter=n in voters, is_reachable=n not in absent) for n in members]
    return Facts(
        cluster=update_plan.Facts(nodes=tuple(nodes), leader=leader, now_ms=now_ms, **cluster),
        guests_of=lambda turn: Guests(**(guests or {}).get(turn.node, {})),
        obstacles_of=lambda node: list(filter(None, [quorum_obstacle(nodes[members.index(node)], nodes)])),
        drained=frozenset(drained),
    )


def turns(**steps):
    return [Turn(node=name, name=name, step=step, drains=True, restarts=True) for name, step in steps.items()]


def test_leader_is_last_and_a_host_that_has_failed_is_first():
    waiting = turns(a="waiting", b="waiting", c="waiting")
    assert [turn.node for turn in plan.in_order(waiting, facts())] == ["b", "c", "a"]
    assert decide(RUN, [replace(waiting[0], turn_index=7), *waiting[1:]], facts()).node == "a"


def test_no_host_restarts_as_the_leader_or_without_a_quorum_of_the_others():
    allowed = 0
    for count, absent_count, leader, drained in itertools.product(range(1, 6), range(4), "ab", ("", "a")):
        voters, absent = "abcde"[:count], "cde"[:absent_count]
        seen = facts("abcde"[: max(2, count)], voters=voters, absent=absent, leader=leader, drained=drained)
        if decide(RUN, turns(a="handover"), seen).action == "advance":
            allowed += 1
            assert leader != "a"
            assert 2 * len(set(voters) - {"a", *absent}) > count
    assert allowed


@pytest.mark.parametrize(
    ("seen", "action"),
    [
        (facts("a"), "advance"),
        (facts("ab", leader="b"), "give-vote"),
        (facts("ab", leader="b", drained="a"), "wait"),
        (facts("ab", leader="b", drained="a", voters="b"), "advance"),
        (facts("ab", drained="b", voters="a"), "wait"),
        (facts(), "hand-over"),
        (facts(leader="b"), "advance"),
        (facts("abcd", leader="b"), "give-vote"),
        (facts("abcd", leader="b", absent="d"), "advance"),
        (facts(leader="b", failing_over_vm="db"), "wait"),
        (replace(facts(leader="b"), is_updating=True), "wait"),
    ],
)
def test_vote_and_leader_role_are_handed_over_where_that_helps(seen, action):
    assert decide(RUN, turns(a="handover"), seen).action == action


@pytest.mark.parametrize(
    ("step", "kind"),
    [
        *itertools.product(("drain", "handover"), ("moving", "leaving", "unmovable")),
        *(("waiting", "unmovable"), ("copies", "behind"), ("return", "returning"), ("return", "moving")),
    ],
)
def test_step_waits_for_a_vm_and_only_an_unmovable_one_may_be_left(step, kind):
    seen = facts(guests={"b": {kind: ("web",)}})
    decision = decide(RUN, turns(b=step), seen)
    assert (decision.action, "web" in decision.why.text) == ("wait", True)
    assert (decide(replace(RUN, leaves_vms=True), turns(b=step), seen).action == "advance") == (kind == "unmovable")
    late = facts(guests={"b": {kind: ("web",)}}, now_ms=plan.WAIT_LIMIT_MS)
    assert decide(RUN, turns(b=step), late).action == "wait", "the limit counts from the beginning of this wait"
    waited = replace(RUN, why=store_why(decision.why))
    code = {"moving": "", "unmovable": "vms-unmovable"}.get(kind, "host-run-stalled")
    assert decide(waited, turns(b=step), late).code == code


@pytest.mark.parametrize(
    ("step", "guests", "code"),
    [
        *((step, {"unmovable": ("web",)}, "vms-unmovable") for step in ("waiting", "drain", "handover", "restart")),
        ("drain", {"leaving": ("web",), "broken": ("web",)}, "vms-unmovable"),
        ("copies", {"behind": ("web",), "broken": ("web",)}, "host-incomplete"),
        ("drain", {"leaving": ("web",)}, ""),
        ("copies", {"behind": ("web",)}, ""),
    ],
)
def test_wait_for_what_only_a_user_can_correct_ends_soon(step, guests, code):
    waited = replace(RUN, why=store_why(decide(RUN, turns(b=step), facts(guests={"b": guests})).why))
    early, late = (facts(guests={"b": guests}, now_ms=plan.REFUSAL_LIMIT_MS + ms) for ms in (-1, 0))
    assert decide(waited, turns(b=step), early).action == "wait"
    decision = decide(waited, turns(b=step), late)
    assert (decision.action, decision.code) == ("stop" if code else "wait", code)


@pytest.mark.parametrize(("now_ms", "action"), [(0, "wait"), (plan.RETURN_PATIENCE_MS, "advance")])
def test_refused_return_is_awaited_only_while_reports_may_be_from_before_the_boot(now_ms, action):
    assert decide(RUN, turns(b="return"), facts(guests={"b": {"refused": ("web",)}}, now_ms=now_ms)).action == action


@pytest.mark.parametrize(("restarts", "action"), [(True, "hand-over"), (False, "wait")])
def test_leader_gives_its_role_away_while_dnf_works_only_if_it_will_restart(restarts, action):
    assert decide(RUN, [replace(turns(a="download")[0], restarts=restarts)], facts()).action == action


def test_leader_gives_its_role_away_while_its_vms_move_once_the_run_shows_that_wait():
    seen = facts(guests={"a": {"moving": ("web",)}})
    first = decide(RUN, turns(a="drain"), seen)
    second = decide(replace(RUN, why=store_why(first.why)), turns(a="drain"), seen)
    assert (first.action, second.action) == ("wait", "hand-over")


def test_unmovable_vm_of_the_last_host_stops_the_run_before_the_first_turn():
    seen = facts(guests={"a": {"unmovable": ("web",)}})
    assert decide(replace(RUN, state="checking"), turns(a="waiting", b="waiting"), seen).code == "vms-unmovable"


def test_next_host_waits_for_protection_and_for_a_pause_but_the_present_one_does_not():
    for run, seen in ((RUN, facts(unprotected_vm="db")), (replace(RUN, state="paused"), facts())):
        assert decide(run, turns(b="done", c="waiting"), seen).action == "wait"
        assert decide(run, turns(b="return", c="waiting"), seen).action == "advance"


@pytest.mark.parametrize(("late_ms", "action"), [(-1, "wait"), (0, "begin"), (plan.START_LIMIT_MS + 1, "stop")])
def test_scheduled_run_begins_only_near_its_time(late_ms, action):
    run = replace(RUN, state="scheduled", starts_at_ms=NOW_MS)
    assert decide(run, turns(a="check"), facts(now_ms=NOW_MS + late_ms)).action == action


def test_security_update_of_the_kernel_brings_its_modules():
    waiting = [Package("kernel-core", "2-1", is_security=True), Package("kmod-drbd9x", "2-1"), Package("vim", "2-1")]
    assert select(waiting, UpgradeOptions(security=True)) == waiting[:2]
    assert select(waiting[1:], UpgradeOptions(security=True)) == select(waiting, UpgradeOptions(reboot_only=True)) == []


def test_host_takes_the_oldest_version_that_any_host_is_offered():
    others = [Package("vim", "9.9-1"), Package("git", "2-1")]
    assert common_versions([Package("vim", "9.10-1")], others) == others[:1]


@pytest.mark.parametrize(
    ("text", "hours"), [("13:00", 1), ("2:00", 14), ("02:00+03:00", 11), ("2027-05-19 12:00 utc", 24)]
)
def test_time_of_day_is_the_next_one(text, hours):
    assert parse_start_ms(text, NOW_MS) == NOW_MS + hours * 3_600_000


@pytest.mark.parametrize("text", ["soon", " ", "25:00", "2027-05-18T11:00", "2028-01-01", "0001-01-01T00:00+09:00"])
def test_past_distant_or_malformed_time_is_refused(text):
    with pytest.raises(Invalid):
        parse_start_ms(text, NOW_MS)


@pytest.mark.parametrize(
    ("obstacle", "broken", "code"),
    [
        ("ceph-degraded", ("web",), ""),
        ("ceph-quorum", (), "host-run-stalled"),
        ("pool-key-missing", (), "pool-key-missing"),
        ("replica-needed", (), ""),
        ("replica-needed", ("web",), "vms-unmovable"),
    ],
)
def test_host_that_may_not_go_down_is_not_drained_and_only_a_lasting_reason_stops_the_run_soon(obstacle, broken, code):
    why = phrase("it is needed")
    seen = facts(guests={"b": {"broken": broken}}, now_ms=plan.REFUSAL_LIMIT_MS)
    seen = replace(seen, obstacles_of=lambda node: [Obstacle(obstacle, why)])
    decision = decide(replace(RUN, why=store_why(why)), turns(b="waiting"), seen)
    assert (decision.action, decision.code) == ("stop" if code else "wait", code)
