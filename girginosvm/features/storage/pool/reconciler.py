"""Creates the pools of this node, reports their space, and deletes retained disks."""

from __future__ import annotations

import asyncio
import os
from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ObservedDomain, PoolFacts, PowerState
from girginosvm.core.host.pool_types import POOL_AWAY_CODES, PoolHistory, accept_command
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.system.storage_threads import real_path
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.large_inputs import compute
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.pool.acceptance import MAX_LOST, ReportAcceptance
from girginosvm.features.storage.pool.bookings import Bookings, load_bookings
from girginosvm.features.storage.pool.commands import ReportDisk, ReportPool
from girginosvm.features.storage.pool.local_pools import LocalPool, load_pools, vms_only_here
from girginosvm.features.storage.pool.records import RetainedDisk, find_pool, find_retained_disk, user_of_disk
from girginosvm.features.storage.shared_pool import service as shared_pools
from girginosvm.features.storage.shared_pool.marker_checks import require_own_pools
from girginosvm.hypervisor.storage import pool_users
from girginosvm.state.reader import Reader

# Free space changes all the time. Smaller changes are not worth a log entry.
_REPORT_STEP_BYTES: Final = 256 * MIB
_RETRY_S: Final = 1.0
# A pool that is not mounted is checked at this interval.
_AWAY_RETRY_S: Final = 5.0
# A deletion for which no operation waits is repeated for this time. After that the disk is retained, so that a user can
# forget it.
_DELETION_LIMIT_MS: Final = 60 * 60_000
_SNAPSHOT_VOLUMES: Final = """SELECT d.id, d.path FROM disk_kept d JOIN pool ON pool.id = d.pool
  WHERE node = ? AND pool.path = ? AND d.path IN (SELECT path FROM snapshot_volume WHERE n >= 0) ORDER BY d.id"""


def _is_awaited(reader: Reader, disk: str) -> bool:
    return bool(reader.one("SELECT 1 FROM operation WHERE subject_id = ? AND state = 'running' LIMIT 1", (disk,)))


def _has_to_wait(reader: Reader, disk: RetainedDisk) -> bool:
    """Return whether a shared disk must not be deleted now: a VM on any node has it, or its pool cannot be used."""
    return disk.is_shared and bool(
        user_of_disk(reader, disk.node, disk.path)
        or not shared_pools.is_claimed(reader, disk.pool)
        or (shared_pools.lost_at_ms(reader, disk.pool, disk.node) and not _is_awaited(reader, disk.id))
    )


def _is_outdated(reader: Reader, domain: ObservedDomain) -> bool:
    return bool(reader.one("SELECT 1 FROM vm WHERE id = ? AND generation > ?", (domain.id, domain.generation)))


async def _resolve(queue: WorkQueue, path: str) -> str:
    """Return a path without symbolic links, or as it is if its file system does not answer."""
    if kind_of(path).reach == "cluster":
        return path
    try:
        return await queue.ask_pool(os.path.dirname(path), partial(asyncio.to_thread, real_path, path))
    except HostError:
        return path


