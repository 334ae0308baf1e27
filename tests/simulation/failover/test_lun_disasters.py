"""A LUN gets another owner: a restored or recovered cluster, or a second one.

The old hosts stay on, and reach the array. Each test also fails if two guests write, if an old writer writes again, or
if a write is lost.
"""

from __future__ import annotations

import pytest

from girginosvm.features.administration.batch.restores import RestoreVms
from girginosvm.features.backup.recovery.commands import RecoverVm
from girginosvm.features.storage.shared_pool import marker
from girginosvm.features.storage.shared_pool.commands import StorePoolClaim
from girginosvm.hypervisor.fake.lun.reservations import Nexus
from tests.simulation.failover.disasters import DisasterCluster
from tests.simulation.failover.lun_cluster import LunCluster, simulate, simulate_cluster
from tests.simulation.failover.storage_faults import claim_again
from tests.simulation.failover.test_disasters import FIRST_SEED, SEEDS, meet_disaster
from tests.support.node_records import add_node

STRANGER, ITS_KEY = Nexus("iqn.2027-01.test.fake:stranger", 0, 1), f"0x{1:016x}"


class LostLunCluster(DisasterCluster, LunCluster):
    """The cluster of ``DisasterCluster`` on a LUN."""

    def try_claim(self):
        """The claim of a LUN is never refused for an old host: it fences all of them."""
        revision = self.value("SELECT revision FROM shared_pool")
        self.run(StorePoolClaim(pool=self.pool, revision=revision), self.members[0].id)
        return True

    def check_rows(self, write):
        if write.host not in {node.shared_pools.address for node in self.lost}:  # those follow the old log
            super().check_rows(write)


@pytest.mark.parametrize("old_agents", ["work", "hang"])
@pytest.mark.parametrize("way", ["restore", "recover"])
def test_claim_fences_all_old_hosts_and_no_node_is_admitted_before_it(way, old_agents):
    async def scenario(cluster):
        await cluster.add_pool()
        vm = await cluster.create_vm(prepared=False)
        archive, unknown = list(cluster.engine.log), await cluster.create_vm("newer", prepared=False)
        orphan = cluster.value("SELECT path FROM vm_disk WHERE vm = ?", unknown)
        cluster.lun.change(write_s=2)
        await (cluster.restore(archive, "first") if way == "restore" else cluster.recover(cluster.second))
        (own,), keys = cluster.members, cluster.lun.read().reservations.all_keys()
        for node in cluster.lost:
            node.agent_hangs = old_agents == "hang"
        await cluster.run_for(10)
        assert cluster.lun.read().reservations.all_keys() == keys
        assert (cluster.guests(vm), cluster.host_of(own).devices) == ([], {})

        cluster.try_claim()
        await cluster.wait_until(lambda: cluster.value("SELECT 1 FROM listed_pool") and cluster.is_admitted(own), 60)
        await cluster.run_for(6)
        cluster.run(RestoreVms(start=True) if way == "restore" else RecoverVm(vm=vm), own.id)
        await cluster.wait_for_service(vm, own, 60)
        for node in cluster.lost:
            node.agent_hangs = False
        await cluster.run_for(10)
        assert set(cluster.lun.read().reservations.all_keys()) == {cluster.key_of(own)}
        assert cluster.first in cluster.refused
        if way == "restore":
            add_node(cluster.engine, own.id)  # its heartbeat, without which it would not survey the pool
            await cluster.wait_until(lambda: cluster.value("SELECT path FROM pool_orphan") == orphan, 140)

    async def run(cluster):
        try:
            await scenario(cluster)
        finally:
            cluster.close()

    simulate_cluster(run, create_cluster=LostLunCluster)


def test_no_node_registers_at_a_lun_that_a_second_cluster_has_claimed():
    async def scenario(cluster, vm):
        with cluster.lun.edit() as lun:
            lun.reservations.register(STRANGER, ITS_KEY)
            for node in cluster.nodes:
                lun.reservations.preempt(STRANGER, ITS_KEY, cluster.key_of(node))
            lun.notes[marker.NOTE] = f"another {cluster.pool}"
        written = cluster.acknowledged[vm]
        await cluster.run_for(20)
        assert (cluster.lun.read().reservations.all_keys(), cluster.acknowledged[vm]) == ((ITS_KEY,), written)
        await claim_again(cluster)
        await cluster.wait_for_service(vm, cluster.first, 60)
        assert ITS_KEY not in cluster.lun.read().reservations.all_keys()
        assert cluster.boots(vm) == 2, "the other cluster may have changed the disk"

    simulate(scenario, prepared=False)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_vm_outlasts_its_cluster_in_the_midst_of_random_faults(seed):
    """Fails if two guests write, if a write is lost, or if the VM does not run again with its disk."""

    async def scenario(cluster):
        cluster.lun.change(write_s=cluster.random.choice((0, 1, 4)))
        await meet_disaster(cluster, "lun")

    simulate_cluster(scenario, seed, LostLunCluster)
