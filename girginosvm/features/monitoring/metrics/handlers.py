"""Answers the requests for the load, from this node's files or by asking other nodes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

import msgspec

from girginosvm.core.access import Actor, needs_grant
from girginosvm.core.errors import HostError, Invalid, Problem, Unavailable
from girginosvm.core.host.vm_types import Counters
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.grant.records import vms_with
from girginosvm.features.cluster.node.other_nodes import older_release
from girginosvm.features.cluster.node.service import node_name, stale_nodes
from girginosvm.features.monitoring.metrics import history_files, requests
from girginosvm.features.monitoring.metrics.prometheus import Gauge, format_gauge, format_metrics
from girginosvm.features.monitoring.metrics.requests import HostLoad, HostLoads, LoadHistory, NodeLoad, VmLoad, VmLoads
from girginosvm.features.monitoring.metrics.sampler import present_loads
from girginosvm.features.monitoring.metrics.states import cluster_gauges, own_gauges
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.vm.queries import node_id_of
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row

_TIMEOUT_S: Final = 5.0
_HOST_TIMEOUT_S: Final = 2.0  # `node list` waits for it
_ORDERS: Final[dict[str, Callable[[VmLoad], float]]] = {
    "cpu": lambda load: load.cpu_percent,
    "memory": lambda load: load.memory_bytes,
    "disk": lambda load: load.read_bytes_s + load.written_bytes_s,
    "network": lambda load: load.received_bytes_s + load.sent_bytes_s,
    "io-wait": lambda load: -1 if load.io_wait_percent is None else load.io_wait_percent,
    "steal": lambda load: -1 if load.steal_percent is None else load.steal_percent,
}


async def _ask[AnswerT](context: NodeContext, node: str, path: str, actor: Actor, answer: type[AnswerT]) -> AnswerT:
    request = ForwardedRequest(actor=actor, path=f"/v1/nodes/{node}/{path}")
    try:
        async with asyncio.timeout(_TIMEOUT_S), context.peers.forward(node, request) as chunks:
            return msgspec.json.decode(b"".join([chunk async for chunk in chunks]), type=answer)
    except Invalid as error:  # such as the range of a year
        raise await older_release(context, node) from error
    except (TimeoutError, Unavailable) as error:
        name = await context.read(lambda reader: node_name(reader, node))
        detail = phrase("cannot read the load: node {name}, which measures it, is unreachable", name=name)
        hint = phrase("check its host and the network between the nodes: girginosvm node list")
        raise Unavailable("node-unreachable", detail, hint=hint, retry_after_s=5) from error


def _reachable_nodes(reader: Reader) -> list[Row]:
    stale = stale_nodes(reader)
    return [row for row in reader.all("SELECT id, name FROM node ORDER BY name, id") if row["id"] not in stale]


async def _own_vms(context: NodeContext) -> list[Row]:
    sql = "SELECT id, name, project FROM vm WHERE node = ? ORDER BY name, id"
    rows: list[Row] = await context.read(lambda reader: reader.all(sql, (context.node,)))
    return rows


async def _node_history(context: NodeContext, request: requests.ShowNodeHistory, actor: Actor) -> LoadHistory:
    if request.node != context.node:
        query = f"metrics?range={request.range}&vm={request.vm}"
        return history_files.with_all_series(await _ask(context, request.node, query, actor, LoadHistory))
    path, time_s = context.load_history_path(request.vm), context.clock.wall_ms() // 1000
    return await asyncio.to_thread(history_files.read, path, time_s, request.range)


async def _vm_history(context: NodeContext, request: requests.ShowVmHistory, actor: Actor) -> LoadHistory:
    """Each node keeps what it has measured, also after the VM has left. Only the VM's present node has to answer."""

    async def part_of(node: str) -> LoadHistory:
        query = requests.ShowNodeHistory(node=node, vm=request.vm, range=request.range)
        return await _node_history(context, query, actor)

    async def earlier_part_of(node: str) -> LoadHistory | None:
        try:
            async with asyncio.timeout(_HOST_TIMEOUT_S):
                part = await part_of(node)
        except Problem, TimeoutError:
            return None
        return part if any(value is not None for value in part.cpu_percent) else None

    present = await context.read(lambda reader: node_id_of(reader, request.vm))
    own = await part_of(present)
    others = [node["id"] for node in await context.read(_reachable_nodes) if node["id"] != present]
    return history_files.merge(own, [part for part in await asyncio.gather(*map(earlier_part_of, others)) if part])


