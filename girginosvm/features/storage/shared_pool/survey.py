"""Looks at all disks of a shared pool: the space that they occupy, orphans, and unknown or silent clients."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Collection, Sequence
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ObservedVolume
from girginosvm.core.host.hung_domains import NOT_RESPONDING
from girginosvm.core.host.pool_types import POOL_AWAY_CODES
from girginosvm.core.storage.kinds import kind_of
from girginosvm.features.shared import activity
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.shared_pool.known_disks import creator_of, load_known_disks
from girginosvm.features.storage.shared_pool.records import (
    FoundClient,
    OrphanDisk,
    SharedPool,
    SilentClient,
    UnknownClient,
)
from girginosvm.features.storage.shared_pool.reports import ReportPoolSurvey
from girginosvm.features.storage.shared_pool.unused_disks import ReportUnusedDisks, next_reports
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

# Few, so that a fence does not wait behind them.
_PARALLEL_QUESTIONS: Final = 4
_DISKS_OF_GUESTS: Final = """SELECT path FROM vm_disk d JOIN vm ON vm.id = d.vm LEFT JOIN vm_found f ON f.vm = d.vm
  WHERE pool = ? AND (f.state IN ('running', 'paused') OR vm.power = 'on') ORDER BY path"""
# After a restore of the center, a client may be recorded for a VM that its host has not brought back.
_RECORDED: Final = """SELECT address FROM disk_client WHERE pool = ?
  AND (state <> 'open' OR node IN (SELECT id FROM node) AND (vm = '' OR vm IN (SELECT id FROM vm))) ORDER BY address"""
# A worker of ours may have these open.
_DISKS_IN_WORK: Final = f"""SELECT path FROM vm_disk WHERE pool = ?1 AND vm IN ({activity.vms_with(*activity.ALL_WORK)})
UNION SELECT value FROM vm_task, json_each(task -> 'held_disks') ORDER BY 1"""
# Such a node may hold locks that no row explains, as that of a disk which a user has detached meanwhile.
_SILENT_NODE_WITH_GUESTS: Final = """SELECT 1 FROM shared_pool_node n WHERE n.pool = ?1
  AND (n.lost_at_ms OR n.node IN (SELECT node FROM node_away))
  AND EXISTS (SELECT 1 FROM vm JOIN vm_found f ON f.vm = vm.id JOIN vm_disk d ON d.vm = vm.id
    WHERE vm.node = n.node AND +d.pool = ?1 AND f.state IN ('running', 'paused')) LIMIT 1"""
# Each disk of a guest that should be able to write, with each recorded client of that guest.
_GUEST_CLIENTS: Final = f"""SELECT c.vm, d.path, c.address FROM disk_client c
  CROSS JOIN vm ON vm.id = c.vm AND vm.node = c.node CROSS JOIN vm_found f ON f.vm = vm.id
  CROSS JOIN vm_disk d ON d.vm = vm.id AND +d.pool = c.pool
  CROSS JOIN shared_pool_node n ON n.pool = c.pool AND n.node = c.node
  WHERE c.state = 'open' AND c.pool = ? AND NOT c.has_ended AND f.state = 'running' AND f.reason <> ?
    AND NOT n.lost_at_ms AND n.node NOT IN (SELECT node FROM node_away)
    AND NOT {activity.has_work("vm.id", activity.MIGRATION, activity.TASK)} ORDER BY c.vm, d.n, c.address"""


def names_of_guest_disks(reader: Reader, pool: str) -> frozenset[str]:
    """Return the names, without the path of the pool, of the disks that guests of this cluster may have open."""
    return frozenset(path.rpartition("/")[2] for path in reader.column(_DISKS_OF_GUESTS, (pool,)))


def may_test_locks(reader: Reader, pool: SharedPool) -> bool:
    """Return False while the test of a file lock could cost the guests of a silent host all their locks."""
    return pool.kind.fence != "lock" or not reader.one(_SILENT_NODE_WITH_GUESTS, (pool.id,))


async def find_clients(context: NodeContext, disks: Sequence[str], of_guests: Collection[str]) -> list[FoundClient]:
    """Return all clients that have one of these disks open. A disk that was deleted meanwhile has none.

    On NFS, a disk with a name in ``of_guests`` counts as locked without a test, which could end its guest.
    """
    pools = context.host.shared_pools

    async def ask(disk: str) -> list[FoundClient]:
        try:
            if kind_of(disk).fence == "lock":
                is_locked = disk.rpartition("/")[2] in of_guests or await pools.is_locked(disk)
                return [FoundClient(path=disk, address="")] if is_locked else []
            return [
                FoundClient(path=disk, address=client.address, is_connected=client.is_connected)
                for client in await pools.clients(disk)
            ]
        except HostError as error:
            if error.code in POOL_AWAY_CODES or await context.host.volumes.observe(disk.rpartition("/")[0], (disk,)):
                raise
            return []

    found = []
    for start in range(0, len(disks), _PARALLEL_QUESTIONS):
        for clients in await asyncio.gather(*map(ask, disks[start : start + _PARALLEL_QUESTIONS])):
            found += clients
    return found


def unknown_among(reader: Reader, pool: SharedPool, clients: Sequence[FoundClient]) -> list[FoundClient]:
    """Return the clients that are not recorded. On NFS those are the locks that no guest of the cluster explains."""
    if pool.kind.fence == "lock":
        expected = set(reader.column(_DISKS_OF_GUESTS, (pool.id,)))
        return [client for client in clients if client.path not in expected]
    recorded = set(reader.column(_RECORDED, (pool.id,)))
    return [client for client in clients if client.address not in recorded]


@since(level=5, before=lambda *_: tuple[SilentClient, ...]())
def _silent_among(
    reader: Reader, pool: str, disks: Collection[str], found: Sequence[FoundClient]
) -> tuple[SilentClient, ...]:
    """Return a client of each guest on Ceph that does not watch all its ``disks``, which have the clients ``found``.

    A missing client alone shows nothing: that of a detached disk stays recorded."""
    watchers = {(each.path, each.address) for each in found if each.is_connected}
    watching = {address for _, address in watchers}
    addresses: defaultdict[tuple[str, str], set[str]] = defaultdict(set)
    for row in reader.all(_GUEST_CLIENTS, (pool, NOT_RESPONDING)):
        addresses[row["vm"], row["path"]].add(row["address"])
    silent = {
        vm: min(own - watching)
        for (vm, path), own in addresses.items()
        if path in disks and own - watching and not any((path, address) in watchers for address in own)
    }
    return tuple(SilentClient(vm=vm, address=address) for vm, address in sorted(silent.items()))


async def survey(
    context: NodeContext, pool: SharedPool, volumes: Sequence[ObservedVolume], *, with_clients: bool
) -> ReportPoolSurvey:
    """Return what a pool looks like now. The database is read last, so that it has what was created meanwhile."""
    has_clients = with_clients and pool.kind.fence != "reservation"  # an array knows hosts, not who has a disk open
    disks = [each.path for each in volumes if has_clients and creator_of(each.path)]
    has_locks = pool.kind.fence == "lock"
    of_guests = await context.read(partial(names_of_guest_disks, pool=pool.id)) if disks and has_locks else ()
    clients = await find_clients(context, disks, of_guests)
    silent = () if has_locks else await context.read(lambda db: _silent_among(db, pool.id, set(disks), clients))
    known = await context.read(partial(load_known_disks, pool=pool.id))
    if clients:
        in_work = set(await context.read(lambda reader: reader.column(_DISKS_IN_WORK, (pool.id,))))
        idle = [each for each in clients if each.path not in in_work and creator_of(each.path) not in known.busy_vms]
        clients = await context.read(partial(unknown_among, pool=pool, clients=idle))
    return ReportPoolSurvey(
        pool=pool.id,
        node=context.node,
        allocated_bytes=sum(min(each.allocated_bytes, known.sizes.get(each.path, 0)) for each in volumes),
        orphans=tuple(
            OrphanDisk(path=each.path, size_bytes=each.size_bytes) for each in volumes if known.is_orphan(each.path)
        ),
        silent=silent,
        clients=tuple(
            UnknownClient(path=path, address=address)
            for path, address in sorted({(each.path, each.address) for each in clients})
        ),
    )


async def report_unused_disks(context: NodeContext, pool: SharedPool, volumes: Sequence[ObservedVolume]) -> None:
    """Report the changes among the disks of ours that no row names. A file with saved memory is no disk."""

    def load(reader: Reader) -> list[ReportUnusedDisks]:
        known = load_known_disks(reader, pool.id)
        ours = (each for each in volumes if creator_of(each.path) and not each.path.endswith(".memory"))
        unused = {each.path: each.size_bytes for each in ours if each.path not in known.sizes}
        return next_reports(reader, pool.id, context.node, pool.revision, unused)

    for report in await context.read(load):
        await context.propose(report)
