"""After a failover, a VM returns to its former node on request, or by itself if it is set to."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.ha.failover.commands import UnprepareVm
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from girginosvm.features.ha.planned_move import failback_reconciler
from girginosvm.features.ha.planned_move.failback_commands import FailBack
from girginosvm.features.ha.planned_move.failback_service import former_node
from girginosvm.features.vm.migration.commands import MigrateVm
from tests.simulation.failover.faults import check_recovery
from tests.simulation.failover.planned_moves import Shutdown, node_of, simulate
from tests.support.member_records import FIRST, SECOND


@pytest.fixture(autouse=True)
def _wait_one_minute(monkeypatch):
    monkeypatch.setattr(failback_reconciler, "PROTECTED_FOR_MS", 60_000)


async def fail_over(cluster, node, *vms):
    node.lose_power()
    await cluster.wait_until(lambda: all(cluster.answering(vm) == [cluster.other(node)] for vm in vms))


def test_vms_stay_after_a_failover_until_a_user_asks_and_only_those_return():
    async def scenario(cluster):
        vm, moved = [await cluster.create_vm(name) for name in ("web", "moved")]
        cluster.run(MigrateVm(vm=moved))
        await cluster.wait_until(lambda: node_of(cluster, moved) == SECOND and cluster.is_idle())
        await fail_over(cluster, cluster.first, vm)
        await check_recovery(cluster, vm)
        await cluster.run_for(80)
        assert (node_of(cluster, vm), former_node(cluster.engine.reader, vm)) == (SECOND, "first")
        assert [cluster.run(FailBack(node=node))["vms"] for node in (SECOND, FIRST)] == [[], ["web"]]
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first], 30)
        await check_recovery(cluster, vm)
        assert (node_of(cluster, moved), cluster.run(FailBack(node=FIRST))["vms"]) == (SECOND, [])

    simulate(scenario)


def test_request_waits_for_a_node_that_is_still_off():
    """Fails if the request is refused while the former node is off, or if the VM does not answer there within 60 s of
    that node's start."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        await fail_over(cluster, cluster.first, vm)
        cluster.run(FailBack(node=FIRST))
        await cluster.run_for(20)
        cluster.first.start()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first], 60)

    simulate(scenario)


def test_vm_returns_by_itself_only_after_protection_without_a_gap():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        assert cluster.run(ChangeHaSettings(vm=vm, failback=True))["failback"]
        await fail_over(cluster, cluster.first, vm)
        await check_recovery(cluster, vm)
        await cluster.run_for(40)
        cluster.set_cuts({"drbd"})
        await cluster.wait_until(lambda: not cluster.is_protected(vm))
        await check_recovery(cluster, vm)
        await cluster.run_for(50)
        assert node_of(cluster, vm) == SECOND
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first], 30)
        await cluster.run_for(80)
        assert (node_of(cluster, vm), cluster.reasons(vm).count("failover")) == (FIRST, 1)

    simulate(scenario)


def test_vm_that_has_failed_over_twice_is_back_already():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        for node in cluster.nodes:
            await fail_over(cluster, node, vm)
            await check_recovery(cluster, vm)
        assert [cluster.run(FailBack(node=node))["vms"] for node in (FIRST, SECOND)] == [[], []]

    simulate(scenario)


def test_request_ends_when_a_failover_brings_the_vm_back():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        await fail_over(cluster, cluster.first, vm)
        await check_recovery(cluster, vm)
        cluster.run(FailBack(node=FIRST))
        for node in (cluster.second, cluster.first):
            await fail_over(cluster, node, vm)
            await check_recovery(cluster, vm)
        await cluster.run_for(40)
        assert node_of(cluster, vm) == SECOND

    simulate(scenario)


def test_former_node_outlasts_the_reboot_of_the_new_one():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        await fail_over(cluster, cluster.first, vm)
        await check_recovery(cluster, vm)
        await Shutdown(cluster.second).finish()
        assert node_of(cluster, vm) == FIRST
        cluster.second.start()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 60)
        assert former_node(cluster.engine.reader, vm) == "first"

    simulate(scenario)


def test_setting_keeps_the_priority_and_ends_with_the_replication():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.run(ChangeHaSettings(vm=vm, priority=7))
        for is_on in (True, False, True):
            settings = cluster.run(ChangeHaSettings(vm=vm, failback=is_on))
            assert (settings["priority"], settings["failback"]) == (7, is_on)
        await fail_over(cluster, cluster.first, vm)
        await check_recovery(cluster, vm)
        cluster.acknowledged.clear()  # the simulator does not copy the counter to new disks
        cluster.run(UnprepareVm(vm=vm))
        await cluster.wait_until(lambda: not cluster.value("SELECT 1 FROM replica"))
        assert not cluster.value("SELECT 1 FROM failback_vm UNION SELECT 1 FROM former_node")
        with pytest.raises(Problem) as raised:
            cluster.run(ChangeHaSettings(vm=vm, failback=True))
        assert raised.value.code == "not-replicated"

    simulate(scenario)
