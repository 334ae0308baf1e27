"""After a disk error on the host of a VM, DRBD detaches that copy, and only the standby node has the guest's data."""

from __future__ import annotations

import contextlib

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.ha.commands import PromoteReplica
from girginosvm.features.ha.queries import ListProtections
from girginosvm.features.vm.commands import DestroyVm
from tests.simulation.failover.faults import FAULTS
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.member_records import FIRST


async def lose_own_disk(cluster, vm):
    cluster.links[vm].read().copies[FIRST].disk = "missing"
    await cluster.run_for(10)
    before = cluster.acknowledged[vm]
    await cluster.run_for(5)
    assert cluster.acknowledged[vm] > before


def test_deletion_without_purge_keeps_the_copy_that_has_the_data():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        await lose_own_disk(cluster, vm)
        with contextlib.suppress(Problem):  # a refusal keeps it, too
            cluster.run(DestroyVm(vm=vm, force=True))
        await cluster.run_for(20)
        assert [path for path in cluster.second.state.section("volumes") if vm in path]

    simulate(scenario)


def test_loss_of_own_disk_is_an_event():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        count = "SELECT count(*) FROM event WHERE subject_id = ?"
        before = cluster.value(count, vm)
        await lose_own_disk(cluster, vm)
        assert cluster.value(count, vm) > before

    simulate(scenario)


@pytest.mark.xfail(reason="a VM with a single copy is shown as protected", raises=AssertionError)
def test_vm_without_own_disk_is_not_shown_as_protected():
    async def scenario(cluster):
        await lose_own_disk(cluster, await cluster.create_vm())
        (status,) = ListProtections().fetch(cluster.engine.reader).items
        assert status.state != "protected"

    simulate(scenario)


def test_only_copy_is_promoted_without_force_after_link_and_host_have_failed():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        await lose_own_disk(cluster, vm)
        cluster.first.domain(vm).update(power="paused", reason="ioerror")  # as DRBD causes it without any disk
        cluster.first.state.broken = ("domains.start",)
        FAULTS["drbd-link"](cluster)
        await cluster.run_for(5)
        cluster.first.lose_power()
        await cluster.run_for(40)
        if not cluster.answering(vm):
            cluster.run(PromoteReplica(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 30)

    simulate(scenario)
