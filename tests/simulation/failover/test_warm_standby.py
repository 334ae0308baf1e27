"""The paused QEMU that a standby node keeps for each protected VM."""

from __future__ import annotations

from unittest.mock import patch

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.features.ha.failover.commands import UnprepareVm
from girginosvm.features.ha.failover.policy_commands import DisarmHa
from girginosvm.features.ha.failover.warm_standby_reconciler import KEEP_MS
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.hypervisor.lease.driver import HostLeases
from tests.simulation.failover import test_uefi_variables as uefi
from tests.simulation.failover.simulated_cluster import simulate

RUNS = "SELECT 1 FROM vm JOIN vm_found f USING (generation) WHERE f.vm = id AND id = ? AND state = 'running'"


def warm(node):
    return node.state.section("warm_standbys")


def count(cluster, step):
    return sum(line.endswith(f" {step}") for line in cluster.steps)


async def create_vm(cluster, **options):
    uefi.report_nodes(cluster)
    vm = await cluster.create_vm(**options)
    await cluster.wait_until(lambda: vm in warm(cluster.second))
    await cluster.run_for(1)
    return vm


async def fail_over(cluster, vm):
    """Return whether the start was warm or cold. The simulator checks the writes and the addresses."""
    cluster.first.lose_power()
    await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second] and cluster.value(RUNS, vm))
    assert not warm(cluster.second)
    return {"unpaused": "warm", "booted": "cold"}[cluster.second.domain(vm)["reason"]]


def test_failover_uses_the_warm_standby_and_the_old_host_gets_the_next_one():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        assert cluster.second.state.section("domains") == {}
        assert await fail_over(cluster, vm) == "warm"
        cluster.first.start()
        await cluster.wait_until(lambda: vm in warm(cluster.first))
        assert count(cluster, "warm_standbys.ensure") == 2

    simulate(scenario)


def test_end_of_a_warm_standby_keeps_the_load_that_its_node_has_measured():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        history = cluster.second.context.load_history_path(vm)
        history.parent.mkdir(parents=True, exist_ok=True)
        history.touch()
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.run_for(KEEP_MS / 1000)
        await cluster.wait_until(lambda: not warm(cluster.second))
        assert history.exists()

    simulate(scenario)


@pytest.mark.parametrize("fault", ["missing", "ended", "resumed", "outdated", "refuses the disk"])
def test_vm_starts_cold_if_its_warm_standby_is_unusable(fault):
    async def scenario(cluster):
        vm, standby = await create_vm(cluster), cluster.second
        # The node notices nothing in advance.
        standby.state.broken = ("warm_standbys.observe", *(["warm_standbys.activate"] if "disk" in fault else []))
        if fault == "missing":
            del warm(standby)[vm]
        elif fault == "outdated":
            cluster.run(ChangeVm(vm=vm, vcpu=2))
        elif fault != "refuses the disk":
            warm(standby)[vm]["power"] = "stopped" if fault == "ended" else "running"
        await cluster.run_for(1)
        assert await fail_over(cluster, vm) == "cold"
        assert "warm-standby.unusable" in standby.output.getvalue()
        assert standby.domain(vm)["live"]["vcpu"] == cluster.value("SELECT vcpu FROM vm")

    simulate(scenario)


def test_warm_standby_that_somebody_resumes_has_no_disk_and_no_network_and_is_replaced():
    async def scenario(cluster):
        vm, standby = await create_vm(cluster), cluster.second
        warm(standby)[vm]["power"] = "running"
        assert [standby.frame_filter.passes_frames(tap) for tap in warm(standby)[vm]["taps"]] == [False]
        assert not standby.answered_addresses()
        assert not cluster.links[vm].read().copies[standby.id].primary
        await cluster.wait_until(lambda: warm(standby).get(vm, {}).get("power") == "paused")
        assert await fail_over(cluster, vm) == "warm"

    simulate(scenario)


@pytest.mark.parametrize("change", ["size", "variables", "QEMU"])
def test_warm_standby_is_replaced_after_a_change(change):
    async def scenario(cluster):
        vm = await create_vm(cluster, firmware="uefi")
        await cluster.run_for(15)
        starts = count(cluster, "warm_standbys.ensure")
        if change == "size":
            cluster.run(ChangeVm(vm=vm, vcpu=2))
        elif change == "variables":
            uefi.files(cluster.first)[vm] = "entry"
        else:
            cluster.second.state.section("facts")["qemu"] = "99.0.0"
        await cluster.wait_until(lambda: count(cluster, "warm_standbys.ensure") > starts)
        await cluster.run_for(1)
        assert await fail_over(cluster, vm) == "warm"
        assert uefi.files(cluster.second) == uefi.files(cluster.first)

    simulate(scenario)


def test_warm_standby_outlasts_a_restart_of_the_agent_and_a_short_time_without_protection():
    async def scenario(cluster):
        vm, standby = await create_vm(cluster), cluster.second
        record = warm(standby)[vm]
        standby.kill("agent")
        standby.start()
        cluster.witness_is_on = False
        await cluster.wait_until(lambda: not cluster.is_protected(vm))
        await cluster.run_for(40)
        cluster.witness_is_on = True
        await cluster.wait_until(lambda: cluster.is_protected(vm))
        await cluster.run_for(3)
        assert warm(standby)[vm] is record

    simulate(scenario)


def test_warm_standby_ends_after_a_long_time_without_protection():
    """Fails if the warm standby still exists `KEEP_MS` and one minute after high availability was disarmed."""

    async def scenario(cluster):
        await create_vm(cluster)
        cluster.run(DisarmHa())
        await cluster.wait_until(lambda: not warm(cluster.second), KEEP_MS / 1000 + 60)

    simulate(scenario)


@pytest.mark.parametrize(
    "command",
    [
        lambda vm: UnprepareVm(vm=vm),
        lambda vm: StopVm(vm=vm, force=True),
        lambda vm: DestroyVm(vm=vm, force=True, purge=True),
    ],
    ids=["unprepare", "stop", "destroy"],
)
def test_warm_standby_ends_when_the_vm_cannot_need_it(command):
    """Fails if the warm standby still exists 5 s after the command's operation has ended."""

    async def scenario(cluster):
        vm = await create_vm(cluster)
        del cluster.acknowledged[vm]
        cluster.run(command(vm))
        await cluster.wait_until(cluster.is_idle)
        await cluster.wait_until(lambda: not warm(cluster.second), 5)

    simulate(scenario)


def test_live_migration_does_not_wait_for_the_reconciler_to_end_the_warm_standby():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        cluster.second.state.broken = ("warm_standbys.",)
        cluster.run(MigrateVm(vm=vm))
        await cluster.wait_until(lambda: cluster.second.domain(vm) and vm in warm(cluster.first), 60)
        assert not warm(cluster.second)

    simulate(scenario)


def test_warm_standby_exists_only_while_its_interfaces_are_closed():
    async def scenario(cluster):
        vm, standby = await create_vm(cluster), cluster.second
        # Nothing closes them again.
        with patch.object(HostLeases, "ensure", side_effect=HostError("program-failed", "nft has failed")):
            standby.lease_files.write_spec(replace(standby.lease_files.spec(vm), closed=False))
            await cluster.run_for(60)
            assert cluster.is_protected(vm)
            assert (warm(standby), count(cluster, "warm_standbys.ensure")) == ({}, 1)

    simulate(scenario)
