"""Measures the volumes in the pools of this node, and asks the other nodes for theirs."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final
from weakref import WeakKeyDictionary

from girginosvm.core.access import Actor
from girginosvm.core.errors import HostError, Problem
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.cluster.node.service import stale_nodes
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.pool import disk_usage_queries, disk_usage_requests
from girginosvm.features.storage.pool.disk_usage_queries import Measurements
from girginosvm.state.reader import Reader

_POOL_TIMEOUT_S: Final = 4.0  # less than another node waits for the answer
# How long the measurements for a first page serve the following ones.
_PAGING_MS: Final = 60_000


@dataclass
class _State:
    """The running measurements of an agent by the path of their pool, and the result for its last first page."""

    running: dict[str, asyncio.Task[dict[str, int]]] = field(default_factory=dict)
    last: Measurements | None = None
    last_at_ms: int = 0


_STATES: Final[WeakKeyDictionary[NodeContext, _State]] = WeakKeyDictionary()


async def _measure_pool(context: NodeContext, path: str) -> dict[str, int]:
    """Return the occupied bytes by path as the database has it, or nothing if the pool cannot be read."""
    on_host = context.host_path(path)
    try:
        volumes = await context.host.volumes.observe(on_host)
    except HostError:
        return {}
    is_moved = on_host != path
    return {
        os.path.join(path, os.path.basename(volume.path)) if is_moved else volume.path: volume.allocated_bytes
        for volume in volumes
    }


async def _measure_own_pools(context: NodeContext) -> dict[str, int]:
    """Measure all pools. A call to a dead NFS server keeps its thread, so requests share a running measurement."""
    running = _STATES.setdefault(context, _State()).running
    sql = (
        "SELECT DISTINCT path FROM pool JOIN pool_found f ON f.pool = pool.id "
        "WHERE f.node = ? AND f.capacity_bytes > 0 ORDER BY path"
    )
    paths: list[str] = await context.read(lambda reader: reader.column(sql, (context.node,)))
    for path in paths:
        if path not in running or running[path].done():
            running[path] = asyncio.create_task(_measure_pool(context, path))
    tasks = [running[path] for path in paths]
    if tasks:
        await asyncio.wait(tasks, timeout=_POOL_TIMEOUT_S)
    used: dict[str, int] = {}
    for task in tasks:
        # A volume group also lists the volumes of its thin pools, as empty.
        for path, size in (task.result() if task.done() else {}).items():
            used[path] = max(size, used.get(path, 0))
    return used


async def _node_usage(
    context: NodeContext, request: disk_usage_requests.ShowNodeDiskUsage, actor: Actor
) -> disk_usage_requests.NodeDiskUsage:
    if request.node != context.node:
        return await ask_node(context, request.node, request, actor, disk_usage_requests.NodeDiskUsage)
    return disk_usage_requests.NodeDiskUsage(await _measure_own_pools(context))


async def _measure(context: NodeContext, nodes: Iterable[str], actor: Actor) -> Measurements:
    """Ask these nodes at the same time. Those that do not answer are left out."""

    async def measure_node(node: str) -> Measurements:
        try:
            answer = await _node_usage(context, disk_usage_requests.ShowNodeDiskUsage(node=node), actor)
        except Problem:
            return {}
        return {f"{node} {path}": size for path, size in answer.used_bytes.items()}

    reachable = set(nodes) - (await context.read(stale_nodes) - {context.node})
    parts = await asyncio.gather(*map(measure_node, reachable))
    return {key: size for part in parts for key, size in part.items()}


def _nodes_with_pools(reader: Reader) -> list[str]:
    return reader.column("SELECT DISTINCT node FROM pool_found ORDER BY node")


async def _all_disks(
    context: NodeContext, request: disk_usage_requests.ListAllVmDisks, actor: Actor
) -> disk_usage_requests.DiskUsagePage:
    state = _STATES.setdefault(context, _State())
    if state.last is None or not request.cursor or context.clock.monotonic_ms() - state.last_at_ms > _PAGING_MS:
        state.last = await _measure(context, await context.read(_nodes_with_pools), actor)
        state.last_at_ms = context.clock.monotonic_ms()
    measurements = state.last
    return await context.read(lambda reader: disk_usage_queries.page_of_disks(reader, request, measurements))


async def _disks_of_vm(
    context: NodeContext, request: disk_usage_requests.ListVmDisks, actor: Actor
) -> disk_usage_requests.DiskUsages:
    disks = await context.read(lambda reader: disk_usage_queries.disks_of(reader, request.vm))
    measurements = await _measure(context, (disk.node for disk in disks), actor)
    return disk_usage_requests.DiskUsages([disk_usage_queries.to_response(disk, measurements) for disk in disks])


HANDLERS: Final[dict[type, object]] = {
    disk_usage_requests.ListAllVmDisks: _all_disks,
    disk_usage_requests.ListVmDisks: _disks_of_vm,
    disk_usage_requests.ShowNodeDiskUsage: _node_usage,
}
