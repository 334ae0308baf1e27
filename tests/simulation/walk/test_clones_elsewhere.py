"""Clones go to another node or pool. The walk compares the markers in their disks with those of the source."""

import asyncio

import pytest

from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_snapshots_and_disks import succeed


def operation(run, kind="vm.clone"):
    return next(iter(run.cluster.list("ListOperations", filter=f"kind={kind}")), None)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"node": "h2"}, ("h2", "default", "running")),
        ({"pool": "vg"}, ("h1", "vg", "running")),
        ({"node": "h2", "pool": "vg", "start": False}, ("h2", "vg", "stopped")),
    ],
)
def test_operation_ends_when_the_clone_is_in_its_place(options, expected):
    async def sequence(run):
        await step(run, "AddPool", name="vg", volume_group="vg0")
        assert await run.do("CloneVm", vm="web", name="copy", **options) == ""
        while operation(run).state == "running":
            assert "node" not in options or len(run.cluster.node("h1").host.running_vms()) == 1
            await asyncio.sleep(0.05)
        clone = run.find_vm("copy")
        assert (operation(run).state, clone.node, clone.disks[0].pool, clone.state) == ("done", *expected)

    run_sequence(sequence)


def test_closed_target_is_refused_or_costs_the_clone_and_a_closed_source_does_not_matter():
    async def sequence(run):
        await step(run, "CordonNode", node="h1")
        assert await run.do("CloneVm", vm="web", name="copy", node="h2") == ""
        await step(run, "CordonNode", node="h2")
        assert run.find_vm("copy") is None
        assert await run.do("CloneVm", vm="web", name="copy", node="h2") == operation(run).problem.code

    run_sequence(sequence)


@pytest.mark.parametrize("is_touched", [False, True])
def test_clone_whose_move_is_ended_is_deleted_unless_a_user_has_changed_it(is_touched):
    async def sequence(run):
        await run.do("CloneVm", vm="web", name="copy", node="h2")
        while not operation(run, "vm.migrate"):  # noqa: ASYNC110 - virtual time
            await asyncio.sleep(0.01)
        if is_touched:
            await run.do("StopVm", vm="copy", force=True)
            await step(run, "StartVm", vm="copy")
        else:
            await step(run, "CancelOperation", operation=operation(run).id)
        assert (operation(run).problem.code, bool(run.find_vm("copy"))) == ("migration-cancelled", is_touched)

    run_sequence(sequence)


def test_clone_that_is_suspended_during_its_copy_does_not_start():
    async def sequence(run):
        await run.do("CloneVm", vm="web", name="copy", node="h2")
        await succeed(run, "SuspendVm", vm="copy")
        assert (run.find_vm("copy").node, run.cluster.node("h2").host.running_vms()) == ("h2", [])

    run_sequence(sequence)


@pytest.mark.soak
@pytest.mark.parametrize("fault", ["crash_agent_after", "fail_driver"])
@pytest.mark.parametrize("node", ["h1", "h2"])
def test_fault_at_each_step_leaves_a_clone_on_its_node_or_none(node, fault):
    async def sequence(run):
        for call in range(1, 13):
            await run.do(fault, node=node, call=call)
            assert await run.do("CloneVm", vm="web", name="copy", node="h2") == ""
            await asyncio.sleep(8)
            await run.settle()
            if clone := run.find_vm("copy"):
                assert (clone.node, clone.state) == ("h2", "running")
                await step(run, "DestroyVm", vm="copy", force=True, purge=True)

    run_sequence(sequence)
