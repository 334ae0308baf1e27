"""Hosts that lose only some of their processes, for long, and sources that fail during a migration."""

from __future__ import annotations

from itertools import combinations

from girginosvm.features.ha.failover.policy_commands import EndHold
from girginosvm.features.vm.migration.commands import MigrateVm
from tests.simulation.failover import planned_moves, shared_cluster
from tests.simulation.failover.faults import NODE_FAULTS, check_recovery

_FAULTS = {"agent": "agent-killed", "raft": "raft-link", "guard": "guard-killed", "qemu": "qemu-killed"}
SUBSETS = tuple(subset for count in range(1, len(_FAULTS) + 1) for subset in combinations(_FAULTS, count))
# The agent's silence, the slow rule and the lease of an NFS server follow each other, on clocks that may be slow.
SERVICE_LIMIT_S = 120


def lose(node, processes):
    node.cluster.steps.append(f"{node.cluster.now_s:.2f} * n{node.id[0]} loses {' '.join(processes)}")
    for process in processes:
        NODE_FAULTS[_FAULTS.get(process, process)](node)


class LastingLoss:
    """Takes random processes from a host. No repair brings them back for some minutes; only a guest may start again."""

    def __init__(self, cluster):
        self._cluster, self._node, self._processes, self._until_s = cluster, None, (), 0

    def begin(self, node=None):
        random = self._cluster.random
        self._node, self._processes = node or random.choice(self._cluster.nodes), random.choice(SUBSETS)
        self._until_s = self._cluster.now_s + random.choice((45, 90, 180))
        lose(self._node, self._processes)

    def keep(self):
        """Call this after each repair."""
        for process in self._processes if self._cluster.now_s < self._until_s else ():
            if process != "qemu":
                NODE_FAULTS[_FAULTS[process]](self._node)


def node_of(cluster, vm):
    return next(node for node in cluster.nodes if node.id == cluster.value("SELECT node FROM vm WHERE id = ?", vm))


async def wait_for_service(cluster, vm, seconds=SERVICE_LIMIT_S):
    """Return the node on which the VM has written and answered for a time that no lease outlasts."""
    since_s, last = cluster.now_s, None

    def has_served():
        nonlocal since_s, last
        nodes, count = cluster.answering(vm), cluster.acknowledged[vm]
        if last is None or len(nodes) != 1 or nodes != last[0] or count == last[1]:
            since_s = cluster.now_s
        last = nodes, count
        return cluster.now_s - since_s >= 15

    await cluster.wait_until(has_served, seconds + 15)
    return cluster.answering(vm)[0]


def fail_source_after(cluster, vm, steps, processes):
    """Let the node of a VM lose these processes, or its power, after so many further steps of the cluster."""
    source, due = node_of(cluster, vm), len(cluster.steps) + steps

    def fail():
        if len(cluster.steps) >= due:
            cluster.on_step = lambda: None
            lose(source, processes)

    cluster.on_step = fail
    fail()


async def check_lasting_loss(cluster, vm, recover):
    """Fails if a protected VM stays without service after its host has lost processes or its power, although nothing
    is repaired. Most of the time the VM is migrating then."""
    random, source = cluster.random, node_of(cluster, vm)
    cluster.run(EndHold(vm=vm))
    await cluster.run_for(max(0.25, 30 - source.monotonic_ms() / 1000))  # a host that has just booted opens nothing
    await cluster.wait_until(lambda: cluster.is_protected(vm) and cluster.is_idle())
    processes = random.choice((*SUBSETS, *[("power",), ("isolated",)] * 4))
    if migrates := random.random() < 0.7:
        target = random.choice([node for node in cluster.nodes if node is not node_of(cluster, vm)])
        cluster.run(MigrateVm(vm=vm, target=target.id))
    fail_source_after(cluster, vm, random.randint(0, 16) * migrates, processes)
    await cluster.run_for(5)
    await wait_for_service(cluster, vm)
    await recover()


def simulate(storage, scenario, seed=1):
    """Run ``scenario(cluster, vm)`` with a protected VM on ``drbd``, ``ceph`` or ``nfs``. It must recover then."""

    async def run(cluster):
        vm = await cluster.create_vm()
        result = await scenario(cluster, vm)
        await check_recovery(cluster, vm)
        return result

    if storage == "drbd":
        return planned_moves.simulate(run, seed)
    return shared_cluster.simulate(storage, scenario, seed)
