"""Backs the database of a simulated cluster up, loses the cluster, and restores it on one of its hosts."""

from __future__ import annotations

import itertools
from typing import NamedTuple

from girginosvm.core.log_entries import Entry
from girginosvm.daemon.raft_process.restore import rows_in_entries
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.cluster_restore.origin import RecordOrigin
from girginosvm.features.backup.recovery.lost_vms import describe_all
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.shared.restore_pause import present_line
from tests.simulation.walk import join
from tests.simulation.walk.cluster import Cluster
from tests.simulation.walk.pool_requests import ask


class Backup(NamedTuple):
    """The log up to the time of a backup, from which the same database arises."""

    entries: list[Entry]
    at_ms: int


def back_up(run):
    return Backup(list(run.cluster.engine.log), run.cluster.engine.log[-1].timestamp_ms)


def lose_cluster(run, exports=()):
    """Stop all agents, as if the quorum were lost. Returns each host with what its database has, by name.

    ``exports`` has those of hosts whose database is older, since they have failed before.
    """
    run._read_results()  # later events are lost with the cluster
    hosts = {node.name: (node, dict(exports).get(node.name) or join.detach(node)) for node in run.cluster.nodes}
    run.cluster.leader.kill()
    return hosts


def _continue_from(run, backup):
    """Let ``run`` continue with a cluster that has the database of a backup, and no hosts yet."""
    old, cluster = run.cluster, Cluster(run.world, run.cluster.id)
    cluster.keyring, engine = old.keyring, cluster.engine
    for entry in backup.entries[len(engine.log) :]:
        engine._apply(entry)
    engine._numbers = itertools.count(backup.entries[-1].index + 1)
    engine.ahead_ms = run.world.monotonic_ms()
    old.engine.close()
    old.nodes, run.cluster = [], cluster
    run.audit._checked_index[cluster] = backup.entries[-1].index
    return cluster


def forget_later_entries(run, backup, survivor):
    """Let the cluster continue with the database of a node that has no entry from after a backup."""
    run._read_results()
    run.cluster.leader.kill()
    survivor.cluster = _continue_from(run, backup)
    survivor.cluster.nodes = [survivor]


async def restore(run, backup, node, exported):
    """Restore a backup on a host, which brings its own VMs. ``run`` continues with the restored cluster."""
    world, cluster = run.world, _continue_from(run, backup)
    engine, member = cluster.engine, world.new_id()
    rows, origin = describe_all(engine.reader), RecordOrigin(line_s=present_line(engine.reader))
    first = RestoreCluster(
        member=member,
        name=node.name,
        restore=world.new_id(),
        backup="b",
        backup_at_ms=backup.at_ms,
        backup_index=1,
        former=node.id,
    )
    request = run.audit.new_request("RecordRecovery")  # like that, it ends the work of others
    engine.run(first, node=member, actor=request.user, reason=request.reason)
    for command in (origin, *rows_in_entries(rows)):
        engine.run(command, node=member)
    addresses = {"address": "192.0.2.250:1995", "api": "192.0.2.250:1996"}
    await cluster.report("DescribeMember", member=cluster.witness, name="new-witness", witness=True, **addresses)
    await join.arrive(world, node, cluster, member, exported)


async def install_host(run, name):
    """Return other hardware, freshly installed under this name and ready to join, with what its database has."""
    spare = await Cluster.create(run.world, node_count=1)
    (node,) = spare.nodes
    await run.do("wait", seconds=5)
    exported, node.name = join.detach(node), name
    spare.close()
    return node, exported


async def restore_without_h2(run, archive, pool):
    """Take the steps of disaster-recovery.md up to the claim. h2 is off for good, and the storage has survived."""
    hosts = lose_cluster(run)
    hosts["h2"][0].lose_power()
    await restore(run, archive, *hosts["h1"])
    await run.do("wait", seconds=20)
    run.cluster.engine.run(RemoveMember(member=hosts["h2"][0].id, lost=True))
    await run.do("wait", seconds=130)
    await ask(run, "ClaimPool", pool)
    await run.do("wait", seconds=20)
