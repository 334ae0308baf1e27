"""Creates the pools of this node, reports their space, and deletes retained disks."""

from __future__ import annotations

import os
from functools import partial

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ObservedDomain, PoolFacts, PowerState
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.context import NodeContext
from girginosvm.features.storage.commands import ReportDisk, ReportPool
from girginosvm.features.storage.records import (
    RetainedDisk,
)
from girginosvm.features.work_queue import WorkQueue
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

# Free space changes all the time. Smaller changes are not worth a log entry.
_REPORT_STEP_BYTES = 256 * 1024 * 1024
_RETRY_S = 1.0


class _LocalPool(Record, frozen=True, kw_only=True):
    """A pool with this node's last report on it. The fields of the report are None before the first one."""

    id: str
    path: str
    capacity_bytes: int | None
    free_bytes: int | None
    allocated_bytes: int | None
    problem: str | None
    filesystem: str | None


def _is_outdated(reader: Reader, domain: ObservedDomain) -> bool:
    return bool(reader.one("SELECT 1 FROM vm WHERE id = ? AND generation > ?", (domain.id, domain.generation)))


class StorageReconciler:
    """Creates the pools' directories, removes what a crash has left in them, and reports their space."""

    name = "storage"
    watched_tables = ("pool", "disk_kept")
    resync_s = 20.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._cleaned: set[str] = set()

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round: first every pool, then the disks to delete."""
        rows: list[_LocalPool] = await self._context.read(
            lambda reader: reader.load(
                _LocalPool,
                "SELECT pool.id, pool.path, f.capacity_bytes, f.free_bytes, f.allocated_bytes, f.problem, "
                "f.filesystem FROM pool LEFT JOIN pool_found f ON f.pool = pool.id AND f.node = ? "
                "ORDER BY pool.created_index, pool.id",
                (self._context.node,),
            )
        )
        counted: set[str] = set()
        for row in rows:
            await self._check_pool(row, counts_volumes=row.path not in counted)
            counted.add(row.path)
        return None if await self._delete_disks() else _RETRY_S

    async def _delete_disks(self) -> bool:
        """Delete the disks that users have asked to delete, and return whether none has to be tried again.

        A disk that an unmanaged VM uses by now, for example after `virt-install --import`, is not deleted. A disk that
        was taken from a managed VM waits until the domain of that VM is defined without it.
        """

        def disks_to_delete(reader: Reader) -> list[RetainedDisk]:
            sql = "SELECT * FROM disk_kept WHERE node = ? ORDER BY id"  # level 1 has no column `deleting`
            return [disk for disk in reader.load(RetainedDisk, sql, (self._context.node,)) if disk.deleting]

        rows: list[RetainedDisk] = await self._context.read(disks_to_delete)
        if not rows:
            return True
        domains = await self._context.host.domains.observe()
        if unknown := [domain.name for domain in domains if domain.power is PowerState.UNKNOWN]:
            raise HostError(
                "libvirt-timeout",
                phrase("no disk is deleted while libvirt does not describe {unknown}", unknown=unknown[0]),
            )
        users = {os.path.realpath(disk.path): domain for domain in domains for disk in domain.disks if disk.path}
        is_done = True
        for row in rows:
            path, problem = self._context.host_path(row.path), None
            user = users.get(os.path.realpath(path))
            is_outdated = user is not None and await self._context.read(partial(_is_outdated, domain=user))
            if is_outdated:
                is_done = False
                continue
            if user:
                problem = HostError(
                    "disk-taken",
                    phrase("cannot delete {path}: the unmanaged VM {user} uses it", path=path, user=user.name),
                )
            else:
                try:
                    await self._context.host.volumes.remove(path)
                except HostError as error:
                    problem = error
            await self._context.propose(
                ReportDisk(
                    disk=row.id,
                    node=self._context.node,
                    problem_code=problem.code if problem else "",
                    problem=problem.detail[:1000] if problem else "",
                )
            )
        return is_done

    async def _check_pool(self, row: _LocalPool, *, counts_volumes: bool) -> None:
        """Check and report one pool. Its volumes are counted only if ``counts_volumes``, so that pools which share a
        directory count them once."""
        volumes = self._context.host.volumes
        path = self._context.host_path(row.path)
        allocated = 0
        try:
            await volumes.ensure_pool(path)
            if path not in self._cleaned:
                for leftover in await volumes.remove_leftovers(path):
                    self._context.log.info("storage.leftover-deleted", path=leftover)
                self._cleaned.add(path)
            facts = await volumes.facts(path)
            allocated = sum(volume.allocated_bytes for volume in await volumes.observe(path)) if counts_volumes else 0
        except HostError as error:
            facts = PoolFacts(path, 0, 0, error.detail)
        space_changed = (
            max(abs(facts.free_bytes - (row.free_bytes or 0)), abs(allocated - (row.allocated_bytes or 0)))
            >= _REPORT_STEP_BYTES
        )
        reported = (row.capacity_bytes, row.problem, row.filesystem)
        facts_changed = reported != (facts.capacity_bytes, facts.problem, facts.filesystem)
        if space_changed or facts_changed:
            await self._context.propose(
                ReportPool(
                    pool=row.id,
                    node=self._context.node,
                    capacity_bytes=facts.capacity_bytes,
                    free_bytes=facts.free_bytes,
                    allocated_bytes=allocated,
                    problem=facts.problem[:500],
                    filesystem=facts.filesystem,
                )
            )
