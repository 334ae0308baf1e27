"""Drills of VMs on Ceph and NFS, with real reconcilers. After each step the walk checks that nothing is left."""

import pytest

from girginosvm.core.host.selftest_names import DRILL_VM
from girginosvm.features.ha.drill.queries import DrillOutage
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_drills import results


async def create_vm(run, pool, name="db", node="h1"):
    await step(run, "CreateVm", name=name, image="linux", node=node, pool=pool, memory_mb=1024, disk_gb=10)


def what_if(run, node):
    outcomes = DrillOutage(node=run.cluster.node(node).id).fetch(run.cluster.engine.reader).outcomes
    return next(f"{each.outcome}: {each.detail}" for each in outcomes if each.vm == "db")


def clones(run):
    return [path for path in run.world.storage.section("volumes") if DRILL_VM in path]


@pytest.mark.parametrize("pool", ["ceph", pytest.param("nfs", marks=pytest.mark.soak)])
def test_vm_passes_each_drill_but_has_nothing_to_compare(pool):
    async def sequence(run):
        await step(run, "add_shared_pools")
        await create_vm(run, pool)
        assert "girginosvm ha protect" in what_if(run, "h1")
        assert await run.do("StartDrill", vm="db") == "not-replicated"
        await run.do("ArmHa")
        await step(run, "PrepareVm", vm="db", target="h2")
        for depth in ("switch", "check", "boot"):
            await step(run, "StartDrill", vm="db", depth=depth)
        assert (results(run), clones(run)) == (dict.fromkeys(("check", "boot", "switch"), "passed"), [])
        assert await run.do("StartDrill", vm="db", depth="compare") == "drill-failed"
        assert run.cluster.engine.rows("SELECT verifiable FROM replica_set") == [{"verifiable": 0}]
        assert what_if(run, "h1").startswith("restarts: on h2")
        assert "another node replaces h2" in what_if(run, "h2")
        await step(run, "PrepareVm", vm="db", target="h3")
        assert results(run) == {}

    run_sequence(sequence, node_count=3)


@pytest.mark.soak
@pytest.mark.parametrize("pool", ["ceph", "nfs"])
def test_two_nodes_boot_their_own_copies_in_one_pool_and_delete_them_after_a_crash(pool):
    async def sequence(run):
        await step(run, "add_shared_pools")
        standbys = {"db": run.cluster.node("h2"), "mail": run.cluster.node("h1")}
        for name, node in (("db", "h1"), ("mail", "h2")):
            await create_vm(run, pool, name, node)
            await step(run, "PrepareVm", vm=name)
        for name, node in standbys.items():
            node.host.state.section("guest_faults")[DRILL_VM] = "deaf"
            assert await run.do("StartDrill", vm=name, depth="boot") == ""
        await run.do("wait", seconds=5)
        guests = [node.host.domains.guest(DRILL_VM) for node in standbys.values()]
        assert sorted(guest.disks[0].path for guest in guests) == sorted(clones(run))
        for node in standbys.values():
            node.crash_agent()
            node.host.state.section("guest_faults").clear()
        await run.settle()
        assert (results(run), clones(run)) == ({"boot": "passed"}, [])

    run_sequence(sequence)
