"""The entries of an update on a real database, and the facts that its plan reads there."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from girginosvm.core.action import Command
from girginosvm.core.errors import Invalid, Problem
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.core.node_control import RaftView
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.administration.update import commands
from girginosvm.features.administration.update.facts import load_facts
from girginosvm.features.administration.update.handlers import reopen_update
from girginosvm.features.administration.update.mirror import normalize_url
from girginosvm.features.administration.update.plan import Facts
from girginosvm.features.administration.update.queries import ShowUpdate
from girginosvm.features.administration.update.service import find_stoppage
from girginosvm.features.cluster.membership.votes import ReportVoters
from girginosvm.features.cluster.node.commands import ReportReachability, ReportRelease
from girginosvm.features.registry import REGISTRY
from girginosvm.features.replication.protection.commands import ReportUnprotected
from girginosvm.features.shared.update_turns import holds_level
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.state.reader import Viewpoint
from tests.support import next_release
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import create_members, protect, report_copy, run_vm
from tests.support.update_records import OLD, START, advance, pass_checks, report, row_of, take_turns, update_of

VOTERS = (FIRST, SECOND, THIRD)


@pytest.fixture
def engine() -> Iterator[Engine]:
    """Its release supports one level more than the cluster has."""
    with contextlib.closing(Engine(next_release.REGISTRY, level=REGISTRY.level)) as engine:
        create_members(engine)
        engine.run(ReportVoters(voters=VOTERS))
        yield engine


def refusal(engine: Engine, command: Command) -> Problem:
    with pytest.raises(Problem) as caught:
        engine.run(command)
    return caught.value


def facts_of(engine: Engine) -> Facts:
    return load_facts(engine.reader, None, RaftView(leader=FIRST, voters=frozenset(VOTERS)), now_ms=engine.now_ms)


def test_log_refuses_a_higher_level_until_the_update_is_confirmed(engine: Engine) -> None:
    level = next_release.LEVEL
    raising = RaiseFeatureLevel(
        level=level, voters=VOTERS, reached=VOTERS, steps=engine.machine.pending_schema_steps(level)
    )
    engine.run(START)
    for node in (NODE, *VOTERS):
        engine.run(ReportRelease(node=node, release=next_release.RELEASE, level=level), node=node)
    assert refusal(engine, commands.ConfirmUpdate()).code == "update-running"
    advance(engine, "back-up", FIRST)
    pass_checks(engine)
    take_turns(engine)
    assert refusal(engine, raising).code == "level-held"
    assert refusal(engine, commands.AbandonUpdate()).code == "release-installed"
    engine.run(commands.ConfirmUpdate())
    assert engine.run(raising)["level"] == level
    refused = refusal(engine, commands.RollBackUpdate())
    assert engine.rows("SELECT name FROM center_backup")[0]["name"] in refused.hint
    assert ("restore" in refused.detail + refused.hint, ShowUpdate().fetch(engine.reader).can_roll_back) == (False,) * 2


@pytest.mark.parametrize("end", ["ConfirmUpdate", "AbandonUpdate"])
def test_update_that_has_ended_is_rolled_back_while_the_level_has_not_risen(engine: Engine, end: str) -> None:
    engine.run(START)
    pass_checks(engine)
    if end == "ConfirmUpdate":
        take_turns(engine)
    engine.run(getattr(commands, end)())
    assert ShowUpdate().fetch(engine.reader).can_roll_back
    assert (engine.run(commands.RollBackUpdate())["state"], holds_level(engine.reader)) == ("checking", True)
    pass_checks(engine)
    take_turns(engine, OLD)
    assert (update_of(engine).state, refusal(engine, commands.RollBackUpdate()).code) == ("rolled-back", "update-none")


async def test_confirmed_update_is_rolled_back_at_level_3_by_entries_that_the_old_release_knows(tmp_path) -> None:
    with contextlib.closing(Engine(level=3)) as engine:
        create_members(engine)
        engine.run(START)
        pass_checks(engine)
        take_turns(engine)
        engine.run(commands.ConfirmUpdate())
        assert refusal(engine, commands.RollBackUpdate()).code == "update-confirmed"
        assert ShowUpdate().fetch(engine.reader).can_roll_back
        context = ReconcilerHarness(engine, tmp_path).context
        assert engine.run(await reopen_update(context, commands.RollBackUpdate(), None))["state"] == "checking"
        with pytest.raises(Problem, match="level"):
            encode_for_level(replace(START, is_held=True), 3)


def test_held_update_has_no_time_at_which_it_confirms_itself(engine: Engine) -> None:
    engine.run(replace(START, is_held=True))
    pass_checks(engine)
    take_turns(engine)
    status = ShowUpdate().fetch(engine.reader)
    assert (status.state, status.hold, status.held_until, status.can_roll_back) == ("installed", True, None, True)


def test_abandoned_update_holds_the_level_until_the_last_turn_has_ended(engine: Engine) -> None:
    engine.run(START)
    pass_checks(engine)
    advance(engine, "turn", FIRST)
    engine.run(commands.AbandonUpdate())
    assert (holds_level(engine.reader), refusal(engine, START).code) == (True, "update-running")
    report(engine, FIRST, "failed")
    assert (holds_level(engine.reader), find_stoppage(engine.reader)) == (False, None)
    engine.run(START)


def test_late_decision_of_a_former_leader_has_no_effect(engine: Engine) -> None:
    engine.run(START)
    pass_checks(engine)
    revision = update_of(engine).revision
    assert advance(engine, "turn", FIRST)
    assert not advance(engine, "turn", SECOND, revision=revision)
    assert row_of(engine, SECOND).state == "ready"


def test_repeated_report_of_a_check_does_not_end_a_turn(engine: Engine) -> None:
    engine.run(START)
    check = row_of(engine, FIRST).request
    pass_checks(engine)
    advance(engine, "turn", FIRST)
    assert not any(report(engine, FIRST, result, request=check) for result in ("ready", "done", "failed"))


def test_late_node_that_fails_needs_a_user_and_can_be_given_up(engine: Engine) -> None:
    engine.run(START)
    for node in (FIRST, SECOND):
        report(engine, node, "ready")
    advance(engine, "begin")
    take_turns(engine)
    report(engine, THIRD, "failed")
    stoppage = find_stoppage(engine.reader)
    assert stoppage is not None
    assert (stoppage.node, stoppage.why.text) == (THIRD, "node third: the agent fails")
    engine.run(commands.AbandonUpdate())
    status = ShowUpdate().fetch(engine.reader)
    assert (status.state, status.code, status.can_roll_back, status.nodes[2].state) == (
        "installed",
        "",
        True,
        "skipped",
    )


@pytest.mark.parametrize("name", ["RollBackUpdate", "ConfirmUpdate", "ResumeUpdate", "AbandonUpdate"])
def test_decision_without_an_update_is_refused(engine: Engine, name: str) -> None:
    assert refusal(engine, getattr(commands, name)()).code == "update-none"


def test_turn_waits_for_a_protection_that_is_about_to_return_but_not_for_a_copy_with_a_fault(engine: Engine) -> None:
    vm = run_vm(engine, "web", full_copy=True)
    protect(engine, vm)
    facts = facts_of(engine)
    assert (facts.unprotected_vm, [node.partners for node in facts.nodes]) == ("", [{SECOND}, {FIRST}, set()])
    engine.run(ReportUnprotected(vm=vm, node=FIRST, connected=True), node=FIRST)
    assert facts_of(engine).unprotected_vm == "web"
    report_copy(engine, vm, SECOND, problem_code="split-brain", problem="the copies differ")
    assert facts_of(engine).unprotected_vm == ""


def test_turn_waits_for_the_failover_of_a_host_that_has_failed(engine: Engine) -> None:
    protect(engine, run_vm(engine, "web", full_copy=True))
    engine.run(ReportReachability(node=FIRST, away=True), node=SECOND)
    assert facts_of(engine).failing_over_vm == "web"


def test_both_nodes_of_a_migration_are_busy(engine: Engine) -> None:
    engine.run(MigrateVm(vm=run_vm(engine, "web", full_copy=True), target=THIRD))
    assert [node.busy_vm for node in facts_of(engine).nodes] == ["web", "", "web"]


@pytest.mark.parametrize("text", ["https://m.test/a", " HTTPS://m.test/a/ ", "https://m.test/a/releases.json"])
def test_mirror_is_accepted_as_people_write_it(text: str) -> None:
    assert normalize_url(text) == "https://m.test/a"


@pytest.mark.parametrize(
    "text",
    ["m.test", "/srv/mirror", "ftp://m.test", "https://a:secret@m.test", "https://m.test?secret", "http://m:99999"],
)
def test_other_mirror_is_refused_without_showing_a_secret(text: str) -> None:
    with pytest.raises(Invalid) as caught:
        normalize_url(text)
    assert "secret" not in caught.value.detail


def test_node_without_a_quorum_calls_only_itself_reachable(engine: Engine) -> None:
    reader = engine.reader
    assert all(node.reachable for node in ShowUpdate().fetch(reader).nodes)
    reader.viewpoint = Viewpoint(SECOND, True)
    assert [node.id for node in ShowUpdate().fetch(reader).nodes if node.reachable] == [SECOND]
