"""In the midst of random faults, the center is restored on new hardware, or the cluster is recovered on one node.

`SEEDS=1 FIRST=n pytest tests/simulation/failover/test_disasters.py -m soak` repeats a seed.
"""

from __future__ import annotations

import os

import pytest

from girginosvm.core.storage.shared import NFS_DIRECTORY
from girginosvm.features.administration.batch.restores import RestoreVms
from girginosvm.features.backup.recovery.commands import RecoverVm
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.simulation.failover import simulated_cluster
from tests.simulation.failover.disasters import DisasterCluster
from tests.simulation.failover.faults import repair_node
from tests.simulation.failover.shared_cluster import KINDS
from tests.simulation.failover.storage_faults import repair_probes
from tests.simulation.failover.test_shared_sequences import changes, faults, repair_some

FIRST_SEED = int(os.environ.get("FIRST", "1"))
SEEDS = int(os.environ.get("SEEDS", "30"))


@pytest.fixture(autouse=True)
def _short_times(monkeypatch):
    monkeypatch.setattr("girginosvm.features.cluster.node.placement.REPORT_TIMEOUT_MS", 10**9)
    monkeypatch.setattr("girginosvm.features.replication.shared_disks.client_reconciler.RELEASE_AFTER_MS", 5000)


def note(cluster, text):
    cluster.steps.append(f"{cluster.now_s:.2f} * {text}")


async def cause_faults(cluster, vm):
    """Returns the log up to a random moment. The last faults are not repaired."""
    random, logs = cluster.random, [list(cluster.engine.log)]
    for number in range(random.choice((1, 2))):
        if number:
            repair_some(cluster, vm)
        for name, action in (
            random.choice([(name, action) for name, (_, action) in changes(cluster, vm).items()]),
            random.choice(list(faults(cluster, vm).items())),
        )[: random.choice((1, 2))]:
            node = random.choice(cluster.nodes)
            note(cluster, f"{name} n{node.id[0]}")
            action(node)
            await cluster.run_for(random.choice((0.25, 1, 3, 8)))
            logs.append(list(cluster.engine.log))
    return random.choice(logs)


async def claim(cluster):
    """As long as the claim is refused, the administrator cuts further old hosts off from the storage."""
    cluster.change_storage(down=[], full=[], monitors_are_down=False)
    for node in cluster.members:
        repair_node(node)
        repair_probes(node)
        cluster.stop_guests(node, is_stopped=False)
    cluster.set_cuts([link for link in cluster.cuts if any(node.id in link for node in cluster.lost)])
    cluster.commit_delay_s = lambda command: 0.01
    for node in cluster.lost:
        if cluster.random.random() < 0.7:
            cluster.cut(node)
    await cluster.run_for(6)
    if not cluster.try_claim():
        for node in cluster.lost:
            cluster.cut(node)
        await cluster.wait_until(cluster.try_claim)
    note(cluster, "claimed")
    await cluster.wait_until(lambda: cluster.value("SELECT 1 FROM listed_pool"))


async def lose_cluster(cluster, vm):
    random, names = cluster.random, dict(cluster.hosts)
    archive = await cause_faults(cluster, vm)
    last = cluster.node_of(vm)
    if random.random() < 0.5:
        note(cluster, "restore")
        await cluster.restore(archive, names[random.choice((last, *cluster.nodes)).id])
        await claim(cluster)
    else:
        note(cluster, "recover")
        await cluster.recover(random.choice([node for node in cluster.nodes if node is not last]))
        await claim(cluster)
        if (node := cluster.node_of(vm)) in cluster.lost:
            way = RecoverVm(vm=vm) if random.random() < 0.7 else RemoveMember(member=node.id, lost=True)
            cluster.run(way, cluster.members[0].id)
    if not cluster.node_of(vm):
        cluster.run(RestoreVms(start=True), cluster.members[0].id)
    for node in cluster.lost:
        if names[node.id] not in cluster._members.values() and (node is last or random.random() < 0.3):
            note(cluster, f"new host {names[node.id]}")
            cluster.join_new_host(names[node.id])
    await cluster.run_for(random.choice((1, 15, 15)))


async def switch_off_lost_targets(cluster, vm):
    """Without a leader, the target of a migration cannot know whether to end its paused guest. On NFS that guest keeps
    the disks locked, so the administrator switches its host off. Fails if the cluster does not name the locks."""
    guests = {node: node.state.section("domains").get(vm, {}) for node in cluster.lost}
    paused = [node for node, guest in guests.items() if node.is_on and guest.get("power") == "paused"]
    if paused and cluster.pool_path.startswith(NFS_DIRECTORY):
        sql = "SELECT 1 FROM disk_client WHERE problem GLOB '*has the disks locked*'"
        await cluster.wait_until(lambda: cluster.value(sql) or cluster.node_of(vm).domain(vm))
        for node in paused:
            node.lose_power()


async def meet_disaster(cluster, kind):
    try:
        await cluster.add_pool(kind)
        vm = await cluster.create_vm(prepared=cluster.random.random() < 0.5)
        await lose_cluster(cluster, vm)
        note(cluster, "the old hosts reach the storage")
        cluster.set_cuts([link for link in cluster.cuts if not link.endswith("storage")])
        for node in cluster.lost:
            repair_node(node)
            cluster.stop_guests(node, is_stopped=False)
        await cluster.run_for(5)
        # A guest may need a new start after the faults, and the old hosts must not write meanwhile or afterwards.
        for command in (StopVm(vm=vm, force=True), StartVm(vm=vm)):
            cluster.run(command, cluster.members[0].id)
            await cluster.run_for(2)
        await switch_off_lost_targets(cluster, vm)
        await cluster.wait_for_service(vm, cluster.node_of(vm))
        await cluster.run_for(5)
    finally:
        cluster.close()


@pytest.mark.soak
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_vm_outlasts_its_cluster(kind, seed):
    """Fails if two guests write, if a write is lost, or if the VM does not run again with its disk."""
    simulated_cluster.simulate(lambda cluster: meet_disaster(cluster, kind), seed, DisasterCluster)
