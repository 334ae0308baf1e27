"""A team of the project "shop" can finish what it may begin: it clones, and uses the disks that it has retained."""

import msgspec
import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Problem
from girginosvm.features.registry import REGISTRY
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_team_limits import add_team


def team_of(run):
    token = run.cluster.engine.reader.value("SELECT id FROM token")
    return Actor("token", token, "team", Role.NONE, project_role=Role.OPERATOR)


async def as_team(run, action, /, **fields):
    """Send a request as the team, in the name that the audit knows. Returns the code of its refusal, if any."""
    execute = run.cluster.execute

    async def with_grant(command, actor, **options):
        team = msgspec.structs.replace(team_of(run), name=actor.name, address=actor.address)
        return await execute(command, team if actor.kind == "token" else actor, **options)

    run.cluster.execute = with_grant
    try:
        code = await run.do(action, **fields)
    finally:
        run.cluster.execute = execute
    await step(run, "wait", seconds=5)
    return code


@pytest.mark.parametrize(
    "cause", ["rule", *(pytest.param(each, marks=pytest.mark.soak) for each in ("cordon", "memory"))]
)
def test_clone_goes_to_another_node_if_that_of_its_source_cannot_take_it(cause):
    async def sequence(run):
        await add_team(run)
        source = run.find_vm("cart").node
        if cause == "rule":
            await step(run, "CreatePlacementRule", name="spread", projects=["shop"], apart=True)
        elif cause == "cordon":
            await step(run, "CordonNode", node=source)
        else:
            node = next(each for each in run.cluster.list("ListNodes") if each.name == source)
            free_mb = node.memory_mb - node.memory_reserve_mb - node.memory_used_mb
            await step(run, "CreateVm", name="big", image="linux", node=source, memory_mb=free_mb, disk_gb=1)
        assert await as_team(run, "CloneVm", vm="cart", name="copy") == ""
        clone = run.find_vm("copy")
        assert (clone.node != source, clone.state) == (True, "running")

    run_sequence(sequence, node_count=3, settles=False)


def test_clone_that_fits_nowhere_is_refused_with_the_reason_of_each_node():
    async def sequence(run):
        refusal = await add_team(run)
        for node in run.cluster.list("ListNodes"):
            await step(run, "CordonNode", node=node.name)
        problem = await refusal("CloneVm", vm="cart", name="copy")
        assert (problem.code, "h1" in problem.detail, "h2" in problem.detail) == ("node-cordoned", True, True)

    run_sequence(sequence, settles=False)


def test_team_gets_the_disk_of_its_deleted_vm_back_on_the_node_that_has_it():
    async def sequence(run):
        await add_team(run)
        node = run.find_vm("cart").node
        new = {"name": "again", "image": "linux", "memory_mb": 256, "disk_gb": 1, "node": node, "start": False}
        assert await as_team(run, "CreateVm", **new) == "permission-missing"
        assert await as_team(run, "DestroyVm", vm="cart", force=True) == ""
        (disk,) = run.cluster.list("ListDisks")
        assert await as_team(run, "CreateVm", **new, project="shop") == ""
        assert await as_team(run, "AttachDisk", vm="again", disk=disk.id, replace=0) == ""
        (replaced,) = run.cluster.list("ListDisks")
        assert await as_team(run, "DeleteDisk", disk=replaced.id) == ""
        assert (run.find_vm("again").disks[0].path, run.cluster.list("ListDisks")) == (disk.path, [])

    run_sequence(sequence, settles=False)


def test_disk_stays_in_the_project_that_its_vm_had_when_it_was_retained():
    async def sequence(run):
        refusal = await add_team(run)
        await step(run, "AddDisk", vm="web", size_gb=1)
        await step(run, "DetachDisk", vm="web", number=1)
        await step(run, "ChangeVm", vm="web", project="shop")
        (disk,) = run.cluster.list("ListDisks")
        for name in (disk.id, disk.id[:20], disk.path):
            assert (await refusal("AttachDisk", vm="web", disk=name)).code == "disk-missing"
            assert (await refusal("DeleteDisk", disk=name)).code == "disk-missing"
        with pytest.raises(Problem, match="in this project"):  # each node checks again when it applies the command
            run.cluster.engine.run(REGISTRY.commands["DeleteDisk"](disk=disk.id), actor=team_of(run))

    run_sequence(sequence, settles=False)


def test_node_of_a_retained_disk_does_not_take_a_vm_out_of_the_locations_of_its_plan():
    async def sequence(run):
        await add_team(run)
        node = run.find_vm("cart").node
        other = next(each.name for each in run.cluster.list("ListNodes") if each.name != node)
        await run.do("SetNodeTags", node=other, tags=["ankara"])
        await run.do("AddPlan", name="small", vcpu=1, memory_mb=256, disk_gb=1)
        await run.do("SetPlanContents", plan="small", locations=["ankara"])
        await run.do("AddOffers", plans=["small"])
        assert await as_team(run, "DestroyVm", vm="cart", force=True) == ""
        new = {"name": "again", "image": "linux", "plan": "small", "project": "shop", "node": node, "start": False}
        assert await as_team(run, "CreateVm", **new) == "permission-missing"
        await run.do("SetNodeTags", node=node, tags=["ankara"])
        assert await as_team(run, "CreateVm", **new) == ""

    run_sequence(sequence, settles=False)
