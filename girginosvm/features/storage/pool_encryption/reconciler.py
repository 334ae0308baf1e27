"""Keeps the encrypted pools of this node unlocked, and carries out `storage pool unlock`."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.pool_disks import name_at
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.pool_encryption import unlocking
from girginosvm.features.storage.pool_encryption.commands import ReportUnlock
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row

_RETRY_S: Final = 15.0  # for a disk that appears late, or a TPM that has not answered
_REPORT_TIMEOUT_S: Final = 30.0
_POLL_S: Final = 0.1


class EncryptionReconciler:
    """A round only unlocks, so that it works without a quorum. What needs the log runs in tasks."""

    name = "pool_encryption"
    watched_tables = ("pool", "pool_key", "pool_encryption", "pool_unlock")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._ready: set[str] = set()

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Unlock each pool, and start the work that follows."""
        if await self._context.read(self._next_request):
            queue.keep_running("request", self._carry_out)
        waits = False
        for name in await unlocking.encrypted_pools(self._context):
            with queue.isolate(f"pool {name}"):
                waits |= not await self._look_at(name, queue)
        return _RETRY_S if waits else None

    async def _look_at(self, name: str, queue: WorkQueue) -> bool:
        """Return whether the host has unlocked all that it has of a pool."""
        context = self._context
        _, state = await unlocking.unlock(context, name)
        if state.is_ready != (name in self._ready):
            self._ready ^= {name}
            context.trigger("storage")
        if await context.read(partial(unlocking.find_news, name=name, node=context.node, state=state)):
            queue.keep_running(f"report {name}", partial(unlocking.report, context, name))
        if state.lacks_cluster_key and await context.read(partial(unlocking.can_store_keys, name=name)):
            queue.keep_running(f"key {name}", partial(unlocking.add_cluster_key, context, name))
        return state.is_ready or not (state.host_key or name in context.host.pool_disks.pools_with_keys())

    def _next_request(self, reader: Reader) -> Row | None:
        sql = "SELECT u.id, pool, path FROM pool_unlock u JOIN pool ON pool.id = pool WHERE node = ? ORDER BY 1"
        return reader.one(sql, (self._context.node,))

    async def _carry_out(self) -> None:
        context = self._context
        # The keys and the hosts of other nodes must be the present ones.
        if (request := await read_after_own_entry(context, self._next_request)) is None:
            return
        name, code, problem = name_at(request["path"]), "", ""
        try:
            await context.host.pool_disks.enrol(await unlocking.load_keys(context, name))
            await unlocking.report(context, name)
        except HostError as error:
            code, problem = error.code, error.detail[:1000]
        else:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._wait_for_report(request["pool"]), _REPORT_TIMEOUT_S)
        await context.propose(
            ReportUnlock(request=request["id"], node=context.node, problem_code=code, problem=problem)
        )

    async def _wait_for_report(self, pool: str) -> None:
        """Wait until the cluster no longer takes the pool for locked, so that VMs can start when the operation ends."""
        context = self._context
        sql = "SELECT 1 FROM pool_found WHERE pool = ? AND node = ? AND problem_code = 'pool-locked'"
        context.trigger("storage")
        while await context.read(lambda reader: reader.one(sql, (pool, context.node))):  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)
