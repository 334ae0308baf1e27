"""What the agent sees of a shared pool is not taken for a fact about its guests. All times are virtual."""

from __future__ import annotations

import pytest

from girginosvm.features.storage.shared_pool.service import disconnected_vms
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.simulation.failover import storage_faults as faults
from tests.simulation.failover.shared_cluster import KINDS, simulate
from tests.simulation.failover.storage_faults import is_shown_as_waiting


@pytest.mark.parametrize(
    ("kind", "fault"), [("ceph", "probe-dead"), ("ceph", "probe-slow"), ("nfs", "probe-dead"), ("nfs", "probe-slow")]
)
def test_guest_that_writes_all_the_time_is_not_restarted_for_a_fault_of_the_probe(kind, fault):
    async def scenario(cluster, vm):
        faults.STORAGE_FAULTS[fault](cluster.first)
        await cluster.run_for(30)
        written = cluster.acknowledged[vm]
        await cluster.run_for(2)
        assert cluster.acknowledged[vm] > written
        assert cluster.writer[vm] is cluster.first
        await cluster.run_for(33)
        assert cluster.reasons(vm) == []

    simulate(kind, scenario)


@pytest.mark.soak
def test_vm_is_taken_from_a_node_without_the_pool_when_its_guest_has_lost_the_connection_too():
    async def scenario(cluster, vm):
        faults.break_probes(cluster.first)
        await cluster.run_for(55)
        faults.break_connections_of_guests(cluster.first)
        assert await cluster.wait_for_service(vm, cluster.second, 45) >= 30
        assert cluster.reasons(vm) == ["storage-lost"]

    simulate("ceph", scenario)


@pytest.mark.soak
def test_guest_is_not_shown_as_waiting_while_only_the_monitors_are_down():
    async def scenario(cluster, vm):
        cluster.change_storage(monitors_are_down=True)
        await cluster.run_for(15)
        code = cluster.value(
            "SELECT problem_code FROM pool_found WHERE pool = ? AND node = ?", cluster.pool, cluster.first.id
        )
        assert (code, is_shown_as_waiting(cluster, vm)) == ("pool-impaired", False)

    simulate("ceph", scenario)


@pytest.mark.parametrize("end", ["restart", "reconnection"])
def test_guest_whose_own_connection_is_dead_is_shown_as_waiting(end):
    async def scenario(cluster, vm):
        faults.break_connections_of_guests(cluster.first)
        written = cluster.acknowledged[vm]
        await cluster.wait_until(lambda: is_shown_as_waiting(cluster, vm), 240)
        assert (cluster.acknowledged[vm], disconnected_vms(cluster.engine.reader, cluster.pool)) == (written, ["web"])
        if end == "restart":
            cluster.run(StopVm(vm=vm, force=True))
            await cluster.wait_until(cluster.is_idle)
            cluster.run(StartVm(vm=vm))
            await cluster.wait_for_service(vm, cluster.first)
        else:
            cluster.repair()
        await cluster.wait_until(lambda: not is_shown_as_waiting(cluster, vm), 1 if end == "restart" else 70)

    simulate("ceph", scenario)


@pytest.mark.parametrize("kind", KINDS)
def test_nodes_that_return_together_start_nothing_in_a_pool_that_another_cluster_has_claimed(kind):
    async def scenario(cluster, vm):
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.wait_until(cluster.is_idle)
        written = cluster.acknowledged[vm]
        for node in cluster.nodes:
            node.write_database_back()
            node.lose_power()
            cluster.cut(node, "raft")
        faults.set_foreign_marker(cluster)
        for node in cluster.nodes:
            node.start()
        await cluster.run_for(2)
        assert [node for node in cluster.nodes if node.shared_pools.is_connected(cluster.pool_path)] == []
        cluster.run(StartVm(vm=vm))
        cluster.set_cuts(())
        await cluster.run_for(10)
        assert cluster.acknowledged[vm] == written
        await faults.claim_again(cluster)

    simulate(kind, scenario)


@pytest.mark.parametrize("kind", KINDS)
def test_standby_node_neither_fences_nor_starts_in_a_pool_that_another_cluster_has_just_claimed(kind):
    async def scenario(cluster, vm):
        cluster.cut(cluster.first, "raft", "peers")
        await cluster.run_for(0.75)
        faults.set_foreign_marker(cluster)
        cluster.second.accuse(cluster.first)
        await cluster.run_for(10)
        assert (cluster.node_of(vm), cluster.second.domain(vm)) == (cluster.second, None)
        assert (cluster.writer.pop(vm), cluster.refused) == (cluster.first, set())
        assert cluster.first.domain(vm)
        await faults.claim_again(cluster)

    simulate(kind, scenario)


def test_start_in_a_full_pool_on_ceph_is_refused_until_there_is_room():
    async def scenario(cluster, vm):
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.wait_until(cluster.is_idle)
        cluster.change_storage(full=[cluster.pool_path])
        cluster.run(StartVm(vm=vm))
        await cluster.run_for(3)
        assert (cluster.value("SELECT problem_code FROM vm_found"), cluster.guests(vm)) == ("disk-full", [])

    simulate("ceph", scenario, prepared=False)
