"""The host of a protected VM loses some of its processes, and nobody repairs it. All times are virtual.

Each test also fails if two guests write or answer, if a write is lost, or if the VM is not protected after the repair.
"""

from __future__ import annotations

import pytest

from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.simulation.failover.lost_processes import SUBSETS, lose, node_of, simulate, wait_for_service

STORAGES = ("drbd", "ceph", pytest.param("nfs", marks=pytest.mark.soak))


@pytest.mark.parametrize("storage", STORAGES)
def test_vm_fails_over_when_only_the_guard_and_the_kernel_of_its_host_are_left(storage):
    """So it is when the system disk fails."""

    async def scenario(cluster, vm):
        lose(cluster.first, ("agent", "raft", "qemu"))
        assert await wait_for_service(cluster, vm) is cluster.second
        assert "guard.lease-given-up" in cluster.first.output.getvalue()

    simulate(storage, scenario)


@pytest.mark.parametrize("end", ["hung-agent", "disk-error"])
def test_agent_that_hangs_and_guest_that_an_error_has_paused_count_as_lost(end):
    async def scenario(cluster, vm):
        lose(cluster.first, ("agent-hangs", "qemu") if end == "hung-agent" else ("agent",))
        if end == "disk-error":
            cluster.first.domains.pause(vm, reason="ioerror")
        assert await wait_for_service(cluster, vm) is cluster.second

    simulate("drbd", scenario)


@pytest.mark.parametrize("storage", STORAGES)
@pytest.mark.parametrize("pause", ["", "user"])
def test_host_without_its_agent_keeps_a_vm_that_has_a_guest(storage, pause):
    async def scenario(cluster, vm):
        lose(cluster.first, ("agent", "raft"))
        if pause:
            cluster.first.domains.pause(vm, reason=pause)
        await cluster.run_for(60)
        assert (node_of(cluster, vm), cluster.is_protected(vm)) == (cluster.first, True)
        assert pause or cluster.unanswered_s[vm] == 0
        await cluster.first.domains.start(vm, generation=cluster.value("SELECT generation FROM vm"), may_boot=False)

    simulate(storage, scenario)


def test_guest_that_crashes_during_a_restart_of_the_agent_starts_again_on_its_host():
    async def scenario(cluster, vm):
        lose(cluster.first, ("agent", "qemu"))
        await cluster.run_for(10)
        cluster.first.start()
        assert await wait_for_service(cluster, vm) is cluster.first
        assert cluster.reasons(vm) == []

    simulate("drbd", scenario)


def test_vm_that_is_off_stays_on_a_host_without_its_agent():
    async def scenario(cluster, vm):
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.wait_until(cluster.is_idle)
        lose(cluster.first, ("agent",))
        await cluster.run_for(60)
        assert (node_of(cluster, vm), cluster.answering(vm)) == (cluster.first, [])
        cluster.run(StartVm(vm=vm))
        assert await wait_for_service(cluster, vm) is cluster.second

    simulate("drbd", scenario)


@pytest.mark.soak
@pytest.mark.parametrize("storage", STORAGES)
@pytest.mark.parametrize("processes", SUBSETS, ids="-".join)
def test_vm_is_served_whichever_processes_its_host_loses(storage, processes):
    async def scenario(cluster, vm):
        lose(cluster.first, processes)
        node = await wait_for_service(cluster, vm)
        if {"guard", "qemu"}.isdisjoint(processes) or {"agent", "raft"}.isdisjoint(processes):
            assert node is cluster.first

    simulate(storage, scenario)
