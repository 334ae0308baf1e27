"""With a replication network, a host can lose the cluster and its guests' network while DRBD and leases go on."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.ha.failover.commands import PromoteReplica
from girginosvm.features.ha.failover.policy_commands import DisarmHa, PauseFailover
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.hypervisor.lease.files import LeaseFiles
from tests.simulation.failover.faults import FAULTS, add_routed_network, check_recovery, isolate, lose_main_card
from tests.simulation.failover.planned_moves import node_of, simulate
from tests.simulation.failover.test_lost_devices import create_bridged_vm, pull_cable
from tests.support.member_records import FIRST, SECOND


async def create_routed_vm(cluster):
    return await cluster.create_vm(network=add_routed_network(cluster))


async def create_vpc_vm(cluster):
    command = AddNetwork(name="private", bridge="br-private", kind="vpc", cidr="10.9.0.0/24")
    return await cluster.create_vm(network=cluster.run(command)["network"])


@pytest.mark.parametrize(
    "create_vm",
    [create_bridged_vm, create_routed_vm, create_vpc_vm, lambda cluster: cluster.create_vm()],
    ids=["bridge", "routed", "vpc", "nat"],
)
def test_vm_leaves_a_host_whose_main_card_has_lost_its_link(create_vm):
    async def scenario(cluster):
        vm = await create_vm(cluster)
        lose_main_card(cluster.first)
        await cluster.run_for(9)
        assert node_of(cluster, vm) == FIRST
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 20)
        assert cluster.reasons(vm)[-1] == "offered"
        await check_recovery(cluster, vm)

    simulate(scenario)


def test_lost_offers_do_not_keep_a_vm_on_a_host_without_its_main_card(monkeypatch):
    record_offer = LeaseFiles.record_offer

    async def scenario(cluster):
        def record_some(files, vm, at_ms):
            if cluster.now_s % 7 < 3.5:
                record_offer(files, vm, at_ms)

        vm = await create_bridged_vm(cluster)
        monkeypatch.setattr(LeaseFiles, "record_offer", record_some)
        lose_main_card(cluster.first)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 40)
        assert cluster.reasons(vm)[-1] == "offered"

    simulate(scenario)


def test_agent_that_starts_without_its_main_card_offers_the_vm_too():
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        lose_main_card(cluster.first)
        cluster.first.kill("agent")
        await cluster.run_for(1)
        cluster.first.start()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 30)
        assert cluster.reasons(vm)[-1] == "offered"

    simulate(scenario)


def test_vm_leaves_a_host_that_has_lost_the_cards_of_both_networks():
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        lose_main_card(cluster.first)
        isolate(cluster.first)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 30)
        assert cluster.reasons(vm)[-1] == "failover"

    simulate(scenario)


@pytest.mark.parametrize(("reason", "node"), [("crashed", SECOND), ("shutdown", FIRST)])
def test_guest_that_cannot_start_again_leaves_a_host_without_a_leader_unless_it_has_shut_itself_down(reason, node):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        FAULTS["first-raft-link"](cluster)
        cluster.first.state.broken = ("domains.start",)
        cluster.first.domains.kill(vm, reason=reason)
        await cluster.run_for(50)
        assert (node_of(cluster, vm), bool(cluster.answering(vm))) == (node, node == SECOND)

    simulate(scenario)


@pytest.mark.parametrize(
    "prepare",
    [
        lambda cluster, vm: lose_main_card(cluster.second),
        lambda cluster, vm: pull_cable(cluster.second),
        lambda cluster, vm: cluster.run(PauseFailover(vm=vm)),
        lambda cluster, vm: cluster.run(DisarmHa()),
    ],
    ids=["whole-switch", "standby-uplink", "paused", "disarmed"],
)
def test_offer_that_nobody_can_take_leaves_the_vm_its_other_networks(prepare):
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        prepare(cluster, vm)
        await cluster.run_for(3)
        lose_main_card(cluster.first)
        await cluster.run_for(60)
        assert (node_of(cluster, vm), cluster.unanswered_s[vm]) == (FIRST, 0)
        cluster.set_cuts({FIRST})  # the links return, and the first node is the last to reach the others
        for node in cluster.nodes:
            node.state.section("lost_uplinks").clear()
        await cluster.run_for(30)
        assert (node_of(cluster, vm), cluster.unanswered_s[vm]) == (FIRST, 0)

    simulate(scenario)


@pytest.mark.parametrize("fault", ["first-raft-link", "drbd-link"])
def test_vm_stays_when_only_the_cluster_network_or_only_the_replication_network_fails(fault):
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        FAULTS[fault](cluster)
        await cluster.run_for(60)
        assert (node_of(cluster, vm), cluster.unanswered_s[vm]) == (FIRST, 0)

    simulate(scenario)


def test_user_takes_a_protected_vm_with_all_writes_from_a_host_whose_link_passes_nothing():
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        FAULTS["first-raft-link"](cluster)
        await cluster.run_for(30)
        with pytest.raises(Problem) as refusal:
            cluster.run(PromoteReplica(vm=vm))
        assert (refusal.value.code, "--force" in refusal.value.hint) == ("replica-connected", True)
        cluster.run(PromoteReplica(vm=vm, force=True))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 30)
        assert cluster.reasons(vm)[-1] == "forced"
        await check_recovery(cluster, vm)

    simulate(scenario)
