"""A power failure takes the last commits of a node's database. The node must not act on what is left."""

from __future__ import annotations

import pytest

from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.power import StopVm
from tests.simulation.failover.faults import check_recovery
from tests.simulation.failover.simulated_cluster import BrokenPromise, simulate
from tests.support.member_records import FIRST, SECOND


async def boot_alone_after_migration(cluster, *, keeps_seen_entry):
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


def test_simulator_finds_the_second_guest_of_a_node_that_forgets_what_it_has_seen():
    with pytest.raises(BrokenPromise, match="two hosts answer"):
        simulate(lambda cluster: boot_alone_after_migration(cluster, keeps_seen_entry=False))


def test_host_that_boots_without_a_leader_does_not_start_a_vm_that_it_has_just_stopped():
    async def scenario(cluster):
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
