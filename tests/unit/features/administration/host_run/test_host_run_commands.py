"""The entries of a run on the hosts on a real database, and what they mean for other commands."""

import contextlib

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Problem
from girginosvm.features.administration.host_run.commands import CancelHostRun, PauseHostRun, ResumeHostRun
from girginosvm.features.administration.host_run.records import find_run, find_turn
from girginosvm.features.administration.host_run.reports import AdvanceHostRun, ReportHostStep, StartHostRun
from girginosvm.features.cluster.node.commands import BeginMaintenance, EndMaintenance
from girginosvm.features.cluster.node.records import cordons_of
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND
from tests.support.recorded_host_runs import decide, go_to, report
from tests.support.replica_records import create_members
from tests.support.update_records import START as START_UPDATE

START = StartHostRun(kind="upgrade", options="{}")


@pytest.fixture
def engine():
    with contextlib.closing(Engine()) as engine:
        create_members(engine)
        engine.run(START)
        yield engine


def refusal(engine, command, **options):
    with pytest.raises(Problem) as caught:
        engine.run(command, **options)
    return caught.value


def holders(engine):
    return [cordon.holder for cordon in cordons_of(engine.reader, FIRST)]


def test_run_and_update_exclude_each_other(engine):
    assert {refusal(engine, command).code for command in (START, START_UPDATE)} == {"host-run-active"}
    engine.run(CancelHostRun())
    engine.run(START_UPDATE)
    assert refusal(engine, START).code == "update-running"


def test_refusal_names_the_time_of_a_scheduled_upgrade(engine):
    engine.run(CancelHostRun())
    engine.run(replace(START, starts_at_ms=4_102_444_800_000))
    assert "scheduled for 2100-01-01 00:00:00 UTC" in refusal(engine, StartHostRun(kind="reboot")).detail


def test_late_entries_have_no_effect_and_no_node_reports_for_another(engine):
    go_to(engine, FIRST, "download")
    late = ReportHostStep(node=FIRST, step_index=find_turn(engine.reader, FIRST).step_index, result="done")
    assert refusal(engine, late, node=SECOND).family == "Overreach"
    go_to(engine, FIRST, "install")
    run = find_run(engine.reader)
    engine.run(PauseHostRun())
    for entry in (late, AdvanceHostRun(run=run.id, revision=run.revision, decision="advance", host=SECOND)):
        assert engine.run(entry, node=FIRST) == {"accepted": False}


def test_maintenance_of_a_user_outlasts_the_run_and_that_of_the_run_cannot_be_ended_in_the_turn(engine):
    go_to(engine, FIRST, "install")
    assert refusal(engine, EndMaintenance(node=FIRST)).code == "host-run-active"
    report(engine, FIRST, "failed", code="host-upgrade-failed")
    engine.run(EndMaintenance(node=FIRST))
    engine.run(BeginMaintenance(node=FIRST))
    engine.run(ResumeHostRun())
    go_to(engine, FIRST, "done")
    assert holders(engine) == ["maintenance"]


def test_host_that_fails_gets_its_vote_back_and_stays_in_maintenance(engine):
    go_to(engine, FIRST, "handover")
    decide(engine, "give-vote", FIRST)
    go_to(engine, FIRST, "restart")
    assert holders(engine) == ["drain", "maintenance"]
    report(engine, FIRST, "failed", code="kernel-lacks-drbd")
    assert holders(engine) == ["maintenance"]


@pytest.mark.parametrize(("step", "left"), [("drain", ""), ("install", ""), ("restart", "first"), ("copies", "")])
def test_cancelled_run_begins_no_step_and_keeps_vms_off_an_untested_host(engine, step, left):
    go_to(engine, FIRST, step)
    answer = engine.run(CancelHostRun())
    assert (answer["state"], answer["in_maintenance"], bool(holders(engine))) == ("cancelled", left, bool(left))
    assert report(engine, FIRST, "begun", boot_id="first") == {"accepted": False}


def test_cancellation_waits_for_an_installation_and_leaves_the_reboot_out(engine):
    go_to(engine, FIRST, "install")
    report(engine, FIRST, "begun")
    assert engine.run(CancelHostRun())["state"] == "cancelling"
    report(engine, FIRST, "done")
    assert (find_run(engine.reader).state, find_turn(engine.reader, FIRST).step) == ("cancelled", "install")


def test_resumed_run_keeps_its_time_and_hinders_no_update_before(engine):
    engine.run(CancelHostRun())
    engine.run(replace(START, starts_at_ms=engine.now_ms + 60_000))
    engine.run(PauseHostRun())
    assert engine.run(ResumeHostRun())["state"] == "scheduled"
    assert engine.run(START_UPDATE)


def test_host_that_shuts_down_gets_no_vote_by_a_cancellation(engine):
    go_to(engine, FIRST, "handover")
    decide(engine, "give-vote", FIRST)
    go_to(engine, FIRST, "restart")
    report(engine, FIRST, "begun", boot_id="first")
    assert [engine.run(CancelHostRun())["drained"] for _ in range(2)] == ["", "first"]
    assert holders(engine) == ["drain", "maintenance"]
