"""Gives the disks of this node to pools, and releases those of removed pools."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError, InUse
from girginosvm.core.host.pool_types import PoolHistory
from girginosvm.core.storage.pool_disks import DiskOrder, path_of
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.pool.local_pools import load_pools
from girginosvm.features.storage.pool_disks.commands import ReportDiskWork
from girginosvm.features.storage.pool_disks.handlers import disks_of_vms
from girginosvm.features.storage.pool_disks.records import DiskWork, require_removed
from girginosvm.features.storage.pool_encryption import unlocking
from girginosvm.state.reader import Reader

_REPORT_TIMEOUT_S: Final = 30.0
_POLL_S: Final = 0.1


class PoolDisksReconciler:
    """Carries out the rows of ``pool_disk_work``, one at a time. After a crash, the driver continues the same order."""

    name = "pool_disks"
    watched_tables = ("pool_disk_work",)
    resync_s = 300.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start the next work."""
        if await self._context.read(self._next_work):
            queue.keep_running("disks", self._work)
        return None

    def _next_work(self, reader: Reader) -> DiskWork | None:
        sql = "SELECT * FROM pool_disk_work WHERE node = ? AND NOT has_ended ORDER BY name LIMIT 1"
        return reader.load_one(DiskWork, sql, (self._context.node,))

    async def _work(self) -> None:
        context = self._context
        # A node that was off must not write to disks for a request that was withdrawn meanwhile.
        work = await read_after_own_entry(context, self._next_work)
        if work is None:
            return
        vm_disks = await disks_of_vms(context)  # the work waits while libvirt does not answer, as it may after a boot
        code = problem = ""
        try:
            if work.disks:
                await self._build(work, vm_disks)
            else:
                await context.read(partial(require_removed, name=work.name))
                keys = (await unlocking.load_keys(context, work.name)).keys
                await context.host.pool_disks.release(work.name, vm_disks, keys)
        except (HostError, InUse) as error:
            code, problem = error.code, error.detail[:1000]
        await context.propose(
            ReportDiskWork(operation=work.operation, node=context.node, problem_code=code, problem=problem)
        )

    async def _build(self, work: DiskWork, vm_disks: dict[str, str]) -> None:
        context, path = self._context, path_of(work.name)
        pools = await context.read(partial(load_pools, context=context))
        has_volumes = any(history.disks for pool, history in pools if pool.path == path)
        cluster = await unlocking.load_keys(context, work.name)
        if cluster.keys:  # other nodes that see the same disks must know whose they are
            await unlocking.report(context, work.name)
        if has_volumes:
            await self._require_not_lost(path)
        request, encryption = f"{work.operation} {work.node}", cluster if cluster.keys else None
        await context.host.pool_disks.build(
            DiskOrder(work.name, tuple(work.disks.split()), request, encryption), vm_disks
        )
        if cluster.keys:
            await unlocking.report(context, work.name)
        # The host may remember the volume group of an earlier pool with this name.
        await context.host.volumes.ensure_pool(path, None if has_volumes else PoolHistory(is_accepted=True))
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._wait_for_report(work), _REPORT_TIMEOUT_S)

    async def _require_not_lost(self, path: str) -> None:
        """Raise HostError if the volume group is away. A second one with its name would keep it from coming back."""
        try:
            await self._context.host.volumes.ensure_pool(path)
        except HostError as error:
            if error.code in ("pool-unavailable", "pool-locked"):
                raise

    async def _wait_for_report(self, work: DiskWork) -> None:
        """Wait until the cluster knows the new space, so that a VM can be created as soon as the operation ends."""
        context = self._context
        facts = await context.host.volumes.facts(path_of(work.name))
        sql = """SELECT 1 FROM pool WHERE id = ?1
          AND NOT EXISTS (SELECT 1 FROM pool_found WHERE pool = ?1 AND node = ?2 AND capacity_bytes = ?3)"""
        context.trigger("storage")
        while await context.read(lambda db: db.one(sql, (work.pool, work.node, facts.capacity_bytes))):  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)
