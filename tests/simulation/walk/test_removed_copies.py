"""Removals meet a replicated VM whose second copy is being made again, after its standby node was removed."""

import pytest

from tests.simulation.walk.sequences import run_sequence, step


async def begin_new_copy(run):
    await step(run, "PrepareVm", vm="web")
    await run.do("set_up_host")
    await step(run, "join_host")
    await run.do("cut_power", node="h2", seconds=20)
    await step(run, "RemoveMember", member="h2", lost=True)
    assert await run.do("PrepareVm", vm="web") == ""


@pytest.mark.parametrize(
    ("action", "fields"),
    [
        ("UnprepareVm", {"vm": "web"}),
        ("DestroyVm", {"vm": "web", "force": True, "purge": True}),
        ("RemoveMember", {"member": "h3", "lost": True}),
    ],
)
def test_operation_of_a_new_copy_ends_with_the_copy(action, fields):
    async def sequence(run):
        await begin_new_copy(run)
        await run.do("cut_power", node="h3", seconds=0)
        assert await run.do(action, **fields) == ""
        await run.do("wait", seconds=20)
        assert run.cluster.list("ListOperations", filter="state=running") == []

    run_sequence(sequence)
