"""A voting node is away, so that the next failure ends the quorum, and then a host fails."""

from __future__ import annotations

from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.ha.failover.commands import PromoteReplica
from girginosvm.features.ha.failover.queries import ExplainFailover, ListDecisions
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.member_records import add_member

FOURTH = "44444444-2222-7333-8444-555555555555"


async def fail_witness_and_then_host(cluster):
    """Return the id of the host's VM, some time after the witness has brought the quorum back."""
    vm = await cluster.create_vm()
    cluster.witness_is_on = False
    await cluster.run_for(10)
    cluster.first.lose_power()
    await cluster.run_for(30)
    cluster.witness_is_on = True
    await cluster.run_for(60)
    return vm


def test_vm_keeps_running_when_standby_node_fails_while_a_voter_of_four_nodes_is_away():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        add_member(cluster.engine, FOURTH, "observer")
        cluster.witness_is_on = False
        await cluster.run_for(60)
        cluster.second.lose_power()
        await cluster.run_for(30)
        before = cluster.acknowledged[vm]
        await cluster.run_for(5)
        assert cluster.answering(vm) == [cluster.first]
        assert cluster.acknowledged[vm] > before

    simulate(scenario)


def test_vm_fails_over_while_a_node_without_vote_is_away():
    """Fails if the VM does not answer on the standby node within 40 s of its host's power loss, if two hosts ever
    answer for the VM, or if an acknowledged write is lost."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        add_member(cluster.engine, FOURTH, "observer")
        cluster.run(ReportReachability(node=FOURTH, away=True))
        await cluster.run_for(60)
        cluster.first.lose_power()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 40)

    simulate(scenario)


def test_vm_is_protected_again_when_witness_is_back():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.witness_is_on = False
        await cluster.wait_until(lambda: not cluster.is_protected(vm), 10)
        cluster.witness_is_on = True
        await cluster.wait_until(lambda: cluster.is_protected(vm), 10)
        assert cluster.unanswered_s[vm] == 0

    simulate(scenario)


def test_vm_fails_over_when_the_quorum_is_back_if_witness_and_host_have_failed_together():
    """Fails if the VM does not answer on the standby node within 30 s of the witness's return, if two hosts ever answer
    for the VM, or if an acknowledged write is lost."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.witness_is_on = False
        await cluster.run_for(2)
        cluster.first.lose_power()
        await cluster.run_for(30)
        cluster.witness_is_on = True
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 30)

    simulate(scenario)


def test_failover_is_held_until_a_promotion_if_witness_has_failed_before_the_host():
    async def scenario(cluster):
        vm = await fail_witness_and_then_host(cluster)
        assert cluster.answering(vm) == []
        cluster.run(PromoteReplica(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 30)

    simulate(scenario)


def test_hold_after_failure_of_witness_and_host_names_the_command_that_ends_it():
    async def scenario(cluster):
        vm = await fail_witness_and_then_host(cluster)
        reader = cluster.engine.reader
        for text in (
            ListDecisions().fetch(reader).items[0].text,
            ExplainFailover(vm=vm).fetch(reader).decision,
            cluster.engine.event_texts("vm.failover-held")[-1],
        ):
            assert "girginosvm vm recover --from-replica" in text
            assert "voting node was away (third)" in text

    simulate(scenario)
