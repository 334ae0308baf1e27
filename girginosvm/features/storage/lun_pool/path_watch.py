"""Reports the paths of this node to the LUN of one pool, and lets the pool grow with its LUN."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

import msgspec

from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.core.storage.lun import wwid_of
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.lun_pool.commands import ReportLunPaths
from girginosvm.features.storage.lun_pool.preconditions import examine
from girginosvm.features.storage.lun_pool.records import LunFigures, LunNode, lun_nodes
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.features.storage.shared_pool.service import reaching_nodes
from girginosvm.state.reader import Reader

_INTERVAL_S: Final = 5.0
_COUNT_INTERVAL_MS: Final = 60_000
_EXAMINATION_INTERVAL_MS: Final = 600_000


class PathWatch:
    """Most rounds ask only the kernel. The array is asked for its registrations once a minute."""

    def __init__(self, context: NodeContext, pool: SharedPool) -> None:
        self._context, self._pool, self._wwid = context, pool, wwid_of(pool.path)
        self._count_due_ms = self._grown_bytes = 0
        self._examination_due_ms = context.clock.monotonic_ms() + _EXAMINATION_INTERVAL_MS

    async def keep_watching(self) -> None:
        """Run until this is cancelled. A growth may wait long for the turn, so it has a task of its own."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._keep_growing())
            while True:
                with contextlib.suppress(HostError, NoQuorum, OutcomeUnknown, Unavailable):
                    await self._report()  # the watch of the pool reports a LUN that is away
                await asyncio.sleep(_INTERVAL_S)

    async def _report(self) -> None:
        context, luns, now_ms = self._context, self._context.host.luns, self._context.clock.monotonic_ms()
        rows = await context.read(lambda reader: lun_nodes(reader, self._pool.id))
        row = next((each for each in rows if each.node == context.node), None)
        lun, gate = await luns.find(self._wwid), await luns.gate(self._wwid)
        figures = LunFigures(
            paths=len(lun.paths),
            paths_up=sum(path.is_up for path in lun.paths),
            size_bytes=gate.size_bytes if gate.state == "open" else row.size_bytes if row else 0,
            registrations=row.registrations if row else 0,
        )
        if figures.paths_up and gate.state == "open" and now_ms >= self._count_due_ms:
            self._count_due_ms = now_ms + _COUNT_INTERVAL_MS
            with contextlib.suppress(HostError):
                count = len((await luns.read_reservation(self._wwid)).keys)
                figures = msgspec.structs.replace(figures, registrations=count)
        if row is None or figures != _figures_of(row):
            await context.propose(ReportLunPaths(pool=self._pool.id, node=context.node, figures=figures))
        if figures.paths_up and now_ms >= self._examination_due_ms:
            self._examination_due_ms = now_ms + _EXAMINATION_INTERVAL_MS
            await examine(context, self._pool)

    async def _keep_growing(self) -> None:
        context = self._context
        while True:
            await asyncio.sleep(_INTERVAL_S)
            if (size_bytes := await context.read(self._common_size)) > self._grown_bytes:
                try:
                    await context.host.shared_pools.grow_pool(self._pool.path)
                    self._grown_bytes = size_bytes
                except HostError as error:
                    context.log.warning("pool.not-grown", path=self._pool.path, detail=error.detail)
                    await asyncio.sleep(_COUNT_INTERVAL_MS / 1000)

    def _common_size(self, reader: Reader) -> int:
        """Return the size of all gates if this node is the one to let the pool grow, or else 0.

        A volume beyond the end of a gate could not be activated there, as for a failover."""
        rows = {row.node: row.size_bytes for row in lun_nodes(reader, self._pool.id) if row.size_bytes}
        reaching = reaching_nodes(reader, self._pool.id)
        is_known = reaching[:1] == (self._context.node,) and rows.keys() >= set(reaching)
        return rows[self._context.node] if is_known and len(set(rows.values())) == 1 else 0


def _figures_of(row: LunNode) -> LunFigures:
    return LunFigures(
        paths=row.paths, paths_up=row.paths_up, size_bytes=row.size_bytes, registrations=row.registrations
    )
