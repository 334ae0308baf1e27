"""The entry that a node needs before it starts a guest costs a start one entry at most, and a failover none."""

from __future__ import annotations

from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.simulation.failover import shared_cluster
from tests.simulation.failover.faults import _kill_qemu
from tests.simulation.failover.simulated_cluster import simulate


def confirmations(cluster):
    """Return the number of these entries since the last call."""
    count = sum(step.endswith(" ConfirmNode") for step in cluster.steps)
    cluster.steps.clear()
    return count


def test_start_costs_one_entry_which_concurrent_starts_share_and_a_crash_costs_none():
    async def scenario(cluster):
        async def wait_for(vms, count):
            await cluster.wait_until(lambda: cluster.is_idle() and sum(map(bool, map(cluster.answering, vms))) == count)

        vms = [await cluster.create_vm(f"vm{number}", replicated=False, memory_mb=64) for number in range(6)]
        assert confirmations(cluster) == len(vms)
        cluster.run(StopVm(vm=vms[0], force=True))
        await wait_for(vms, len(vms) - 1)
        cluster.run(StartVm(vm=vms[0]))
        await wait_for(vms, len(vms))
        assert confirmations(cluster) == 1
        _kill_qemu(cluster.first)
        await wait_for(vms, len(vms))
        assert confirmations(cluster) == 0
        cluster.commit_delay_s = lambda command: 0.5
        cluster.first.lose_power()
        cluster.first.start()
        await wait_for(vms, len(vms))
        assert 1 <= confirmations(cluster) <= 2

    simulate(scenario)


async def fail_over(cluster, vm):
    await cluster.run_for(5)
    confirmations(cluster)
    cluster.first.lose_power()
    await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second])
    await cluster.run_for(10)
    assert confirmations(cluster) == 0


def test_failover_costs_no_entry():
    """Fails if the standby node of replicated disks, or of disks on Ceph or NFS, sends one."""

    async def scenario(cluster):
        await fail_over(cluster, await cluster.create_vm())

    simulate(scenario)
    for kind in shared_cluster.KINDS:
        shared_cluster.simulate(kind, fail_over)
