"""Drills of each depth, with real reconcilers. After each step the walk checks that they have left nothing behind."""

import pytest

from girginosvm.core.host.selftest_names import DRILL_VM
from girginosvm.features.monitoring.alert.rules import RULES
from girginosvm.features.monitoring.alert.rules.rule import Situation
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_reprotection import link, protect_with_third_host, volumes


def results(run):
    return {proof.depth: proof.problem or "passed" for proof in run.cluster.list("ListProtections")[0].proofs}


def events(run, kind):
    return [event.text for event in run.cluster.list("ListEvents", filter=f"kind={kind}")]


def standby(run):
    return run.cluster.node("h2").host


async def begin_silent_boot(run):
    standby(run).state.section("guest_faults")[DRILL_VM] = "deaf"
    assert await run.do("StartDrill", vm="web", depth="boot") == ""
    await run.do("wait", seconds=5)
    return standby(run).domains.guest(DRILL_VM)


def test_each_depth_passes_and_a_new_standby_node_has_no_proofs_but_gets_the_tpm():
    async def sequence(run):
        await protect_with_third_host(run)
        for command, fields in (("StopVm", {"force": True}), ("ChangeVm", {"tpm": True}), ("StartVm", {})):
            await step(run, command, vm="web", **fields)
        for depth in ("switch", "check", "boot", "compare"):
            await step(run, "StartDrill", vm="web", depth=depth)
        assert results(run) == dict.fromkeys(("check", "boot", "switch", "compare"), "passed")
        assert (run.find_vm("web").node, len(events(run, "vm.migrated"))) == ("h1", 2)
        key = run.cluster.node("h1").host.state.section("tpms")[run.find_vm("web").id]
        guest = await begin_silent_boot(run)
        assert (guest.nics, standby(run).state.section("tpms")) == ((), {DRILL_VM: key})
        assert all(DRILL_VM in disk.path for disk in guest.disks)
        await step(run, "PrepareVm", vm="web", target="h3")
        assert (results(run), volumes(run, "h2"), standby(run).state.section("tpms")) == ({}, [], {})
        await step(run, "wait", seconds=10)
        await step(run, "cause_failover", vm="web")
        assert list(run.cluster.node("h3").host.state.section("tpms").values()) == [key]

    run_sequence(sequence)


def test_failure_of_a_scheduled_drill_is_an_event_and_an_alert_until_it_passes():
    def alerts(run):
        situation = Situation(run.cluster.engine.reader, 0, "")
        return [cause.message.text for cause in RULES["drill-failed"].find(situation)]

    async def sequence(run):
        fields = {"vm": "web", "cron": "* * * * *", "depth": "boot"}
        assert await run.do("AddSchedule", action="drill", **fields) == "not-replicated"
        assert await run.do("AddSchedule", action="stop", **fields) == "schedule-invalid"
        await step(run, "PrepareVm", vm="web")
        standby(run).state.section("without_reflinks")[volumes(run, "h2")[0].rpartition("/")[0]] = True
        await step(run, "AddSchedule", action="drill", **fields)
        await step(run, "wait", seconds=61)
        (schedule,) = run.cluster.list("ListSchedules", vm=run.find_vm("web").id)
        assert (schedule.action, schedule.depth, schedule.last_result) == ("drill", "boot", "failed")
        assert alerts(run) == [events(run, "vm.drill-failed")[0]]
        assert run.cluster.list("ListProtections")[0].drills == "boot failed"
        standby(run).state.section("without_reflinks").clear()
        await step(run, "wait", seconds=61)
        assert (results(run), alerts(run)) == ({"boot": "passed"}, [])

    run_sequence(sequence)


def test_drills_fail_with_their_reasons(monkeypatch):
    monkeypatch.setattr("girginosvm.features.ha.drill.trial_boot._TIMEOUT_S", 10)

    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await begin_silent_boot(run)
        assert await run.do("StartDrill", vm="web") == "vm-busy"
        await run.settle()
        await step(run, "CordonNode", node="h2")
        for depth in ("check", "switch"):
            await step(run, "StartDrill", vm="web", depth=depth)
        found = results(run)
        assert "has not answered" in found["boot"]
        assert "cordon" in found["check"]
        assert "cordon" in found["switch"]
        await step(run, "StopVm", vm="web", force=True)
        assert await run.do("StartDrill", vm="web") == "vm-off"

    run_sequence(sequence)


@pytest.mark.soak
def test_trial_guest_gives_way_to_a_cancellation_and_to_a_failover():
    async def sequence(run):
        await protect_with_third_host(run)
        assert await begin_silent_boot(run)
        (operation,) = run.cluster.list("ListOperations", filter="state=running")
        await step(run, "CancelOperation", operation=operation.id)
        assert standby(run).domains.definition(DRILL_VM) is None
        assert await begin_silent_boot(run)
        await step(run, "cause_failover", vm="web")
        assert (run.find_vm("web").node, standby(run).domains.definition(DRILL_VM)) == ("h2", None)
        assert (results(run), len(events(run, "vm.drill-skipped"))) == ({}, 2)
        await step(run, "wait", seconds=2)  # until the leader has noticed that h1 is back
        await step(run, "StartDrill", vm="web", depth="switch")
        assert (results(run), run.cluster.list("ListProtections")[0].former_node) == ({"switch": "passed"}, "h1")

    run_sequence(sequence)


def test_copies_are_compared_once_when_that_is_due(monkeypatch):
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "wait", seconds=70)
        assert results(run) == {}
        with link(run).edit() as resource:
            resource.copies[run.cluster.node("h2").id].content += " "
        monkeypatch.setattr("girginosvm.features.ha.drill.plan._COMPARISON_INTERVAL_MS", 0)
        await run.do("wait", seconds=130)
        assert events(run, "vm.drill-failed") == ["VM web has failed the drill compare: the copies differ in 4 KiB"]

    run_sequence(sequence)
