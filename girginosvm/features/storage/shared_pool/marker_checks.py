"""Reads the marker of a shared pool right before a node starts, fences or deletes anything there.

An entry in the log cannot show that the pool is still ours: lost nodes that return together have a quorum of their own.
"""

from __future__ import annotations

from collections.abc import Iterable

from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.shared_pool import marker
from girginosvm.features.storage.shared_pool.records import SharedPool, find_shared_pool
from girginosvm.state.reader import Reader


async def require_own_pools(context: NodeContext, pools: Iterable[str]) -> None:
    """Raise HostError if one of the pools with these IDs has the marker of another cluster, or does not answer.

    A pool that was claimed a moment ago still has the former marker."""

    def load(reader: Reader) -> list[tuple[SharedPool, str]]:
        rows = (find_shared_pool(reader, pool) for pool in sorted(set(pools)))
        return [(row, marker.marker_of(reader, row.id)) for row in rows if row and row.is_claimed and row.is_marked]

    for pool, own in await context.read(load):
        if (await context.host.shared_pools.read_notes(pool.path)).get(marker.NOTE, own) != own:
            raise marker.foreign_pool(pool.name)
