"""A node says so if its libvirt or QEMU would let a failover fail. All times are virtual."""

from __future__ import annotations

from girginosvm.features.ha.failover.queries import protection_of
from tests.simulation.failover.shared_cluster import simulate


def problem_of(cluster, node):
    return cluster.value("SELECT problem FROM pool_found WHERE pool = ? AND node = ?", cluster.pool, node.id)


def state_of(cluster, vm):
    return protection_of(cluster.engine.reader, vm).state


def test_standby_node_whose_libvirt_takes_no_key_of_ceph_reports_it():
    async def scenario(cluster, vm):
        secrets = cluster.second.state.section("secrets")
        secrets["problem"] = "client socket is closed"
        await cluster.run_for(8)
        assert (problem_of(cluster, cluster.second), state_of(cluster, vm)) == ("", "protected")
        await cluster.run_for(12)
        assert "client socket is closed" in problem_of(cluster, cluster.second)
        assert state_of(cluster, vm) != "protected" or cluster.standby_of(vm) is not cluster.second
        secrets.clear()
        await cluster.wait_until(lambda: not problem_of(cluster, cluster.second), 10)
        await cluster.wait_until(lambda: state_of(cluster, vm) == "protected", 60)

    simulate("ceph", scenario)


def test_guest_keeps_running_and_fails_over_while_its_own_libvirt_takes_no_key():
    async def scenario(cluster, vm):
        cluster.first.state.section("secrets")["problem"] = "client socket is closed"
        await cluster.run_for(90)
        assert "no VM of this pool can start" in problem_of(cluster, cluster.first)
        assert (cluster.node_of(vm), cluster.unanswered_s[vm]) == (cluster.first, 0)
        cluster.first.lose_power()
        await cluster.wait_for_service(vm, cluster.second)

    simulate("ceph", scenario)


def test_no_failover_on_nfs_relies_on_a_qemu_that_cannot_be_asked():
    async def scenario(cluster, vm):
        cluster.first.state.section("qemu")["is_missing"] = True
        await cluster.run_for(8)
        assert state_of(cluster, vm) == "protected"
        await cluster.wait_until(lambda: state_of(cluster, vm) == "unprotected", 15)
        cluster.first.state.section("qemu").clear()
        await cluster.wait_until(lambda: state_of(cluster, vm) == "protected", 40)

    simulate("nfs", scenario)
