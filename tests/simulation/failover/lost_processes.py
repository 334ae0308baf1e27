"""Hosts that lose only some of their processes, for long, and sources that fail during a migration."""

from __future__ import annotations

import contextlib
from functools import partial
from itertools import combinations

from girginosvm.core.errors import Problem
from girginosvm.features.ha.failover.policy_commands import EndHold
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration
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
    if "agent" in processes:
        _break_migrations(node)


def _break_migrations(node):
    """The connection of a migration ends with the agent. libvirt then resumes the guest, if it can."""
    for vm, record in node.state.section("domains").items():
        is_leaving = node.cluster.value("SELECT 1 FROM vm_migration WHERE vm = ? AND source = ?", vm, node.id)
        if is_leaving and (record["power"], record["reason"]) == ("paused", "user"):
            record.update(power="running", reason="migration canceled")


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
    """Return the node on which the VM has written and answered for a time that no lease outlasts.

    Returns None if it waits for a guest on NFS that no agent is left to end: only a user can switch that host off.
    """
    since_s, last = cluster.now_s, None

    def has_served():
        nonlocal since_s, last
        nodes, count = cluster.answering(vm), cluster.acknowledged[vm]
        if last is None or len(nodes) != 1 or nodes != last[0] or count == last[1]:
            since_s = cluster.now_s
        last = nodes, count
        return cluster.now_s - since_s >= 15

    def is_locked_out():
        has_orphan = any(node.domain(vm) and not (node.agent or node.guard) for node in cluster.nodes)
        return has_orphan and cluster.value("SELECT 1 FROM disk_client WHERE problem GLOB '*has the disks locked*'")

    await cluster.wait_until(lambda: has_served() or is_locked_out(), seconds + 15)
    return None if is_locked_out() else cluster.answering(vm)[0]


def after_steps(cluster, count, fault):
    """Cause a fault once, after so many further steps of the cluster."""
    due = len(cluster.steps) + count

    def check():
        if len(cluster.steps) >= due:
            cluster.on_step = lambda: None
            fault()

    cluster.on_step = check
    check()


def migrate_from_failing_source(cluster, vm):
    """Ask for a migration, and let its source lose processes or its power at a random step.

    Sometimes the other nodes accuse it at once, although its kernel may still answer.
    """
    random, source = cluster.random, node_of(cluster, vm)
    cluster.transfer_s = random.choice((0.5, 4))

    def fail():
        lose(source, random.choice((*SUBSETS, *[("power",), ("raft",)] * 6, ("agent",))))
        for node in cluster.nodes if random.random() < 0.6 else ():
            if node is not source:
                node.accuse(source)

    with contextlib.suppress(Problem):
        cluster.run(MigrateVm(vm=vm, target=random.choice([node for node in cluster.nodes if node is not source]).id))
    after_steps(cluster, random.randint(0, 16), fail)


async def _wait_for_protection(cluster, vm):
    """Also wait for the report of the running guest. A VM without one is handed over, which ends its protection.

    So does a report that an earlier fault has delayed."""
    cluster.run(EndHold(vm=vm))
    delayed = list(cluster._commits)
    await cluster.wait_until(lambda: all(commit.done() for commit in delayed))
    await cluster.run_for(3)
    sql = "SELECT 1 FROM vm_found WHERE vm = ? AND state = 'running'"
    await cluster.wait_until(lambda: cluster.is_protected(vm) and cluster.is_idle() and cluster.value(sql, vm))


async def check_lasting_loss(cluster, vm):
    """Fails if a protected VM stays without service after its host has lost processes or its power, although nothing
    is repaired. Most of the time the VM is migrating then."""
    await _wait_for_protection(cluster, vm)
    if cluster.random.random() < 0.7:
        migrate_from_failing_source(cluster, vm)
    else:
        lose(node_of(cluster, vm), cluster.random.choice(SUBSETS))
    await cluster.run_for(12)
    await wait_for_service(cluster, vm)


async def lose_both_hosts_of_a_migration(cluster, vm):
    """Let the target lose its power near the end of a migration, and then the source, which stays off for long."""
    await _wait_for_protection(cluster, vm)
    random, source = cluster.random, node_of(cluster, vm)
    target, usual_delay_s = cluster.other(source), cluster.commit_delay_s

    def delay_s(command):
        if isinstance(command, CompleteMigration):
            after_steps(cluster, random.choice((0, 0, 1, 3)), partial(lose, target, ["power"]))
        return usual_delay_s(command)

    cluster.commit_delay_s, cluster.transfer_s = delay_s, 0.5
    with contextlib.suppress(Problem):
        cluster.run(MigrateVm(vm=vm))
    await cluster.run_for(random.choice((2, 3)))
    lose(source, ["power"])
    target.start()
    await cluster.run_for(140)


ENDINGS_WITH_COPIES = (*[check_lasting_loss] * 4, lose_both_hosts_of_a_migration)


def simulate(storage, scenario, seed=1, **fields):
    """Run ``scenario(cluster, vm)`` with a protected VM on ``drbd``, ``ceph`` or ``nfs``. It must recover then."""

    async def run(cluster):
        vm = await cluster.create_vm(**fields)
        result = await scenario(cluster, vm)
        await check_recovery(cluster, vm)
        return result

    if storage == "drbd":
        return planned_moves.simulate(run, seed)
    return shared_cluster.simulate(storage, scenario, seed, **fields)
