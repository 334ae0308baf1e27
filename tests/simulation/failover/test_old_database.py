"""A power failure takes the last commits of a node's database. The node must not act on what is left."""

from __future__ import annotations

import copy

import pytest

from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.ha.failover.commands import UnprepareVm
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.hypervisor.lease.driver import HostLeases
from tests.simulation.failover import shared_cluster
from tests.simulation.failover.faults import check_recovery, repair
from tests.simulation.failover.simulated_cluster import BrokenPromise, simulate
from tests.support.member_records import FIRST, SECOND


async def boot_alone_after_migration(cluster, *, keeps_seen_entry, waits_for_quorum=False):
    cluster.run(SetSafeguard(safeguard="boot-quorum", enabled=waits_for_quorum))
    vm = await cluster.create_vm(replicated=False)
    await cluster.run_for(40)
    cluster.first.state.broken = ("migrations.discard",)
    cluster.run(MigrateVm(vm=vm, target=SECOND))
    await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second])
    cluster.first.lose_power(keeps_seen_entry=keeps_seen_entry)
    cluster.set_cuts({FIRST})
    cluster.first.start()
    await cluster.run_for(30)
    assert cluster.answering(vm) == [cluster.second]
    await check_recovery(cluster, vm, replicated=False)


def test_host_that_boots_without_a_leader_does_not_start_a_vm_that_it_has_just_given_away():
    """Fails if both hosts run the VM, or if the old one keeps its copy."""
    simulate(lambda cluster: boot_alone_after_migration(cluster, keeps_seen_entry=True))


def test_host_that_has_lost_its_last_flush_waits_for_a_quorum():
    """Fails if both hosts run the VM, or if the old one keeps its copy."""
    simulate(lambda cluster: boot_alone_after_migration(cluster, keeps_seen_entry=False, waits_for_quorum=True))


def test_simulator_finds_the_second_guest_of_a_node_that_forgets_what_it_has_seen():
    with pytest.raises(BrokenPromise, match="two hosts answer"):
        simulate(lambda cluster: boot_alone_after_migration(cluster, keeps_seen_entry=False))


def test_host_that_boots_without_a_leader_does_not_start_a_vm_that_it_has_just_stopped():
    async def scenario(cluster):
        cluster.run(SetSafeguard(safeguard="boot-quorum", enabled=False))
        vm = await cluster.create_vm(replicated=False)
        await cluster.run_for(40)
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.wait_until(lambda: not cluster.answering(vm))
        cluster.first.lose_power()
        cluster.set_cuts({FIRST})
        cluster.first.start()
        await cluster.run_for(30)
        assert not cluster.answering(vm)

    simulate(scenario)


async def boot_as_former_standby_node(cluster, vm):
    """The second node has lost its last flush, so it boots as the standby node of a VM that no longer has one."""
    cluster.run(UnprepareVm(vm=vm))
    await cluster.wait_until(lambda: cluster.is_idle() and not cluster.value("SELECT 1 FROM replica"))
    cluster.second.lose_power(keeps_seen_entry=False)
    cluster.set_cuts({SECOND})
    cluster.second.start()
    await cluster.run_for(3)
    lease = cluster.second.lease_files.spec(vm)
    repair(cluster)
    await cluster.run_for(10)
    return lease


@pytest.mark.parametrize("kind", shared_cluster.KINDS)
def test_lease_from_an_old_database_does_not_close_the_interfaces_of_a_vm_that_migrates_to_the_node(kind):
    async def scenario(cluster, vm):
        await cluster.run_for(40)
        assert (await boot_as_former_standby_node(cluster, vm)).closed
        cluster.run(MigrateVm(vm=vm, target=SECOND))
        await cluster.wait_for_service(vm, cluster.second, 30)

    shared_cluster.simulate(kind, scenario)


@pytest.mark.parametrize("kind", shared_cluster.KINDS)
def test_lease_from_an_old_database_does_not_close_the_interfaces_of_a_vm_that_the_node_has_taken_over(kind):
    async def scenario(cluster, vm):
        await cluster.run_for(40)
        cluster.second.accuse(cluster.first)
        await cluster.wait_for_service(vm, cluster.second, 20)
        assert (await boot_as_former_standby_node(cluster, vm)).closed
        await cluster.wait_for_service(vm, cluster.second, 60)

    shared_cluster.simulate(kind, scenario)


def test_lease_from_an_old_database_is_removed_although_no_vm_comes_to_the_node():
    async def scenario(cluster, vm):
        await cluster.run_for(40)
        assert (await boot_as_former_standby_node(cluster, vm)).closed
        assert cluster.second.lease_files.spec(vm) is None

    shared_cluster.simulate(shared_cluster.KINDS[0], scenario)


def test_lease_without_a_part_stays_while_the_host_has_a_guest_of_a_vm_that_is_elsewhere():
    async def scenario(cluster, vm):
        await cluster.run_for(40)
        spec = await boot_as_former_standby_node(cluster, vm)
        domains = cluster.second.state.section("domains")
        cluster.idle.add(cluster.second)
        domains[vm] = copy.deepcopy(cluster.first.state.section("domains")[vm])
        await HostLeases(cluster.second.lease_files, cluster.second.frame_filter).ensure(spec)
        await cluster.run_for(70)
        assert cluster.second.lease_files.spec(vm).closed
        del domains[vm]
        await cluster.wait_until(lambda: cluster.second.lease_files.spec(vm) is None, 10)

    shared_cluster.simulate(shared_cluster.KINDS[0], scenario)


def test_old_database_sets_up_no_lease_for_a_copy_that_is_gone():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        await cluster.run_for(40)
        assert await boot_as_former_standby_node(cluster, vm) is None
        cluster.run(MigrateVm(vm=vm, target=SECOND))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 30)

    simulate(scenario)
