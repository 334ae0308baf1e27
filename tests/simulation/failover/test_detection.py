"""Which faults the fast rule takes for the failure of a host, and which it does not."""

from __future__ import annotations

import asyncio
import itertools
from types import SimpleNamespace

import pytest

from girginosvm.features.ha.failover.policy_commands import ArmHa
from girginosvm.features.replication.protection.failover_policy import dead_after_ms
from tests.simulation.failover import simulated_node
from tests.simulation.failover.faults import BETWEEN_NODES, FAULTS, check_recovery, isolate
from tests.simulation.failover.simulated_cluster import simulate
from tests.simulation.failover.simulated_probes import create_liveness_reconciler
from tests.support.member_records import FIRST, SECOND


@pytest.fixture(autouse=True)
def _fast_rule(monkeypatch):
    monkeypatch.setattr(simulated_node, "RECONCILERS", (*simulated_node.RECONCILERS, create_liveness_reconciler))


async def create_watched_vm(cluster):
    vm = await cluster.create_vm()
    await cluster.run_for(1)
    return vm


def node_of(cluster, vm):
    return cluster.value("SELECT node FROM vm WHERE id = ?", vm)


async def cut_off(cluster, node, seconds):
    isolate(node)
    await cluster.run_for(seconds)
    cluster.set_cuts(())
    await cluster.run_for(1)


async def seconds_until_start(cluster, vm):
    start_s = cluster.now_s
    await cluster.wait_until(lambda: cluster.second.domain(vm), 60)
    return cluster.now_s - start_s


def assert_nothing_happened(cluster, vm):
    assert (cluster.probes.accused, node_of(cluster, vm)) == (set(), FIRST)


@pytest.mark.parametrize("fault", ["first-power", "first-isolated"])
def test_failed_host_is_taken_over_by_the_fast_rule(fault):
    async def scenario(cluster):
        vm = await create_watched_vm(cluster)
        FAULTS[fault](cluster)
        await cluster.run_for(0.75)
        assert_nothing_happened(cluster, vm)
        assert await seconds_until_start(cluster, vm) <= 1.5  # virtual time
        await cluster.run_for(25)
        await check_recovery(cluster, vm)
        assert dead_after_ms(cluster.engine.reader) == 800  # that was no gap

    simulate(scenario)


def test_gap_of_half_a_second_moves_nothing_and_is_learned():
    async def scenario(cluster):
        vm = await create_watched_vm(cluster)
        await cut_off(cluster, cluster.first, 0.5)
        assert_nothing_happened(cluster, vm)
        assert cluster.unanswered_s[vm] == 0
        assert 900 <= dead_after_ms(cluster.engine.reader) <= 1400

    simulate(scenario)


def test_reload_of_firewalld_that_lets_only_the_leases_pass_moves_nothing():
    """The standby node grants no lease once DRBD has lost its connection, but the requests are still signs of life."""

    async def scenario(cluster):
        vm = await create_watched_vm(cluster)
        cluster.probes.firewall = "drop"
        cluster.set_cuts({FIRST, "drbd", "migration"})
        await cluster.run_for(3)
        cluster.probes.firewall = ""
        cluster.set_cuts(())
        await cluster.run_for(1)
        assert_nothing_happened(cluster, vm)
        assert dead_after_ms(cluster.engine.reader) == 800
        await check_recovery(cluster, vm)

    simulate(scenario)


def test_gap_of_two_seconds_causes_one_failover_and_the_next_one_none():
    async def scenario(cluster):
        vm = await create_watched_vm(cluster)
        await cut_off(cluster, cluster.first, 2)
        await check_recovery(cluster, vm)
        assert node_of(cluster, vm) == SECOND
        assert 3600 <= dead_after_ms(cluster.engine.reader) <= 4700  # the clock may be 8 % wrong
        assert len(cluster.engine.event_texts("node.network-gap")) == 1
        await cluster.run_for(8)
        await cut_off(cluster, cluster.second, 2)
        await check_recovery(cluster, vm)
        assert (cluster.probes.accused, node_of(cluster, vm)) == ({FIRST}, SECOND)

    simulate(scenario)


@pytest.mark.parametrize("gap_s", [0, 0.5])
def test_host_that_boots_within_stale_after_has_had_no_gap(gap_s):
    async def scenario(cluster):
        vm = await create_watched_vm(cluster)
        await cut_off(cluster, cluster.first, gap_s)
        before_ms = dead_after_ms(cluster.engine.reader)
        assert (before_ms > 800) == (gap_s > 0)
        cluster.first.lose_power()
        await cluster.run_for(10)
        await check_recovery(cluster, vm)
        assert (node_of(cluster, vm), dead_after_ms(cluster.engine.reader)) == (SECOND, before_ms)

    simulate(scenario)


