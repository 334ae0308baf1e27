"""A hard placement rule applies to each request after which a guest begins to run. "web" runs on h1."""

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Problem
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.self_service.errors import for_tenant
from tests.simulation.walk.restore import back_up as back_up_center
from tests.simulation.walk.restore import lose_cluster
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up
from tests.simulation.walk.test_placement_rules import create
from tests.simulation.walk.test_restored_center import bring_back, confirm, guests, stopped
from tests.simulation.walk.test_team_limits import add_team

REFUSED = "rule-forbids-start"


async def send(run, action, vm, *actor, **fields):
    command = REGISTRY.commands[action](vm=run.find_vm(vm).id, **fields)
    return await run.cluster.execute(command, *actor)


def runs(run, name):
    return bool(guests(run, run.find_vm(name).id))


def warned(run):
    return run.cluster.engine.reader.value("SELECT count(*) FROM event WHERE kind = 'vm.against-rule'")


@pytest.mark.parametrize("is_strict", [True, pytest.param(False, marks=pytest.mark.soak)])
def test_each_request_that_boots_a_guest_is_refused_or_logged(is_strict):
    async def sequence(run):
        await step(run, "SetSafeguard", safeguard="start-rules", enabled=is_strict)
        await step(run, "add_destination", name="nas")
        await step(run, "CreateSnapshot", vm="web", name="first")
        await back_up(run, "web")
        backup, expected = run.cluster.list("ListVmBackups")[0].id, REFUSED if is_strict else ""
        await step(run, "CreatePlacementRule", name="licence", vms=["web"], not_on=["h1"])
        await step(run, "StartVm", vm="web")  # it runs already
        await step(run, "RebootVm", vm="web", force=True)
        assert warned(run) == 0
        changes = [
            ("RevertSnapshot", {"vm": "web", "snapshot": "first"}),
            ("RebuildVm", {"vm": "web", "confirm": True}),
            ("RestoreBackup", {"backup": backup, "replace": True}),
        ]
        for action, fields in changes:
            assert await run.do(action, **fields) == expected
            await run.settle()
            assert runs(run, "web")
        for action, fields in [("StartVm", {"vm": "web"}), ("RestoreBackup", changes[2][1] | {"start": True})]:
            await step(run, "StopVm", vm="web", force=True)
            assert await run.do(action, **fields) == expected
            await run.settle()
            assert runs(run, "web") != is_strict
        await step(run, "StopVm", vm="web", force=True)
        for action, fields in changes[1:]:  # it stays off
            await step(run, action, **fields)
        await step(run, "MigrateVm", vm="web")
        await step(run, "StartVm", vm="web")
        assert (runs(run, "web"), warned(run)) == (True, 0 if is_strict else 5)

    run_sequence(sequence, node_count=3)


def test_team_and_tenant_learn_no_name_and_are_sent_to_an_operator():
    async def sequence(run):
        await add_team(run)
        await step(run, "StopVm", vm="cart", force=True)
        await create(run, "secret", node=run.find_vm("cart").node)
        await step(run, "CreatePlacementRule", name="secret-rule", vms=["secret", "cart"], apart=True)
        token = run.cluster.engine.reader.value("SELECT id FROM token")
        with pytest.raises(Problem) as refusal:
            await send(run, "StartVm", "cart", Actor("token", token, "team", Role.NONE, project_role=Role.OPERATOR))
        problem = refusal.value
        assert (problem.code, problem.hint) == (REFUSED, "ask an operator of the cluster to move it")
        assert "secret" not in problem.detail
        assert for_tenant(problem).detail == "the VM cannot start where it is; ask your provider to move it"

    run_sequence(sequence, node_count=3)


@pytest.mark.soak
def test_confirmation_of_a_restore_starts_only_one_of_two_vms_that_are_kept_apart():
    async def sequence(run):
        await create(run, "db", node="h1")
        await step(run, "CreatePlacementRule", name="spread", vms=["web", "db"], apart=True)
        backup, hosts = back_up_center(run), lose_cluster(run)
        hosts["h1"][0].lose_power()
        await bring_back(run, backup, hosts, "h1", "h2")
        first, second = (vm.name for vm in sorted(run.cluster.vms(), key=lambda vm: vm.id))  # their order of starts
        assert stopped(run) == {first: "starts", second: "rule-forbids"}
        await confirm(run)
        assert [runs(run, first), runs(run, second)] == [True, False]

    run_sequence(sequence, node_count=2)
