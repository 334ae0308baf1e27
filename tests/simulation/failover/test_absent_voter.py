"""A voting node is away, so that the next failure ends the quorum, and then a host fails."""

from __future__ import annotations

import pytest

from girginosvm.features.ha.commands import PromoteReplica
from girginosvm.features.ha.queries import ListDecisions
from girginosvm.features.node.commands import ReportReachability
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.member_records import SECOND, THIRD, add_member

FOURTH = "44444444-2222-7333-8444-555555555555"


def set_witness(cluster, *, is_on):
    """Switch the witness, and report that as the real leader does. The simulated one reports only the two hosts."""
    cluster.witness_is_on = is_on
    cluster.run(ReportReachability(node=THIRD, away=not is_on), SECOND)


async def fail_witness_and_then_host(cluster):
    """Return the id of the host's VM, some time after the witness has brought the quorum back."""
    vm = await cluster.create_vm()
    set_witness(cluster, is_on=False)
    await cluster.run_for(10)
    cluster.first.lose_power()
    await cluster.run_for(30)
    set_witness(cluster, is_on=True)
    await cluster.run_for(60)
    return vm


@pytest.mark.xfail(reason="protection counts the members that are online, not their votes", raises=AssertionError)
def test_vm_keeps_running_when_standby_node_fails_while_a_voter_of_four_nodes_is_away():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        add_member(cluster.engine, FOURTH, "observer")
        set_witness(cluster, is_on=False)
        await cluster.run_for(60)
        cluster.second.lose_power()
        await cluster.run_for(30)
        before = cluster.acknowledged[vm]
        await cluster.run_for(5)
        assert cluster.answering(vm) == [cluster.first]
        assert cluster.acknowledged[vm] > before

    simulate(scenario)


def test_failover_is_held_until_a_promotion_if_witness_has_failed_before_the_host():
    async def scenario(cluster):
        vm = await fail_witness_and_then_host(cluster)
        assert cluster.answering(vm) == []
        cluster.run(PromoteReplica(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 30)

    simulate(scenario)


@pytest.mark.xfail(reason="the hold only says that the copy may lack writes", raises=AssertionError)
def test_hold_after_failure_of_witness_and_host_names_the_command_that_ends_it():
    async def scenario(cluster):
        await fail_witness_and_then_host(cluster)
        last = ListDecisions().fetch(cluster.engine.reader).items[0]
        assert "drbd promote" in repr(last)

    simulate(scenario)
