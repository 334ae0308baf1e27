"""Copies of replicated disks fail while commands change their VM. The markers show that no write is lost."""

import pytest

from tests.simulation.walk.sequences import run_sequence, step


@pytest.mark.parametrize("seconds", [0, 3])
@pytest.mark.parametrize("node", ["h1", "h2"])
@pytest.mark.parametrize(
    ("command", "fields"), [("DestroyVm", {"force": True}), ("UnprepareVm", {}), ("MigrateVm", {})]
)
def test_command_loses_no_write_whether_or_not_a_failed_copy_is_reported_yet(command, fields, node, seconds):
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await run.do("break_disks", node=node)
        await run.do("wait", seconds=seconds)
        await run.do(command, vm="web", **fields)
        await run.do("wait", seconds=5)

    run_sequence(sequence)


def test_stopped_vm_whose_own_copy_has_failed_moves_to_the_other_one():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await run.do("break_disks", node="h1")
        await run.do("StopVm", vm="web", force=True)
        await run.do("wait", seconds=5)
        assert await run.do("MigrateVm", vm="web") == ""
        await run.do("wait", seconds=30)
        assert run.find_vm("web").node == "h2"

    run_sequence(sequence)


def test_protected_vm_stays_on_its_node_after_a_power_failure_of_all_hosts():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "ArmHa")
        await run.do("wait", seconds=10)
        assert [each.state for each in run.cluster.list("ListProtections")] == ["protected"]
        await step(run, "cut_all_power", first="h2", seconds=60)
        assert run.find_vm("web").node == "h1"

    run_sequence(sequence)


@pytest.mark.parametrize("seconds", [1, 2])
def test_stopped_vm_keeps_its_last_write_if_all_hosts_lose_power_after_its_move(seconds):
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "ArmHa")
        await step(run, "wait", seconds=10)
        await run.do("end_guest", vm="web", reason="shutdown")
        await run.do("wait", seconds=0.4)
        assert await run.do("MigrateVm", vm="web") == ""
        await run.do("wait", seconds=seconds)
        await step(run, "cut_all_power", first="h2", seconds=5)
        assert run.find_vm("web").node == "h2"

    run_sequence(sequence)