def test_loss_of_half_the_packets_is_no_failure():
    """The node has also lost Raft, so that the leader would agree.

    One probe in four is answered. The others are lost 24 in a row, as they are by chance after one answer in 1,000.
    """

    async def scenario(cluster):
        vm = await create_watched_vm(cluster)
        cluster.probes.losses = itertools.cycle([True] * 24 + [False] * 8)
        cluster.set_cuts({FIRST, "lease"})
        await cluster.run_for(15)
        assert_nothing_happened(cluster, vm)
        assert 800 < dead_after_ms(cluster.engine.reader) < 1600  # there were gaps, and none has reached 800 ms

    simulate(scenario)


@pytest.mark.parametrize("firewall", ["drop", "answer"])
def test_firewall_that_drops_or_answers_probes_leaves_the_slow_rule(firewall):
    async def scenario(cluster):
        vm = await create_watched_vm(cluster)
        cluster.probes.firewall = firewall
        cluster.set_cuts({FIRST})  # only its lease requests show that the node works
        await cluster.run_for(2.5)
        cluster.set_cuts(())
        await cluster.run_for(2)
        assert_nothing_happened(cluster, vm)
        cluster.first.lose_power()
        assert await seconds_until_start(cluster, vm) > 15
        assert not cluster.probes.accused

    simulate(scenario)


def test_host_that_only_the_standby_node_misses_is_not_accused():
    """Its entry that ends the protection comes late."""

    async def scenario(cluster):
        vm = await create_watched_vm(cluster)
        cluster.commit_delay_s = lambda command: 2.5
        cluster.set_cuts(BETWEEN_NODES)
        await cluster.wait_until(lambda: not cluster.is_protected(vm))
        assert_nothing_happened(cluster, vm)

    simulate(scenario)


def test_pause_of_the_standby_node_accuses_nobody(monkeypatch):
    """The probe before the pause is lost, and the leader would agree."""

    async def scenario(cluster):
        async def sleep(seconds):
            await asyncio.sleep(seconds)
            while cluster.second.agent_hangs:  # noqa: ASYNC110 - the time is virtual
                await asyncio.sleep(0.01)

        monkeypatch.setattr("girginosvm.features.replication.liveness.monitor.asyncio", SimpleNamespace(sleep=sleep))
        vm = await create_watched_vm(cluster)
        cluster.set_cuts({FIRST, "lease"})
        cluster.probes.firewall = "drop"
        await asyncio.sleep(0.11)
        cluster.second.agent_hangs = True
        await cluster.run_for(5)
        cluster.second.agent_hangs = False
        await asyncio.sleep(0.2)
        cluster.probes.firewall = ""
        await check_recovery(cluster, vm)
        assert_nothing_happened(cluster, vm)

    simulate(scenario)


def test_standby_node_that_is_cut_off_and_returns_accuses_nobody_and_learns_nothing():
    async def scenario(cluster):
        vm = await create_watched_vm(cluster)
        await cut_off(cluster, cluster.second, 5)
        await check_recovery(cluster, vm)
        assert_nothing_happened(cluster, vm)
        assert dead_after_ms(cluster.engine.reader) == 800

    simulate(scenario)


@pytest.mark.parametrize("seconds", [1, 60])
def test_nodes_that_lose_each_other_and_return_5_s_apart_cause_no_failover(seconds):
    async def scenario(cluster):
        vm = await create_watched_vm(cluster)
        FAULTS["all-links"](cluster)
        await cluster.run_for(seconds)
        cluster.set_cuts({FIRST, *BETWEEN_NODES})
        cluster._contact_s[FIRST] = cluster.now_s  # a new leader counts from its election
        await cluster.run_for(5)
        await check_recovery(cluster, vm)
        assert_nothing_happened(cluster, vm)

    simulate(scenario)


def test_cluster_without_the_fast_rule_waits_for_the_slow_one():
    async def scenario(cluster):
        vm = await create_watched_vm(cluster)
        cluster.run(ArmHa(dead_after="off"))
        await cluster.run_for(2)
        cluster.first.lose_power()
        assert await seconds_until_start(cluster, vm) > 15
        assert not cluster.probes.accused

    simulate(scenario)
