"""Gets the bundle of an update onto a node: the first one has it from an upload or the mirror, the others copy it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Sequence
from typing import Final

from girginosvm.core.errors import HostError, Problem, Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.update import bundles, mirror
from girginosvm.features.administration.update.records import NodeUpdate, Update, node_updates
from girginosvm.features.cluster.node.service import unreachable_nodes
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader

MIRROR: Final = ""  # in a list of sources
_COPIES_PER_NODE: Final = 2
_MAX_NODES_TRIED: Final = 3
_POLL_S: Final = 1.0
_ATTEMPTS: Final = 3
_RETRY_S: Final = 5.0
_PATIENCE_MS: Final = 600_000  # for nodes that are unreachable, and for those ahead, whose agents may not be running


def choose_sources(
    node: str, update: Update, rows: Sequence[NodeUpdate], *, is_patient: bool = True
) -> list[str] | None:
    """Return where a node tries to get the bundle, in order, or None while others come first. Pure.

    ``rows`` are those of the reachable nodes. Each that has the bundle serves two at a time, so the number of copies
    triples with each round, and no node's network is filled.
    """
    holders = [row.node for row in rows if row.has_bundle and row.node != node]
    waiting = [row.node for row in rows if row.state == "pending" and not row.has_bundle]
    waiting.sort(key=lambda other: other != update.origin)
    place = waiting.index(node) if node in waiting else 0
    if is_patient and place >= max(1, _COPIES_PER_NODE * len(holders)):
        return None
    first = place % len(holders) if holders else 0
    return (holders[first:] + holders[:first])[:_MAX_NODES_TRIED] + [MIRROR] * bool(update.url)


async def fetch_bundle(context: NodeContext, update: Update) -> None:
    """Return when this node has the verified bundle. Raises why the last source has not given it.

    It waits for nodes that are unreachable, since one that is rebooting may have the only copy.
    """
    if await bundles.find(context, update.sha256):
        return
    began_ms, failures = context.clock.monotonic_ms(), 0
    while True:
        is_patient = context.clock.monotonic_ms() - began_ms < _PATIENCE_MS
        sources = choose_sources(context.node, update, await context.read(_reachable_rows), is_patient=is_patient)
        problem: Problem | None = None
        for source in sources or ():
            try:
                chunks = _read(context, update, source)
                await bundles.receive(context, chunks, sha256=update.sha256, max_bytes=update.size_bytes)
            except Unavailable:
                continue
            except Problem as error:
                problem = error
            else:
                return
        failures += problem is not None
        if problem is not None and (failures == _ATTEMPTS or not isinstance(problem, HostError)):
            raise problem
        if not is_patient:
            raise problem or HostError("release-missing", phrase("no reachable node has the bundle"))
        await asyncio.sleep(_RETRY_S if sources else _POLL_S)


def _read(context: NodeContext, update: Update, source: str) -> AsyncGenerator[bytes]:
    return mirror.download(update.url) if source == MIRROR else bundles.from_node(context, source, update.sha256)


def _reachable_rows(reader: Reader) -> list[NodeUpdate]:
    away = unreachable_nodes(reader)
    return [row for row in node_updates(reader) if row.node not in away]
