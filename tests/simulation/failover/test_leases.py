"""Only the host of a protected VM answers for its addresses, and it does so without a pause."""

from __future__ import annotations

import asyncio

import pytest

from girginosvm.daemon.shutdown_moves import wait_for_end_of_grants
from girginosvm.features.ha.failover.policy_commands import ArmHa, DisarmHa
from girginosvm.features.network.ipam.announcements import AnnounceVm
from girginosvm.features.vm.hardware.interfaces import AddInterface
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.hypervisor.fake.leases import FakeFrameFilter
from tests.simulation.failover.faults import FAULTS, add_routed_network, check_recovery, isolate
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.member_records import FIRST, SECOND

ADDRESS = "203.0.113.10"


def answers_arp(cluster):
    return [ADDRESS in node.answered_addresses() for node in cluster.nodes]


async def boot_without_leader(cluster):
    FAULTS["first-raft-link"](cluster)
    cluster.first.start()
    await cluster.run_for(120)


@pytest.mark.parametrize("is_deleted", [False, True])
def test_host_that_boots_with_old_database_does_not_answer_for_routed_address(is_deleted):
    async def scenario(cluster):
        vm = await cluster.create_vm(network=add_routed_network(cluster), address=ADDRESS)
        assert answers_arp(cluster) == [True, False]
        cluster.first.lose_power()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second])
        if is_deleted:
            cluster.run(DestroyVm(vm=vm, force=True, purge=True))
        await boot_without_leader(cluster)
        assert answers_arp(cluster) == [False, not is_deleted]

    simulate(scenario)


@pytest.mark.parametrize("replicated", [True, False])
def test_source_that_boots_without_the_end_of_a_migration_does_not_answer(replicated):
    async def scenario(cluster):
        vm = await cluster.create_vm(network=add_routed_network(cluster), address=ADDRESS, replicated=replicated)
        cluster.on_step = lambda: cluster.steps[-1].endswith("CompleteMigration") and cluster.first.lose_power()
        cluster.run(MigrateVm(vm=vm, target=SECOND))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second])
        await boot_without_leader(cluster)
        assert answers_arp(cluster) == [False, True]

    simulate(scenario)


def test_host_answers_again_after_a_boot_when_the_vm_is_still_its_own():
    async def scenario(cluster):
        vm = await cluster.create_vm(network=add_routed_network(cluster), address=ADDRESS)
        cluster.first.lose_power()
        await cluster.run_for(1)
        await check_recovery(cluster, vm)
        await cluster.run_for(1)
        assert answers_arp(cluster) == [True, False]

    simulate(scenario)


def test_isolated_host_does_not_repeat_an_announcement_that_it_cannot_report():
    async def scenario(cluster):
        vm = await cluster.create_vm(network=add_routed_network(cluster), address=ADDRESS)
        cluster.run(AnnounceVm(vm=vm))
        cluster.first.catch_up()
        isolate(cluster.first)
        await cluster.run_for(1)
        assert cluster.first.state.section("sent")["announce"]
        await cluster.run_for(200)
        assert cluster.answering(vm) == [cluster.second]
        assert not cluster.first.state.section("sent")["announce"]

    simulate(scenario)


@pytest.mark.parametrize("fault", ["first-drbd-programs-fail", "first-isolated"])
def test_guest_gets_no_new_interface_that_its_lease_lacks(fault):
    """Either fault keeps the node from changing the lease."""

    async def scenario(cluster):
        network, vm = add_routed_network(cluster), await cluster.create_vm()
        FAULTS[fault](cluster)
        await cluster.run_for(2)
        cluster.run(AddInterface(vm=vm, network=network, address=ADDRESS))
        cluster.first.catch_up()
        await cluster.run_for(3)
        isolate(cluster.first)
        await cluster.wait_until(lambda: cluster.second.domain(vm))
        assert (cluster.first.open_taps(vm), cluster.first.answered_addresses()) == (set(), set())
        await check_recovery(cluster, vm)

    simulate(scenario)


