"""Faults in which the agent of a node and its guests see different things of a shared pool."""

from __future__ import annotations

import asyncio

from girginosvm.core.errors import HostError
from girginosvm.features.ha.failover.commands import UnprepareVm
from girginosvm.features.storage.shared_pool import marker
from girginosvm.features.storage.shared_pool.commands import StorePoolClaim
from girginosvm.features.storage.shared_pool.service import waiting_among
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.support.feature_engine import NODE
from tests.support.node_records import add_node
from tests.support.shared_pools import report_shared_pool


def slow_down_probes(node):
    """Let each probe of the agent take 6 s, as with a slow monitor."""
    driver = node.shared_pools

    async def probe(path):
        await asyncio.sleep(6)
        return await type(driver).probe(driver, path)

    driver.probe = probe


def break_probes(node):
    """Let only the agent get no answer. On Ceph its own connection is dead; on NFS the server is busy."""

    async def probe(path):
        await asyncio.sleep(15)
        raise HostError("pool-unavailable", f"{path}: Connection timed out")

    async def serves_data(path):
        return not path.startswith("rbd:") and await type(node.shared_pools).serves_data(node.shared_pools, path)

    node.shared_pools.probe, node.shared_pools.serves_data = probe, serves_data


def break_connections_of_guests(node):
    """Let the clients of the guests get no answer from Ceph, as when their host reaches only some OSDs."""
    if node.cluster.pool_path.startswith("rbd:"):
        for vm in node.state.section("domains"):
            node.shared_pools.set_stopped(vm, is_stopped=True)


def repair_probes(node):
    for name in ("probe", "serves_data"):
        vars(node.shared_pools).pop(name, None)


STORAGE_FAULTS = {
    "probe-slow": slow_down_probes,
    "probe-dead": break_probes,
    "guest-connection-dead": break_connections_of_guests,
}


def is_shown_as_waiting(cluster, vm):
    return vm in waiting_among(cluster.engine.reader, [vm])


def set_foreign_marker(cluster):
    """Write the marker of another cluster, as its claim does."""
    (notes,) = cluster.storage.section("notes").values()
    notes[marker.NOTE] = f"recovered {cluster.pool}"


async def claim_again(cluster):
    await cluster.wait_until(lambda: not cluster.value("SELECT is_claimed FROM shared_pool"), 30)
    cluster.run(StorePoolClaim(pool=cluster.pool, revision=cluster.value("SELECT revision FROM shared_pool")))
    for node in (NODE, *(witness for witness, _ in cluster.witnesses)):
        report_shared_pool(cluster.engine, cluster.pool, node, problem="it runs no VMs")


async def _guest_outlasts_dead_probes(cluster, vm):
    break_probes(node := cluster.node_of(vm))
    await cluster.run_for(65)
    assert cluster.node_of(vm) is node, f"a guest that writes was taken away\n{cluster.describe()}"


async def _guest_without_connection_is_shown(cluster, vm):
    for node in cluster.nodes:
        add_node(cluster.engine, node.id)  # its heartbeat, without which it would not survey the pool
    break_connections_of_guests(cluster.node_of(vm))
    await cluster.wait_until(lambda: is_shown_as_waiting(cluster, vm), 170)


async def _guest_outlasts_cut_from_nfs(cluster, vm):
    if cluster.standby_of(vm):
        cluster.run(UnprepareVm(vm=vm))
        await cluster.wait_until(lambda: not cluster.value("SELECT 1 FROM replica_set"))
    cluster.change_storage(keeps_expired_locks=True)
    cluster.cut(cluster.node_of(vm), "storage")
    cluster.skip_storage_time(3600)
    await cluster.run_for(70)
    assert not any(each.has_lost_lock for each in cluster.servers().clients.values()), "a question has ended a guest"


async def _nothing_starts_in_a_foreign_pool(cluster, vm):
    cluster.run(StopVm(vm=vm, force=True))
    await cluster.wait_until(cluster.is_idle)
    written = cluster.acknowledged[vm]
    set_foreign_marker(cluster)
    cluster.run(StartVm(vm=vm))
    await cluster.run_for(8)
    assert cluster.acknowledged[vm] == written, "a guest has started in the pool of another cluster"
    await claim_again(cluster)


async def _vm_stays_on_a_node_with_an_old_qemu(cluster, vm):
    node = cluster.node_of(vm)
    node.state.section("qemu")["is_old"] = True
    await cluster.run_for(7)
    if standby := cluster.standby_of(vm):
        standby.accuse(node)
    await cluster.run_for(5)
    assert cluster.node_of(vm) is node, "a VM was taken from a QEMU that does not lock its disks in time"
    node.state.section("qemu").clear()


_LASTING = (_guest_outlasts_dead_probes, _nothing_starts_in_a_foreign_pool)
_LASTING_ON_CEPH = (*_LASTING, _guest_without_connection_is_shown)
_LASTING_ON_NFS = (*_LASTING, _guest_outlasts_cut_from_nfs, _vm_stays_on_a_node_with_an_old_qemu)


async def cause_lasting_fault(cluster, vm):
    """Let one fault last until its effect shows, in a cluster that has recovered. Other random faults end too soon.

    The last digit of the seed chooses the fault, or none, so that a change of the code does not change the choice.
    """
    faults = _LASTING_ON_CEPH if cluster.pool_path.startswith("rbd:") else _LASTING_ON_NFS
    if fault := dict(enumerate(faults, 1)).get(cluster.seed % 10):
        await cluster.check_recovery(vm)
        cluster.steps.append(f"{cluster.now_s:.2f} * {fault.__name__}")
        await fault(cluster, vm)
