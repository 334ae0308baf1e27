"""The fence covers all pools of a VM, and works in a pool only while the cluster has claimed it."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.membership.removal import RemoveMember
from tests.simulation.walk.pool_requests import ask, create_pool, create_vm, recover, servers
from tests.simulation.walk.restore import back_up, lose_cluster
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_migrations import until
from tests.simulation.walk.test_restored_center import bring_back
from tests.simulation.walk.test_shared_pools import contents, each_pool, with_shared_vm
from tests.support.shared_failover import record


def guest_clients(run):
    return run.cluster.engine.rows("SELECT * FROM disk_client WHERE vm <> '' ORDER BY generation")


def runs_on(run, node):
    return run.find_vm("db").id in run.cluster.node(node).host.running_vms()


@pytest.mark.soak
@each_pool
@with_shared_vm
async def test_vm_on_nfs_and_another_pool_starts_behind_both_fences(run, pool):
    """The fence of NFS takes longest. A LUN fences the whole host, and so has no client of the guest."""
    await step(run, "AddDisk", vm="db", size_gb=1, pool="ceph" if pool == "nfs" else "nfs")
    await step(run, "PrepareVm", vm="db", target="h2")
    await step(run, "ArmHa")
    await until(run, lambda: run.cluster.list("ListProtections")[0].state == "protected")
    written = contents(run)
    await run.do("cut_power", node="h1", seconds=25)
    assert [row["state"] for row in guest_clients(run)] == (["fencing"] if pool == "lun" else ["fenced", "fencing"])
    assert (run.find_vm("db").node, runs_on(run, "h2")) == ("h2", False)
    await until(run, lambda: runs_on(run, "h2"), 200)
    assert contents(run) == written


def test_claim_fences_an_idle_guest_whose_host_was_declared_lost_although_no_vm_starts():
    async def sequence(run):
        await create_pool(run, "ceph")
        path = await create_vm(run, "ceph")
        (client,), backup = guest_clients(run), back_up(run)
        run.cluster.node("h2").host.shared_pools.cut()
        await bring_back(run, backup, lose_cluster(run), "h1")
        run.cluster.engine.run(RemoveMember(member=client["node"], lost=True), node=run.cluster.node("h1").id)
        await run.do("wait", seconds=35)
        with servers(run) as fake:
            fake.locks.pop(path, None)  # so that Ceph does not list it
            assert client["address"] not in fake.blocked_until_s
        with pytest.raises(Problem) as refused:
            record(run.cluster.engine, run.cluster.node("h1").id, "", client["pool"], "process")
        assert refused.value.code == "pool-unclaimed"
        await ask(run, "ClaimPool", "ceph")
        await run.do("wait", seconds=15)
        with servers(run) as fake:
            assert client["address"] in fake.blocked_until_s

    run_sequence(sequence, settles=False)


@pytest.mark.parametrize("action", ["PromoteVm", "RecoverVm"])
def test_vm_of_a_node_that_a_recovery_has_left_out_is_taken_over_only_after_the_claim(action):
    async def sequence(run):
        await create_pool(run, "ceph")
        await create_vm(run, "ceph", "db")
        if action == "PromoteVm":
            await step(run, "PrepareVm", vm="db")
        (client,) = guest_clients(run)
        await run.do("cut_power", node="h2", seconds=0)
        recover(run, run.cluster.node("h1"))
        await run.do("wait", seconds=35)
        assert (await run.do(action, vm="db"), guest_clients(run)) == ("pool-unclaimed", [client])
        await ask(run, "ClaimPool", "ceph")
        await run.do("wait", seconds=8)
        assert await run.do(action, vm="db") == ""
        await until(run, lambda: runs_on(run, "h1"))
        assert client | {"state": "fenced", "since_ms": 0} in [row | {"since_ms": 0} for row in guest_clients(run)]

    run_sequence(sequence, settles=False)