def test_interface_that_is_added_to_a_protected_vm_needs_the_lease():
    async def scenario(cluster):
        network, vm = add_routed_network(cluster), await cluster.create_vm()
        taps = cluster.first.open_taps(vm)
        cluster.run(AddInterface(vm=vm, network=network, address=ADDRESS))
        await cluster.wait_until(lambda: cluster.is_idle() and answers_arp(cluster) == [True, False])
        assert cluster.first.open_taps(vm) > taps
        isolate(cluster.first)
        await cluster.wait_until(lambda: cluster.second.domain(vm))
        await cluster.run_for(1)
        assert (cluster.first.open_taps(vm), answers_arp(cluster)) == (set(), [False, True])

    simulate(scenario)


def test_guest_can_write_and_shut_down_when_all_other_hosts_are_off_first():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.witness_is_on = False
        for node in cluster.nodes:
            node.shutdown.begin()
        waiting = asyncio.create_task(wait_for_end_of_grants(cluster.second.lease_files, cluster.second, 180))
        await cluster.wait_until(waiting.done, 15)
        cluster.second.lose_power()
        await cluster.run_for(60)
        written = cluster.acknowledged[vm]
        await cluster.run_for(1)
        assert (cluster.acknowledged[vm] > written, cluster.unanswered_s[vm]) == (True, 0)

    simulate(scenario)


def test_standby_node_that_shuts_down_ends_the_protection_before_it_goes_off():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.second.shutdown.begin()
        waiting = asyncio.create_task(wait_for_end_of_grants(cluster.second.lease_files, cluster.second, 180))
        await cluster.wait_until(waiting.done, 15)
        assert not cluster.is_protected(vm)
        assert not cluster.links[vm].read().copies[FIRST].fencing
        cluster.second.lose_power()
        await check_recovery(cluster, vm)
        assert cluster.unanswered_s[vm] == 0

    simulate(scenario)


def test_vm_of_a_host_that_shuts_down_stays_protected_and_fails_over():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.first.shutdown.begin()
        await cluster.run_for(90)
        assert cluster.unanswered_s[vm] == 0
        cluster.first.lose_power()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second])

    simulate(scenario)


def test_all_vms_stay_connected_when_guard_of_standby_node_stops_and_nft_is_slow(monkeypatch):
    """In virtual time, a call for each of these 12 VMs takes as long as one for each of 300 VMs on a real host."""
    enforce = FakeFrameFilter.enforce

    async def enforce_slowly(self, *subjects):
        await asyncio.sleep(0.5)
        await enforce(self, *subjects)

    async def scenario(cluster):
        vms = [await cluster.create_vm(f"vm{number}", memory_mb=64) for number in range(12)]
        monkeypatch.setattr(FakeFrameFilter, "enforce", enforce_slowly)
        await cluster.run_for(5)
        cluster.unanswered_s.clear()
        cluster.second.kill("guard")
        await cluster.run_for(25)
        assert [cluster.unanswered_s[vm] for vm in vms] == [0] * len(vms)

    simulate(scenario)


def test_protection_returns_if_the_lease_was_old_only_between_two_checks(monkeypatch):
    """The checks are 10 s apart here. Both find a fresh lease, and the rounds between them find an old one."""
    monkeypatch.setattr("girginosvm.features.replication.protection.lease_watch._INTERVAL_S", 10)

    async def scenario(cluster):
        vm = await cluster.create_vm()
        await cluster.wait_until(lambda: cluster.now_s >= 11)
        cluster.run(DisarmHa())
        cluster.set_cuts({"lease"})
        await cluster.run_for(4)
        cluster.run(ArmHa())
        await cluster.run_for(2)
        assert not cluster.is_protected(vm)
        cluster.set_cuts(())
        await cluster.wait_until(lambda: cluster.is_protected(vm), 5)

    simulate(scenario)
