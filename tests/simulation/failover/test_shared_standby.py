"""What a VM on a shared pool needs from a standby node that changes: planned moves, its firmware, and its leases."""

from __future__ import annotations

import asyncio

import pytest

from girginosvm.features.ha.failover.commands import CreateReplicas, UnprepareVm
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from girginosvm.features.ha.planned_move import failback_reconciler
from girginosvm.features.ha.shared_standby.commands import PromoteVm
from tests.simulation.failover.planned_moves import RECONCILERS, Shutdown
from tests.simulation.failover.shared_cluster import SPARE, SharedCluster, simulate
from tests.simulation.failover.test_handover import crash_for_good
from tests.simulation.failover.test_shared_faults import fail_first
from tests.simulation.failover.test_uefi_variables import report_nodes
from tests.support.member_records import FIRST, SECOND


@pytest.fixture
def planned_moves(monkeypatch):
    each_once = dict.fromkeys((*SharedCluster.further_reconcilers, *RECONCILERS))
    monkeypatch.setattr(SharedCluster, "further_reconcilers", tuple(each_once))


async def promote_beside_a_granting_standby(cluster, vm):
    cluster.idle.add(cluster.first)  # so that the fence does not pause the old guest
    cluster.second.kill("agent")
    cluster.cut(cluster.first, "raft")
    await cluster.wait_until(lambda: cluster.value("SELECT 1 FROM node_away WHERE node = ?", FIRST))
    cluster.run(PromoteVm(vm=vm, node=SPARE))
    await cluster.run_for(22)
    assert cluster.spare.domain(vm)
    assert cluster.answering(vm) == [cluster.first]
    cluster.second.start()
    await cluster.wait_for_service(vm, cluster.spare, 15)


def test_third_node_opens_the_interfaces_after_the_last_grant_of_the_standby_node():
    """Fails if two hosts answer for the VM, or if it does not get its network afterwards."""
    simulate("ceph", promote_beside_a_granting_standby)


@pytest.mark.soak
def test_two_hosts_answer_without_that_wait(monkeypatch):
    monkeypatch.setattr("girginosvm.features.replication.shared_disks.service.awaited_grantor", lambda db, vm: "")
    with pytest.raises(AssertionError, match="two hosts answer"):
        simulate("ceph", promote_beside_a_granting_standby)


@pytest.mark.soak
@pytest.mark.usefixtures("planned_moves")
@pytest.mark.parametrize(("kind", "migrates"), [("ceph", True), ("ceph", False), ("nfs", False)])
def test_vm_leaves_a_host_that_shuts_down_and_returns(kind, migrates):
    async def scenario(cluster, vm):
        cluster.transfer_s = 0.5 if migrates else 12
        shutdown = Shutdown(cluster.first, migration_timeout_s=8)
        await shutdown.finish()
        await cluster.wait_for_service(vm, cluster.second, 20)
        assert shutdown.ended == ([] if migrates else [vm])
        await cluster.wait_until(lambda: cluster.standby_of(vm) is cluster.spare and cluster.is_protected(vm), 20)
        cluster.transfer_s = 0.5
        cluster.first.start()
        await cluster.wait_for_service(vm, cluster.first, 60)

    simulate(kind, scenario)


@pytest.mark.soak
@pytest.mark.usefixtures("planned_moves")
def test_vm_fails_back_to_a_node_that_is_no_longer_its_standby(monkeypatch):
    monkeypatch.setattr(failback_reconciler, "PROTECTED_FOR_MS", 10_000)

    async def scenario(cluster, vm):
        cluster.run(ChangeHaSettings(vm=vm, failback=True))
        cluster.first.lose_power()
        await cluster.wait_until(lambda: cluster.standby_of(vm) is cluster.spare and cluster.is_protected(vm), 30)
        cluster.first.start()
        assert await cluster.wait_for_service(vm, cluster.first, 40) >= 10

    simulate("ceph", scenario)


@pytest.mark.soak
def test_uefi_variables_and_tpm_follow_a_failover():
    async def scenario(cluster, _):
        report_nodes(cluster)
        vm = await cluster.create_vm("secure", prepared=False, firmware="uefi", tpm=True)
        cluster.run(CreateReplicas(vm=vm, target=SECOND, secret="secret"))
        await cluster.wait_until(lambda: cluster.is_protected(vm), 20)
        for section in ("uefi_variables", "tpms"):
            cluster.first.state.section(section)[vm] = "key"
        await cluster.run_for(3)
        await fail_first(cluster)
        await cluster.wait_for_service(vm, cluster.second, 30)
        assert [cluster.second.state.section(each)[vm] for each in ("uefi_variables", "tpms")] == ["key", "key"]

    simulate("ceph", scenario)


def test_unprepared_vm_keeps_running_and_leaves_nothing_on_its_standby_node():
    async def scenario(cluster, vm):
        cluster.run(UnprepareVm(vm=vm))
        await cluster.run_for(6)
        assert cluster.answering(vm) == [cluster.first]
        assert not cluster.value("SELECT 1 FROM replica_set")
        assert not any(node.lease_files.specs() or node.state.section("warm_standbys") for node in cluster.nodes)

    simulate("ceph", scenario)


@pytest.mark.soak
def test_vm_fails_over_to_the_node_that_has_replaced_a_standby_without_its_uplink():
    async def scenario(cluster, vm):
        # A late copy of a request for a lease would look like a sign of life, and rightly delay the failover.
        asyncio.get_running_loop().datagram_delays = lambda: [0.001]
        cluster.second.state.section("lost_uplinks")["eth0"] = True
        await cluster.wait_until(lambda: cluster.standby_of(vm) is cluster.spare and cluster.is_protected(vm), 55)
        cluster.first.lose_power()
        assert await cluster.wait_for_service(vm, cluster.spare) < 30

    simulate("ceph", scenario)


@pytest.mark.parametrize("kind", ["ceph", pytest.param("nfs", marks=pytest.mark.soak)])
def test_vm_that_cannot_start_moves_to_its_standby_node(kind):
    async def scenario(cluster, vm):
        crash_for_good(cluster.first, vm)
        await cluster.wait_for_service(vm, cluster.second, 60)
        assert len(cluster.engine.event_texts("vm.start-failed")) == 1

    simulate(kind, scenario)


def test_standby_node_that_grants_no_lease_is_replaced():
    async def scenario(cluster, vm):
        cluster.cut(cluster.second, "peers")
        await cluster.wait_until(lambda: cluster.standby_of(vm) is cluster.spare and cluster.is_protected(vm), 70)
        assert cluster.answering(vm) == [cluster.first]

    simulate("ceph", scenario)


@pytest.mark.soak
def test_node_that_gets_no_lease_at_all_tries_each_standby_node_once():
    async def scenario(cluster, vm):
        cluster.cut(cluster.first, "peers")
        await cluster.run_for(150)
        assert (cluster.standby_of(vm), len(cluster.engine.event_texts("vm.standby-set"))) == (cluster.spare, 2)

    simulate("ceph", scenario)
