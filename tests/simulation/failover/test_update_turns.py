"""A node restarts its services as in its turn of an update: first the guard, then Raft and the agent."""

from __future__ import annotations

import pytest

from tests.simulation.failover.simulated_cluster import simulate

FAILED_RELEASE_S = 200  # for so long an agent may be missing, until its host has returned to the old release


async def restart_guard(cluster, node, seconds):
    node.kill("guard")
    await cluster.run_for(seconds)
    node.start()
    await cluster.run_for(1)


def stop_agent_and_raft(cluster, node):
    node.kill("agent")
    cluster.set_cuts({node.id})


@pytest.mark.parametrize("side", ["first", "second"])
@pytest.mark.parametrize(("guard_s", "agent_s"), [(1, 2), (30, 10), (1, FAILED_RELEASE_S)])
def test_vm_keeps_its_host_and_its_network_and_is_protected_again(side, guard_s, agent_s):
    async def scenario(cluster):
        vm, node = await cluster.create_vm(), getattr(cluster, side)
        await restart_guard(cluster, node, guard_s)
        stop_agent_and_raft(cluster, node)
        await cluster.run_for(agent_s)
        cluster.set_cuts(())
        node.start()
        await cluster.run_for(5)
        await cluster.wait_until(lambda: cluster.is_protected(vm), 30)
        assert (cluster.answering(vm), cluster.unanswered_s[vm]) == ([cluster.first], 0)
        assert "failover" not in cluster.reasons(vm)

    simulate(scenario)


def test_vm_would_lose_its_network_if_guard_and_agent_were_down_together():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.first.kill("guard")
        stop_agent_and_raft(cluster, cluster.first)
        await cluster.run_for(16)
        assert cluster.unanswered_s[vm] > 0

    simulate(scenario)


@pytest.mark.parametrize("agent_s", [1, 60])
def test_host_that_fails_in_its_own_turn_is_failed_over(agent_s):
    """Fails if the VM does not answer on the standby node within 40 s of its host's power loss, if two hosts ever
    answer for the VM, or if an acknowledged write is lost."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        await restart_guard(cluster, cluster.first, 1)
        stop_agent_and_raft(cluster, cluster.first)
        await cluster.run_for(agent_s)
        cluster.first.lose_power()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 40)

    simulate(scenario)


def test_host_that_fails_while_its_standby_node_restarts_is_failed_over():
    """Fails if the VM does not answer on the standby node within 60 s of that node's return, if two hosts ever answer
    for the VM, or if an acknowledged write is lost."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        await restart_guard(cluster, cluster.second, 1)
        stop_agent_and_raft(cluster, cluster.second)
        await cluster.run_for(2)
        cluster.first.lose_power()
        await cluster.run_for(8)
        cluster.set_cuts(())
        cluster.second.start()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 60)

    simulate(scenario)