class StorageReconciler:
    """Creates the pools' directories, removes what a crash has left in them, and reports their space."""

    name = "storage"
    watched_tables = (
        "pool",
        "pool_acceptance",
        "shared_pool_node",
        "disk_kept",
        *own_vms("vm_disk", "vm_migration", "replica", "snapshot"),
    )
    resync_s = 20.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._cleaned: set[str] = set()
        self._last_pools: set[str] | None = None  # the IDs of the pools in the last round
        self._last_bookings: Bookings | None = None
        self._failing_since_ms: dict[str, int] = {}  # by the ID of a disk that could not be deleted

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round: first every pool, then the disks to delete."""
        active = queue.active()  # first: the rows of these disks may be older than the end of their deletion
        pools, bookings = await self._context.read(
            lambda reader: (load_pools(reader, self._context), load_bookings(reader, self._context))
        )
        paths: set[str] = set()
        codes: dict[str, str] = {}
        for pool, history in pools:
            is_first = pool.path not in paths  # pools that share a directory count its volumes once
            paths.add(pool.path)
            # A pool that was added a moment ago is what is at its path now, even if a removed one was there before.
            is_added = is_first and self._last_pools is not None and pool.id not in self._last_pools
            is_accepted = pool.acceptance is not None or (is_added and not history.disks)
            report = await self._observe(
                pool, replace(history, is_accepted=is_accepted), bookings if is_first else None, queue
            )
            with queue.isolate(f"pool {pool.path}"):
                await self._report(pool, report, bookings)
            codes[pool.id] = report.problem_code
        self._last_pools, self._last_bookings = {pool.id for pool, _ in pools}, bookings
        if not await self._delete_disks(queue, active, codes):
            return _RETRY_S
        return _AWAY_RETRY_S if {"pool-unavailable", "pool-locked"} & set(codes.values()) else None

    async def _delete_disks(self, queue: WorkQueue, active: frozenset[str], codes: dict[str, str]) -> bool:
        """Start the deletions that users have asked for, and return whether none has to be tried again.

        A disk that an unmanaged VM uses by now, for example after `virt-install --import`, is not deleted. A disk that
        was taken from a managed VM waits until the domain of that VM is defined without it. One whose pool
        is not mounted waits for the pool. ``codes`` has the problem of each pool.
        """

        def disks_to_delete(reader: Reader) -> list[RetainedDisk]:
            sql = "SELECT * FROM disk_kept WHERE node = ? ORDER BY id"  # level 1 has no column `deleting`
            return [
                disk
                for disk in reader.load(RetainedDisk, sql, (self._context.node,))
                if disk.deleting and disk.id not in active and not _has_to_wait(reader, disk)
            ]

        rows: list[RetainedDisk] = await self._context.read(disks_to_delete)
        for disk in self._failing_since_ms.keys() - active - {row.id for row in rows}:
            del self._failing_since_ms[disk]
        if not rows:
            return True
        domains = await self._context.host.domains.observe()
        if unknown := [domain.name for domain in domains if domain.power is PowerState.UNKNOWN]:
            raise HostError(
                "libvirt-timeout",
                phrase("no disk is deleted while libvirt does not describe {unknown}", unknown=unknown[0]),
            )
        users = {await _resolve(queue, disk.path): domain for domain in domains for disk in domain.disks if disk.path}
        is_done = True
        for row in rows:
            user = users.get(await _resolve(queue, self._context.host_path(row.path)))
            if user is not None and await self._context.read(partial(_is_outdated, domain=user)):
                is_done = False
            elif codes.get(row.pool) not in POOL_AWAY_CODES or await self._context.read(
                partial(_is_awaited, disk=row.id)
            ):
                queue.submit(row.id, partial(self._delete_disk, row, user))
        return is_done

    async def _delete_disk(self, row: RetainedDisk, user: ObservedDomain | None) -> None:
        path, problem = self._context.host_path(row.path), None
        if user:
            problem = HostError(
                "disk-taken",
                phrase("cannot delete {path}: the unmanaged VM {user} uses it", path=path, user=user.name),
            )
        else:
            try:
                if not await read_after_own_entry(self._context, partial(self._is_due, row)):
                    return
                await require_own_pools(self._context, (row.pool,) if row.is_shared else ())
                await self._context.host.volumes.remove(path)
            except HostError as error:
                if self._is_repeated(row, error) and not await self._context.read(partial(_is_awaited, disk=row.id)):
                    raise
                problem = error
        detail = problem.detail if problem else ""
        if detail and (pool := await self._context.read(lambda reader: find_pool(reader, row.pool))):
            detail = self._with_names(detail, pool.name)
        await self._context.propose(
            ReportDisk(
                disk=row.id,
                node=self._context.node,
                problem_code=problem.code if problem else "",
                problem=detail[:1000],
            )
        )

    def _is_due(self, row: RetainedDisk, reader: Reader) -> bool:
        """Return whether a disk is still to be deleted. Raises HostError while this node does not reach its shared
        pool."""
        sql = "SELECT problem FROM pool_found WHERE pool = ? AND node = ?"
        if row.is_shared and (problem := reader.value(sql, (row.pool, self._context.node))):
            raise HostError("pool-unavailable", problem)
        return find_retained_disk(reader, row.id) == row and not _has_to_wait(reader, row)

    def _is_repeated(self, row: RetainedDisk, error: HostError) -> bool:
        """Return whether a deletion that has failed is tried again, if no user waits for it."""
        now_ms = self._context.clock.monotonic_ms()
        return (
            error.code in POOL_AWAY_CODES
            or now_ms - self._failing_since_ms.setdefault(row.id, now_ms) < _DELETION_LIMIT_MS
        )

    def _with_names(self, problem: str, pool: str) -> str:
        """Put the names of a pool and of this node into the command that a driver's problem recommends."""
        return problem.replace(accept_command(), accept_command(pool, self._context.node_name))

    async def _observe(
        self, pool: LocalPool, history: PoolHistory, bookings: Bookings | None, queue: WorkQueue
    ) -> ReportPool:
        """Create or recognize one pool, and return the report on it. Without ``bookings`` no volumes are counted."""
        volumes = self._context.host.volumes
        path = self._context.host_path(pool.path)

        async def measure() -> tuple[int, PoolFacts]:
            await volumes.ensure_pool(path, history)
            if self._announces_itself(path):
                await asyncio.to_thread(pool_users.announce, Path(path), self._context.node, self._context.node_name)
            if path not in self._cleaned:
                for leftover in await volumes.remove_leftovers(path, await self._own_vms_if_shared(path)):
                    self._context.log.info("storage.leftover-deleted", path=leftover)
                self._cleaned.add(path)
            # Volumes are measured first, so that what a guest writes in between does not count as free.
            found = await volumes.observe(path) if bookings else ()
            allocated = await compute(len(found), partial(bookings.occupied_bytes, found)) if bookings else 0
            return allocated, await volumes.facts(path)

        allocated, code = 0, ""
        try:
            allocated, facts = await queue.ask_pool(path, measure)
        except HostError as error:
            facts, code = PoolFacts(path, 0, 0, error.detail), error.code
            self._cleaned.discard(path)  # a copy that was cut off may have left a file
        return ReportPool(
            pool=pool.id,
            node=self._context.node,
            capacity_bytes=facts.capacity_bytes,
            free_bytes=facts.free_bytes,
            allocated_bytes=allocated,
            problem=self._with_names(facts.problem, pool.name)[:500],
            problem_code=code,
            filesystem=facts.filesystem,
        )

    def _announces_itself(self, path: str) -> bool:
        """Return whether a pool is a directory that is meant for one node, but that others may have mounted, too."""
        kind = kind_of(path)
        return kind.holds_files and kind.reach == "node" and not self._context.settings.fake_host

    async def _own_vms_if_shared(self, path: str) -> frozenset[str] | None:
        """Return the VMs whose unfinished volumes in a pool are this node's; None if no other node uses it."""
        context = self._context
        is_shared = kind_of(path).reach == "cluster"
        if self._announces_itself(path):
            is_shared = bool(
                await asyncio.to_thread(pool_users.other_users, Path(path), context.node, context.node_name)
            )
        return await context.read(partial(vms_only_here, node=context.node)) if is_shared else None

    async def _report(self, pool: LocalPool, report: ReportPool, bookings: Bookings) -> None:
        """Send a report that has news, and end an acceptance."""
        growth = report.allocated_bytes - (pool.allocated_bytes or 0)
        space_changed = max(abs(report.free_bytes - (pool.free_bytes or 0)), abs(growth)) >= _REPORT_STEP_BYTES
        facts = (report.capacity_bytes, report.problem, report.filesystem)
        facts_changed = facts != (pool.capacity_bytes, pool.problem, pool.filesystem)
        code_changed = pool.problem_code not in (None, report.problem_code)  # lower feature levels have no code
        if space_changed or facts_changed or code_changed or self._concerns_bookings(growth, bookings):
            await self._context.propose(report)
        if pool.acceptance is not None:
            code = "" if report.problem_code == "volume-group-missing" else report.problem_code
            await self._context.propose(
                ReportAcceptance(
                    pool=pool.id,
                    node=self._context.node,
                    request=pool.acceptance,
                    problem_code=code,
                    problem=report.problem if code else "",
                    lost_snapshots=() if report.problem else await self._lost_snapshots(pool),
                )
            )

    async def _lost_snapshots(self, pool: LocalPool) -> tuple[str, ...]:
        """Return the snapshot volumes that an accepted pool lacks, so that no revert counts on them."""
        context = self._context
        listed = await context.read(lambda reader: reader.mapping(_SNAPSHOT_VOLUMES, (context.node, pool.path)))
        if not listed:
            return ()
        found = {volume.path for volume in await context.host.volumes.observe(context.host_path(pool.path))}
        return tuple(disk for disk, path in listed.items() if context.host_path(path) not in found)[:MAX_LOST]

    def _concerns_bookings(self, growth: int, bookings: Bookings) -> bool:
        """Return whether even a small change of the occupied space counts: it may no longer belong to a booked disk,
        or the log has only estimated it when a disk was forgotten."""
        last = self._last_bookings
        if growth < 0:
            return bookings != last
        return growth > 0 and last is not None and bool(last.volumes.keys() - bookings.volumes.keys())
