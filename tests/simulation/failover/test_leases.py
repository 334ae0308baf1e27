"""Only the host of a protected VM answers for its addresses, and it does so without a pause."""

from __future__ import annotations

import asyncio

import pytest

from girginosvm.features.network.commands import AddNetwork
from girginosvm.hypervisor.fake.leases import FakeFrameFilter
from tests.simulation.failover.faults import FAULTS
from tests.simulation.failover.simulated_cluster import simulate

ADDRESS = "203.0.113.10"


def answers_arp(node):
    """Whether the host has a proxy entry for the address, and no rule drops its answers."""
    networks = node.state.section("routing").get("networks", ())
    own = [each["addresses"] for network in networks for each in network.get("endpoints", ()) if not each["node"]]
    return any(ADDRESS in addresses for addresses in own) and node.frame_filter.passes_frames(ADDRESS)


@pytest.mark.xfail(reason="after a boot, proxy entries are added without a lease or a quorum", raises=AssertionError)
def test_host_that_boots_with_old_database_does_not_answer_for_routed_address():
    async def scenario(cluster):
        network = cluster.run(AddNetwork(name="public", bridge="br-public", kind="routed", cidr="203.0.113.8/29"))
        vm = await cluster.create_vm(network=network["network"], address=ADDRESS)
        assert [answers_arp(node) for node in cluster.nodes] == [True, False]
        cluster.first.lose_power()
        cluster.first.state.section("routing").clear()  # the kernel forgets its routes
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second])
        FAULTS["first-raft-link"](cluster)
        cluster.first.start()
        await cluster.run_for(120)
        assert [answers_arp(node) for node in cluster.nodes] == [False, True]

    simulate(scenario)


@pytest.mark.xfail(reason="nft is called once for each VM, so the last leases end first", raises=AssertionError)
def test_all_vms_stay_connected_when_guard_of_standby_node_stops_and_nft_is_slow(monkeypatch):
    """In virtual time, a call for each of these 12 VMs takes as long as one for each of 300 VMs on a real host."""
    enforce = FakeFrameFilter.enforce

    async def enforce_slowly(self, taps):
        await asyncio.sleep(0.5)
        await enforce(self, taps)

    async def scenario(cluster):
        vms = [await cluster.create_vm(f"vm{number}", memory_mb=64) for number in range(12)]
        monkeypatch.setattr(FakeFrameFilter, "enforce", enforce_slowly)
        await cluster.run_for(5)
        cluster.unanswered_s.clear()
        cluster.second.kill("guard")
        await cluster.run_for(25)
        assert [cluster.unanswered_s[vm] for vm in vms] == [0] * len(vms)

    simulate(scenario)
