"""A move that can happen at any time waits for the backup of its VM, and begins when that has ended."""

import pytest

from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import begin_long_backup, outcome, until
from tests.simulation.walk.test_drills import events, results


async def wait_and_end_backup(run, *, stays_on, seconds=60):
    """Check that the backup goes on, and cancel it."""
    await run.do("wait", seconds=seconds)
    assert (outcome(run), run.find_vm("web").node) == ("running", stays_on)
    assert await run.do("CancelVmBackup", vm="web") == ""


async def leave_for_maintenance(run):
    await step(run, "add_destination", name="nas")
    await step(run, "BeginMaintenance", node="h1")
    assert run.find_vm("web").node == "h2"


@pytest.mark.parametrize("is_automatic", [True, False])
def test_failback_waits_for_a_backup(monkeypatch, is_automatic):
    monkeypatch.setattr("girginosvm.features.ha.planned_move.failback_reconciler.PROTECTED_FOR_MS", 40_000)

    async def sequence(run):
        await step(run, "add_destination", name="nas")
        await step(run, "PrepareVm", vm="web")
        await step(run, "ArmHa")
        await step(run, "SetPriority", vm="web", failback=is_automatic)
        await step(run, "wait", seconds=10)
        await step(run, "cause_failover", vm="web")
        assert run.find_vm("web").node == "h2"
        await begin_long_backup(run)
        if not is_automatic:
            assert await run.do("FailBack", node="h1") == ""
        await wait_and_end_backup(run, stays_on="h2")
        await until(lambda: run.find_vm("web").node == "h1")

    run_sequence(sequence)


def test_return_after_a_maintenance_waits_for_a_backup_and_says_so():
    async def sequence(run):
        await leave_for_maintenance(run)
        await begin_long_backup(run)
        assert await run.do("EndMaintenance", node="h1") == ""
        await run.do("wait", seconds=5)
        (vm,) = run.cluster.list("ShowEvacuation", node=run.cluster.node("h1").id)
        assert (vm.state, vm.code, vm.detail) == ("away", "", "VM web is being backed up")
        await wait_and_end_backup(run, stays_on="h2")
        await run.do("wait", seconds=2)
        assert len(events(run, "vm.migration-asked")) == 2
        await until(lambda: run.find_vm("web").node == "h1")

    run_sequence(sequence)


def test_return_waits_for_a_backup_that_has_not_begun_and_holds_up_no_other_vm():
    async def sequence(run):
        await step(run, "CreateVm", name="large", image="linux", node="h1", memory_mb=2048)
        await leave_for_maintenance(run)
        for name in ("db", "mail"):
            await step(run, "CreateVm", name=name, image="linux", node="h2")
        for name in ("db", "mail"):
            await begin_long_backup(run, name)
        assert await run.do("RunVmBackup", vm="web") == ""
        assert await run.do("EndMaintenance", node="h1") == ""
        await until(lambda: run.find_vm("large").node == "h1")
        await wait_and_end_backup(run, stays_on="h2", seconds=10)

    run_sequence(sequence, settles=False)


def test_drill_waits_for_a_backup():
    async def sequence(run):
        await step(run, "add_destination", name="nas")
        await step(run, "PrepareVm", vm="web")
        await begin_long_backup(run)
        assert await run.do("StartDrill", vm="web", depth="switch") == ""
        await wait_and_end_backup(run, stays_on="h1")
        await run.settle()
        assert results(run) == {"switch": "passed"}

    run_sequence(sequence)


def test_return_of_a_drill_waits_for_a_backup_and_that_is_no_failure(monkeypatch):
    monkeypatch.setattr("girginosvm.features.ha.drill.plan._MOVE_PATIENCE_MS", 40_000)

    async def sequence(run):
        await step(run, "add_destination", name="nas")
        await step(run, "PrepareVm", vm="web")
        assert await run.do("StartDrill", vm="web", depth="switch") == ""
        await until(lambda: run.find_vm("web").node == "h2")
        await begin_long_backup(run)
        await wait_and_end_backup(run, stays_on="h2")
        assert (len(events(run, "vm.drill-skipped")), results(run)) == (1, {})
        await until(lambda: run.find_vm("web").node == "h1")

    run_sequence(sequence)


def test_move_before_a_shutdown_does_not_wait_for_a_backup():
    async def sequence(run):
        await step(run, "add_destination", name="nas")
        await step(run, "PrepareVm", vm="web")
        await step(run, "ArmHa")
        await begin_long_backup(run)
        run.cluster.node("h1").context.host_shutdown.ask_for_moves()
        await run.do("wait", seconds=2)
        assert (outcome(run), len(events(run, "vm.migration-asked"))) == ("backup-cancelled", 1)

    run_sequence(sequence, settles=False)
