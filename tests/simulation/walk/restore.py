"""Backs the database of a simulated cluster up, loses the cluster, and restores it on one of its hosts."""

from __future__ import annotations

import itertools
from typing import NamedTuple

from girginosvm.core.log_entries import Entry
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from tests.simulation.walk import join
from tests.simulation.walk.cluster import Cluster


class Backup(NamedTuple):
    """The log up to the time of a backup, from which the same database arises."""

    entries: list[Entry]


def back_up(run):
    return Backup(list(run.cluster.engine.log))


def lose_cluster(run, exports=()):
    """Stop all agents, as if the quorum were lost. Returns each host with what its database has, by name.

    ``exports`` has those of hosts whose database is older, since they have failed before.
    """
    run._read_results()  # later events are lost with the cluster
    hosts = {node.name: (node, dict(exports).get(node.name) or join.detach(node)) for node in run.cluster.nodes}
    run.cluster.leader.kill()
    return hosts


async def restore(run, backup, node, exported):
    """Restore a backup on a host, which brings its own VMs. ``run`` continues with the restored cluster."""
    world, old = run.world, run.cluster
    cluster = Cluster(world)
    cluster.keyring, engine = old.keyring, cluster.engine
    for entry in backup.entries[len(engine.log) :]:
        engine._apply(entry)
    engine._numbers = itertools.count(backup.entries[-1].index + 1)
    old.engine.close()
    old.nodes, member = [], world.new_id()
    run.cluster = cluster
    run.audit._checked_index[cluster] = backup.entries[-1].index
    first = RestoreCluster(
        member=member, name=node.name, restore=world.new_id(), backup="b", backup_at_ms=1, backup_index=1
    )
    engine.ahead_ms = world.monotonic_ms()
    request = run.audit.new_request("RecordRecovery")  # like that, it ends the work of others
    engine.run(first, node=member, actor=request.user, reason=request.reason)
    addresses = {"address": "192.0.2.250:1995", "api": "192.0.2.250:1996"}
    await cluster.report("DescribeMember", member=cluster.witness, name="new-witness", witness=True, **addresses)
    await join.arrive(world, node, cluster, member, exported)
