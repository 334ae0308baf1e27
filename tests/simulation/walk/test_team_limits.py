"""A team cannot use plans, tags or backups to reach beyond its project "shop"."""

import msgspec
import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Problem
from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.registry import REGISTRY
from tests.simulation.walk.sequences import step
from tests.simulation.walk.teams import offer_all
from tests.simulation.walk.test_backups import with_destination
from tests.simulation.walk.test_devices import add_functions


async def add_team(run):
    """Create the project with its VM "cart". Returns a function that gives the refusal of a request of the team."""
    command = RecordToken(name="team", role="none", token_hash="a" * 64)
    request = run.audit.new_request("RecordToken")
    token = (await run.cluster.execute(command, request.user.through_node(), reason=request.reason)).value["token"]
    await run.do("CreateProject", name="shop")
    await run.do("GrantAccess", who="team", project="shop", role="operator")
    await offer_all(run)
    await step(run, "CreateVm", name="cart", image="linux", project="shop", memory_mb=256, disk_gb=1)
    actor = Actor("token", token, "team", Role.NONE, project_role=Role.OPERATOR)

    async def refusal(action, /, **fields):
        with pytest.raises(Problem) as raised:
            await run.cluster.execute(msgspec.convert(fields, REGISTRY.commands[action]), actor)
        return raised.value

    return refusal


@with_destination
async def test_plan_gives_a_team_no_virtual_function_without_a_vlan(run):
    refusal = await add_team(run)
    await add_functions(run, vlan=0)
    await run.do("AddPlan", name="direct", vcpu=1, memory_mb=256)
    await run.do("SetPlanContents", plan="direct", devices=["fast"])
    await offer_all(run)
    assert "no VLAN" in (await refusal("CreateVm", name="fast", image="linux", plan="direct", project="shop")).detail


@with_destination
async def test_refusal_by_a_placement_rule_names_no_vm_of_another_project(run):
    refusal = await add_team(run)
    await step(run, "CreatePlacementRule", name="near", vms=["web"], tags=["a"], together=True)
    await step(run, "CreatePlacementRule", name="far", vms=["web"], tags=["b"], apart=True)
    problem = await refusal("ChangeVm", vm="cart", tags=["a", "b"])
    assert (problem.code, "web" in problem.detail + problem.hint) == ("rule-impossible", False)


@with_destination
async def test_team_neither_cancels_the_backup_of_an_operator_nor_leaves_a_disk_out(run):
    refusal = await add_team(run)
    assert await run.do("RunVmBackup", vm="cart", destination="nas") == ""
    assert "only your own" in (await refusal("CancelVmBackup", vm="cart")).detail
    assert (await refusal("ChangeDisk", vm="cart", number=1, backup=False)).code == "permission-missing"