async def node_load(context: NodeContext, request: requests.ListNodeLoad, actor: Actor) -> NodeLoad:
    """Return the present load of a node's host and VMs. Raises Unavailable if the node does not answer."""
    if request.node != context.node:
        return await _ask(context, request.node, "load", actor, NodeLoad)
    return await asyncio.to_thread(_own_loads, context, await _own_vms(context))


def _own_loads(context: NodeContext, rows: list[Row]) -> NodeLoad:
    loads = present_loads(context)
    running = (row for row in rows if row["id"] in loads)
    names = {row["id"]: {"id": row["id"], "name": row["name"], "node": context.node_name} for row in running}
    items = [VmLoad(**msgspec.structs.asdict(loads[vm]), **fields) for vm, fields in names.items()]
    return NodeLoad(items, host=loads.get(""))


async def _host_loads(context: NodeContext, request: requests.ListHostLoad, actor: Actor) -> HostLoads:
    async def load_of(node: Row) -> HostLoad | None:
        try:
            async with asyncio.timeout(_HOST_TIMEOUT_S):
                host = (await node_load(context, requests.ListNodeLoad(node=node["id"]), actor)).host
        except Problem, TimeoutError:
            return None
        return HostLoad(**msgspec.structs.asdict(host), **node) if host else None

    loads = await asyncio.gather(*map(load_of, await context.read(_reachable_nodes)))
    return HostLoads([load for load in loads if load])


async def _top(context: NodeContext, request: requests.ListVmLoad, actor: Actor) -> VmLoads:
    async def load_of(node: Row) -> VmLoads:
        try:
            return await node_load(context, requests.ListNodeLoad(node=node["id"]), actor.reading_all())
        except Problem:
            return VmLoads([], [node["name"]])

    sql = "SELECT id, name FROM node JOIN node_load ON node = id WHERE vms > 0 ORDER BY name, id"
    nodes, visible = await context.read(lambda reader: reader.all(sql)), None
    if needs_grant(actor, request.action.permission):
        visible = await context.read(lambda reader: vms_with(reader, actor, request.action.permission))
        used = set(visible.values())
        nodes = [node for node in nodes if node["id"] in used]
    parts = await asyncio.gather(*map(load_of, nodes))
    loads = (item for part in parts for item in part.items if visible is None or item.id in visible)
    items = sorted(loads, key=_ORDERS[request.by], reverse=True)
    return VmLoads(items[: request.count], [name for part in parts for name in part.unreachable])


async def _export(context: NodeContext, request: requests.ExportMetrics, actor: Actor) -> list[str]:
    """Return the text of each metric that can be read: alerts and states matter most while libvirt does not answer."""
    counters: dict[str, Counters] = {}
    if not context.settings.witness:
        with contextlib.suppress(HostError, TimeoutError):
            async with asyncio.timeout(_TIMEOUT_S):
                counters = await context.host.usage.read()
    has_leader, is_leader = await asyncio.gather(context.has_leader(), context.is_leader())
    gauges = own_gauges(context.node_name, has_leader=has_leader, is_leader=is_leader, has_counters=bool(counters))
    if has_leader:
        gauges += await context.read(lambda reader: cluster_gauges(reader, context.node, is_leader=is_leader))
    return await asyncio.to_thread(_format_all, context.node_name, await _own_vms(context), counters, gauges)


def _format_all(name: str, rows: list[Row], counters: dict[str, Counters], gauges: list[Gauge]) -> list[str]:
    """Format the counters of the host and of its VMs, and the gauges.

    Run this in a thread: it takes 0.1 s for 10,000 VMs, which is too long for the event loop.
    """
    node = {"node": name}
    vms = [(row | node, counters[row["id"]]) for row in rows if row["id"] in counters]
    host = [(node, counters[""])] if counters else []
    return [*format_metrics("node", host), *format_metrics("vm", vms), *map(format_gauge, gauges)]


HANDLERS: Final[dict[type, object]] = {
    requests.ShowVmHistory: _vm_history,
    requests.ShowNodeHistory: _node_history,
    requests.ListVmLoad: _top,
    requests.ListNodeLoad: node_load,
    requests.ListHostLoad: _host_loads,
    requests.ExportMetrics: _export,
}
