"""What is left after the faults of VMs on Ceph and NFS: lost locks, entries of the blocklist, and old guests."""

from __future__ import annotations

import pytest

from girginosvm.features.ha.shared_standby.commands import PromoteVm
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.simulation.failover.shared_cluster import KINDS, NFS_LEASE_S, simulate
from tests.simulation.failover.test_shared_faults import after_step, fail_first

pytestmark = pytest.mark.soak


def test_vm_that_has_lost_its_locks_on_nfs_without_a_takeover_says_that_it_needs_a_new_start():
    async def scenario(cluster, vm):
        cluster.change_storage(keeps_expired_locks=False)
        for node in cluster.nodes:
            cluster.cut(node, "storage")
        cluster.skip_storage_time(NFS_LEASE_S)
        await cluster.run_for(8)
        cluster.repair()
        for seconds in (15, 40):
            await cluster.run_for(seconds)
            assert "girginosvm vm stop web --force" in cluster.value("SELECT problem FROM vm_found")
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.wait_until(cluster.is_idle)
        cluster.run(StartVm(vm=vm))

    simulate("nfs", scenario)


def test_client_leaves_the_blocklist_only_after_its_qemu_has_ended(monkeypatch):
    monkeypatch.setattr("girginosvm.features.replication.shared_disks.client_reconciler.RELEASE_AFTER_MS", 3000)

    async def scenario(cluster, vm):
        (old,) = cluster.servers().clients
        cluster.first.state.broken = ("domains.power_off", "migrations.")
        cluster.second.accuse(cluster.first)
        await cluster.run_for(15)
        assert (cluster.guests(vm), list(cluster.servers().blocked_until_s)) == ([cluster.first, cluster.second], [old])
        cluster.repair()
        await cluster.wait_until(lambda: not cluster.value("SELECT 1 FROM disk_client WHERE address = ?", old), 60)
        assert not cluster.servers().blocked_until_s

    simulate("ceph", scenario)


def test_fences_of_several_vms_do_not_wait_for_each_other():
    async def scenario(cluster, vm):
        vms = [vm, *[await cluster.create_vm(f"vm{number}", memory_mb=512) for number in range(3)]]
        await fail_first(cluster)
        await cluster.run_for(2)
        assert [cluster.writer[vm] for vm in vms] == [cluster.second] * 4

    simulate("ceph", scenario)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("agent", ["hangs", "is-killed"])
def test_guest_that_has_arrived_on_a_lost_node_does_not_continue_after_a_promotion(kind, agent):
    """Such a guest has no lock yet, and its memory belongs to an earlier state of the disk."""

    async def scenario(cluster, vm):
        def lose_target():
            cluster.second.catch_up()
            cluster.cut(cluster.second)
            cluster.second.agent_hangs = True
            if agent == "is-killed":
                cluster.second.kill("agent")

        after_step(cluster, "CompleteMigration", lose_target)
        cluster.run(MigrateVm(vm=vm, target=cluster.second.id))
        await cluster.run_for(12)
        cluster.run(PromoteVm(vm=vm))
        await cluster.wait_for_service(vm, cluster.first)
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.wait_until(lambda: not cluster.first.domain(vm))
        cluster.set_cuts({cluster.second.id})
        cluster.second.agent_hangs = False
        cluster.second.start()
        await cluster.run_for(10)
        assert cluster.writer[vm] is cluster.first
        cluster.run(StartVm(vm=vm))

    simulate(kind, scenario)
