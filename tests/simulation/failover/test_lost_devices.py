"""A VM migrates live to its standby node when its host has lost its disk or its uplink."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node.commands import BeginMaintenance
from girginosvm.features.ha.failover.policy_commands import DisarmHa, PauseFailover
from girginosvm.features.ha.failover.queries import DrillFailover
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from girginosvm.features.ha.planned_move import failback_reconciler
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.evacuation_status import ShowEvacuation
from tests.simulation.failover.disk_faults import break_disk, fill_pool
from tests.simulation.failover.faults import FAULTS, check_recovery
from tests.simulation.failover.planned_moves import Shutdown, node_of, simulate
from tests.support.feature_engine import NODE
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import create_vm


async def create_bridged_vm(cluster, **fields):
    network = cluster.run(AddNetwork(name="lan", bridge="br-lan", kind="bridge", cidr="192.0.2.0/24"))["network"]
    return await cluster.create_vm(network=network, **fields)


def pull_cable(node):
    node.state.section("lost_uplinks")["br-lan"] = True


def plug_cable(node):
    node.state.section("lost_uplinks").clear()


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        (break_disk, "disk-lost"),
        pytest.param(fill_pool, "disk-lost", marks=pytest.mark.soak),
        (pull_cable, "uplink-lost"),
    ],
)
def test_vm_migrates_live_with_all_writes(fault, reason):
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        fault(cluster.first)
        await cluster.run_for(9)
        assert not cluster.reasons(vm)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 15)
        assert (cluster.reasons(vm), len(cluster.engine.event_texts("vm.migrated"))) == ([reason], 1)
        plug_cable(cluster.first)
        await check_recovery(cluster, vm)
        await cluster.run_for(20)
        assert (node_of(cluster, vm), cluster.value("SELECT 1 FROM lost_uplink")) == (SECOND, None)

    simulate(scenario)


def test_vm_does_not_return_to_a_host_that_has_booted_without_its_uplink():
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        await Shutdown(cluster.first).finish()
        pull_cable(cluster.first)
        cluster.first.start()
        await cluster.run_for(40)
        assert (node_of(cluster, vm), len(cluster.engine.event_texts("vm.migrated"))) == (SECOND, 1)
        plug_cable(cluster.first)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first], 20)

    simulate(scenario)


@pytest.mark.parametrize(
    "change",
    [lambda cluster: plug_cable(cluster.second), lambda cluster: pull_cable(cluster.first)],
    ids=["link-is-back", "nothing-to-lose"],
)
def test_evacuation_does_not_take_the_uplink_from_a_vm(change):
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        pull_cable(cluster.second)
        await cluster.run_for(3)
        cluster.run(BeginMaintenance(node=FIRST))
        await cluster.run_for(10)
        assert node_of(cluster, vm) == FIRST
        (item,) = ShowEvacuation(node=FIRST).fetch(cluster.engine.reader).items
        assert (item.state, item.code, "no link" in item.detail) == ("stays", "network-unavailable", True)
        change(cluster)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 40)

    simulate(scenario)


def test_guest_outlives_the_reboot_of_its_host_on_a_standby_node_without_uplink():
    """It would have no network on its own host either."""

    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        pull_cable(cluster.second)
        await cluster.run_for(3)
        shutdown = Shutdown(cluster.first)
        await shutdown.finish()
        assert (shutdown.ended, node_of(cluster, vm)) == ([], SECOND)
        cluster.first.start()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first], 40)

    simulate(scenario)


def test_migration_does_not_take_the_uplink_from_a_vm_without_replicated_disks():
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster, replicated=False)
        pull_cable(cluster.second)
        await cluster.run_for(20)
        with pytest.raises(Problem, match="has no link in network lan"):
            cluster.run(MigrateVm(vm=vm, target=SECOND))

    simulate(scenario)


def test_new_vm_comes_to_a_node_without_uplink_only_if_it_is_named():
    async def scenario(cluster):
        await create_bridged_vm(cluster, replicated=False)
        for node in (THIRD, NODE):
            cluster.run(BeginMaintenance(node=node))
        pull_cable(cluster.second)
        await cluster.run_for(20)
        network = cluster.value("SELECT id FROM network WHERE name = 'lan'")
        vms = [create_vm(cluster.engine, f"new{len(node)}", network=network, node=node)["vm"] for node in ("", SECOND)]
        assert [node_of(cluster, vm) for vm in vms] == [FIRST, SECOND]

    simulate(scenario)


def test_drill_warns_of_a_standby_node_without_uplink():
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        pull_cable(cluster.second)
        await cluster.run_for(3)
        drill = DrillFailover(vm=vm).fetch(cluster.engine.reader)
        assert (drill.would_fail_over, ["no link on second" in text for text in drill.warnings]) == (True, [True])

    simulate(scenario)


def test_vm_of_a_nat_network_migrates_when_the_uplink_of_its_host_has_no_link():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.first.state.section("lost_uplinks")["eth0"] = True
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 25)
        assert cluster.reasons(vm) == ["uplink-lost"]

    simulate(scenario)


def test_short_losses_of_the_link_move_nothing():
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        for change in (pull_cable, plug_cable) * 3:
            change(cluster.first)
            await cluster.run_for(7)
        assert (cluster.reasons(vm), len(cluster.engine.event_texts("node.uplink-lost"))) == ([], 3)

    simulate(scenario)


@pytest.mark.parametrize(
    "prepare",
    [
        lambda cluster, vm: pull_cable(cluster.second),
        lambda cluster, vm: break_disk(cluster.second),
        lambda cluster, vm: cluster.run(DisarmHa()),
        lambda cluster, vm: cluster.run(PauseFailover(vm=vm)),
    ],
    ids=["standby-uplink", "standby-disk", "disarmed", "paused"],
)
def test_vm_stays_if_it_must_not_move_or_would_gain_nothing(prepare):
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        pull_cable(cluster.first)
        prepare(cluster, vm)
        await cluster.run_for(40)
        assert (node_of(cluster, vm), cluster.reasons(vm)) == (FIRST, [])

    simulate(scenario)


def test_links_that_fail_in_turn_use_up_the_flap_budget():
    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        for node in cluster.nodes * 2:
            pull_cable(node)
            await cluster.run_for(25)
            plug_cable(node)
        assert (node_of(cluster, vm), cluster.reasons(vm)) == (SECOND, ["uplink-lost"] * 3)
        assert cluster.engine.event_texts("vm.flapping")

    simulate(scenario)


def test_vm_returns_by_itself_only_when_the_link_is_back(monkeypatch):
    monkeypatch.setattr(failback_reconciler, "PROTECTED_FOR_MS", 20_000)

    async def scenario(cluster):
        vm = await create_bridged_vm(cluster)
        cluster.run(ChangeHaSettings(vm=vm, failback=True))
        pull_cable(cluster.first)
        await cluster.run_for(70)
        assert len(cluster.engine.event_texts("vm.migrated")) == 1
        plug_cable(cluster.first)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first], 40)

    simulate(scenario)


@pytest.mark.soak
@pytest.mark.parametrize(
    "fault", ["first-power", "second-power", "drbd-link", "pair-link", "first-agent-killed", "second-disk-error"]
)
def test_fault_during_the_migration_without_a_disk_keeps_promises(fault):
    """Fails if the migration never reaches the step of the fault, two hosts ever answer for the VM, or a write is lost.
    It also fails if the VM is not protected and writing again within 300 s of the repair."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        break_disk(cluster.first)
        await cluster.run_for(9)
        at = len(cluster.steps) + after_steps
        cluster.on_step = lambda: len(cluster.steps) == at and FAULTS[fault](cluster)
        await cluster.run_for(30)
        assert len(cluster.steps) >= at, cluster.describe()
        await check_recovery(cluster, vm)

    for after_steps in range(1, 20, 2):
        simulate(scenario, seed=after_steps)
