"""The return to a former node is decided again when it is due. There are three nodes, and "web" runs on h1."""

import pytest

from girginosvm.features.ha.planned_move import failback_reconciler
from tests.simulation.walk.rebooting_hosts import run_with_hosts
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_balancing import balance, reasons
from tests.simulation.walk.test_devices import add_mappings
from tests.simulation.walk.test_host_upgrades import KERNEL, begin, rest, set_processor
from tests.simulation.walk.test_placement_rules import create, nodes, on_three_nodes, rule
from tests.support.processor_records import AMD


def endings(run):
    return [each.text for each in run.cluster.list("ListEvents", filter="kind=vm.return-ended")]


async def maintain(run, node="h1"):
    for action in ("BeginMaintenance", "EndMaintenance"):
        await step(run, action, node=node)
        await step(run, "wait", seconds=15)


@pytest.mark.parametrize("soft", [False, True])
def test_upgrade_of_a_host_ends_although_its_drain_has_mended_a_rule(soft):
    async def sequence(run, hosts):
        await create(run, "db", node="h1")
        await step(run, "CreatePlacementRule", name="shop", vms=["web", "db"], apart=True, soft=soft)
        await begin(run, hosts, KERNEL, names=["h1"])
        assert (await rest(run, 120), rule(run).state, nodes(run).count("h1")) == ("", "holds", 1)
        await step(run, "wait", seconds=10)
        (text,) = endings(run)
        assert text.endswith("does not return to h1: its return would break the placement rule shop")

    run_with_hosts(sequence, settles=False)


def test_vm_that_may_not_return_after_a_maintenance_takes_part_in_balancing():
    async def sequence(run):
        await step(run, "CreatePlacementRule", name="shop", vms=["web"], not_on=["h1"])
        await maintain(run)
        await run.do("wait", seconds=65)
        await balance(run, run.find_vm("web").node)
        assert "it waits to return to its former node" not in await reasons(run)

    run_sequence(sequence, node_count=3, settles=False)


@on_three_nodes
async def test_automatic_failback_that_would_break_a_soft_rule_ends(run):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(failback_reconciler, "PROTECTED_FOR_MS", 10_000)
        await step(run, "ArmHa")
        await step(run, "PrepareVm", vm="web", target="h2")
        await step(run, "SetPriority", vm="web", failback=True)
        await step(run, "CreatePlacementRule", name="shop", vms=["web"], not_on=["h1"], soft=True)
        await step(run, "wait", seconds=15)
        await step(run, "cause_failover", vm="web")
        await step(run, "wait", seconds=60)
    assert (nodes(run, "web"), len(endings(run))) == (["h2"], 1)
    assert run.cluster.engine.rows("SELECT * FROM former_node") == []


@on_three_nodes
async def test_drill_whose_vm_does_not_return_because_of_a_soft_rule_is_skipped(run):
    await step(run, "ArmHa")
    await step(run, "PrepareVm", vm="web", target="h2")
    await step(run, "CreatePlacementRule", name="shop", vms=["web"], not_on=["h1"], soft=True)
    await step(run, "wait", seconds=15)
    await run.do("StartDrill", vm="web", depth="switch")
    await step(run, "wait", seconds=60)
    (skipped,) = run.cluster.list("ListEvents", filter="kind=vm.drill-skipped")
    assert (nodes(run, "web"), "stays on its new node" in skipped.text) == (["h2"], True)


@pytest.mark.parametrize("kind", ["rule", "group"])
def test_vm_leaves_for_the_standby_node_of_a_vm_that_it_avoids_only_for_a_maintenance(kind):
    async def sequence(run, hosts):
        for name, node in (("a", "h1"), ("b", "h2")):
            await create(run, name, node=node, anti_affinity="pair" if kind == "group" else "")
        await step(run, "PrepareVm", vm="b", target="h3")
        if kind == "rule":
            await step(run, "CreatePlacementRule", name="pair", vms=["a", "b"], apart=True)
        assert await run.do("MigrateVm", vm="a", target="h3") in ("rule-forbids", "group-apart")
        await begin(run, hosts, KERNEL, names=["h1"])
        assert (await rest(run), [each.vms for each in hosts.shutdowns]) == ("", [[]])
        assert (nodes(run, "a", "b"), endings(run)) == (["h1", "h2"], [])

    run_with_hosts(sequence, settles=False)


async def end_maintenance_without_return(run):
    """Returns why "web" stays where it is."""
    place = run.find_vm("web").node
    await step(run, "EndMaintenance", node="h1")
    await step(run, "wait", seconds=10)
    assert (run.find_vm("web").node, run.cluster.engine.rows("SELECT * FROM vm_home")) == (place, [])
    (text,) = endings(run)
    assert text.startswith(f"VM web stays on {place}, and does not return to h1: ")
    return text


@on_three_nodes
async def test_return_ends_if_the_former_node_has_got_an_unsuitable_processor(run):
    await step(run, "BeginMaintenance", node="h1")
    set_processor(run, "h1", AMD)
    await run.settle()
    assert "has a processor of AMD" in await end_maintenance_without_return(run)


@on_three_nodes
async def test_return_ends_if_the_vm_runs_with_a_device_of_its_new_host(run):
    await add_mappings(run)
    await step(run, "BeginMaintenance", node="h1")
    await step(run, "StopVm", vm="web")
    await step(run, "AddVmDevice", vm="web", mapping="gpu")
    await step(run, "StartVm", vm="web")
    assert (await end_maintenance_without_return(run)).endswith("it has the host device gpu")


@on_three_nodes
async def test_return_ends_if_the_copies_of_the_vm_are_on_other_nodes(run):
    await step(run, "BeginMaintenance", node="h1")
    await step(run, "PrepareVm", vm="web", target="h3" if run.find_vm("web").node == "h2" else "h2")
    assert "its disks are replicated on" in await end_maintenance_without_return(run)
