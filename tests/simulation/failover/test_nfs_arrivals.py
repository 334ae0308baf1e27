"""A guest that has migrated on NFS never continues with disks that another guest has used since."""

from __future__ import annotations

import asyncio
import contextlib
from unittest.mock import patch

import pytest

from girginosvm.features.ha.failover.queries import protection_of
from girginosvm.features.ha.shared_standby.commands import PromoteVm
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.simulation.failover.shared_cluster import NFS_LEASE_S, simulate


@contextlib.asynccontextmanager
async def promoted_while_target_hangs(cluster, vm, call, *links):
    """Migrate a VM. Its target loses these links just before a call of its driver, which waits until the block ends."""
    target, hangs, wakes = cluster.second, asyncio.Event(), asyncio.Event()
    apply_faults = target.state.apply_faults

    async def hang(name):
        if name == call:
            hangs.set()
            await wakes.wait()
        await apply_faults(name)

    with patch.object(target.state, "apply_faults", hang):
        cluster.run(MigrateVm(vm=vm, target=target.id))
        await cluster.wait_until(hangs.is_set)
        await cluster.run_for(1)  # two reconcilers resume a guest, and both get to this call
        target.agent_hangs = True
        cluster.cut(target, *links)
        await cluster.run_for(12)
        cluster.run(PromoteVm(vm=vm))
        cluster.skip_storage_time(NFS_LEASE_S)
        yield
    cluster.set_cuts({target.id})
    target.agent_hangs = False
    wakes.set()


@pytest.mark.parametrize("call", ["domains.start", pytest.param("domains.lock_disks", marks=pytest.mark.soak)])
def test_old_guest_does_not_write_when_its_agent_wakes_and_the_disk_is_unlocked(call):
    async def scenario(cluster, vm):
        async with promoted_while_target_hangs(cluster, vm, call):
            await cluster.wait_for_service(vm, cluster.first)
            cluster.run(StopVm(vm=vm, force=True))
            await cluster.wait_until(lambda: not cluster.first.domain(vm))
        await cluster.run_for(5)
        assert cluster.writer[vm] is cluster.first
        cluster.run(StartVm(vm=vm))

    simulate("nfs", scenario)


@pytest.mark.soak
def test_takeover_waits_for_a_guest_that_has_arrived_in_a_qemu_which_cannot_lock_early():
    async def scenario(cluster, vm):
        with patch.object(cluster.second.domains, "lock_disks", lambda vm: asyncio.sleep(0)):
            async with promoted_while_target_hangs(cluster, vm, "domains.start", "raft"):
                await cluster.run_for(15)
                assert cluster.guests(vm) == [cluster.second]
        await cluster.wait_for_service(vm, cluster.first)

    simulate("nfs", scenario)


def test_vm_does_not_fail_over_from_a_node_whose_qemu_cannot_lock_early_until_that_is_upgraded():
    async def scenario(cluster, vm):
        cluster.first.state.section("qemu")["is_old"] = True
        await cluster.wait_until(lambda: protection_of(cluster.engine.reader, vm).state == "unprotected", 10)
        assert "install QEMU 10" in protection_of(cluster.engine.reader, vm).detail
        cluster.second.accuse(cluster.first)
        await cluster.run_for(5)
        assert cluster.node_of(vm) is cluster.first
        cluster.first.state.section("qemu").clear()
        await cluster.wait_until(lambda: protection_of(cluster.engine.reader, vm).state == "protected", 10)

    simulate("nfs", scenario)
