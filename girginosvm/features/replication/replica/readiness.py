"""Waits until the copies of a VM's disks can be used."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.replica.replacement import describe_missing_connection
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

_INTERVAL_S: Final = 0.5
# Creating the volumes of a large VM on both nodes takes a while, since LVM fills thick ones with zeros.
_CREATE_TIMEOUT_MIN: Final = 60
_MOVE_TIMEOUT_MIN: Final = 2
_CONNECT_TIMEOUT_MIN: Final = 10  # once both nodes have created their copies
_USUAL_CONNECT_MS: Final = 10_000


async def wait_until_ready(
    context: NodeContext, vm: str, show: Callable[[Message | None], Awaitable[None]] | None = None
) -> None:
    """Wait until this node may write, and both copies are connected and up to date.

    The target of a migration needs only its own copy if the source has lost its disk. ``show`` gets the step of the
    operation while the copies do not connect.
    Raises HostError with the problem that a node reports, or ``migration-cancelled``.
    """

    def problem(reader: Reader) -> HostError | None:
        if not reader.one("SELECT 1 FROM vm_migration WHERE vm = ? AND cancelled = 0", (vm,)):
            return HostError("migration-cancelled", phrase("the migration was cancelled"))
        row = reader.one(
            "SELECT node, problem_code, problem FROM replica_found JOIN replica USING (vm, node) "
            "WHERE vm = ? AND problem_code <> '' AND NOT (? AND node <> ? AND detached) ORDER BY node LIMIT 1",
            (vm, is_moving, context.node),
        )
        if row is not None:
            return HostError(
                row["problem_code"],
                phrase("{node}: {problem}", node=nodes.node_name(reader, row["node"]), problem=row["problem"]),
            )
        away = next(
            (node for node in replicas.replica_nodes(reader, vm) if node in nodes.unreachable_nodes(reader)), ""
        )
        if away:
            return HostError(
                "node-unreachable", phrase("node {node} became unreachable", node=nodes.node_name(reader, away))
            )
        return None

    is_moving = await context.read(lambda reader: replicas.uses_replicas(reader, vm))
    timeout_min = _MOVE_TIMEOUT_MIN if is_moving else _CREATE_TIMEOUT_MIN
    deadline_ms = context.clock.monotonic_ms() + timeout_min * 60_000
    apart_since_ms = context.clock.monotonic_ms()
    while not _is_ready(await _observe(context, vm), is_moving=is_moving):
        if reason := await context.read(problem):
            raise reason
        step = await context.read(lambda reader: _missing_connection(reader, vm, context.node))
        apart_since_ms = apart_since_ms if step else context.clock.monotonic_ms()
        apart_ms = context.clock.monotonic_ms() - apart_since_ms
        if apart_ms > _CONNECT_TIMEOUT_MIN * 60_000:
            detail = phrase(
                "nothing was copied for {minutes} minutes ({step})", minutes=_CONNECT_TIMEOUT_MIN, step=step
            )
            raise HostError("replica-not-ready", detail)
        if show:
            await show(step if apart_ms > _USUAL_CONNECT_MS else None)
        if context.clock.monotonic_ms() > deadline_ms:
            raise HostError(
                "replica-not-ready",
                phrase("the copies of the disks were not equal within {timeout_min} minutes", timeout_min=timeout_min),
            )
        await asyncio.sleep(_INTERVAL_S)
    if show:
        await show(None)


def _no_step(reader: Reader, vm: str, node: str) -> Message | None:
    return None


@since(level=4, before=_no_step)
def _missing_connection(reader: Reader, vm: str, node: str) -> Message | None:
    """Return the step for two copies that both exist, and are not connected. Older releases do not know its text."""
    sql = "SELECT count(*) FROM replica_found WHERE vm = ? AND disk <> 'missing' AND connection <> 'connected'"
    return describe_missing_connection(reader, vm, node) if reader.value(sql, (vm,)) > 1 else None


async def is_in_sync(context: NodeContext, vm: str) -> bool:
    """Whether this node may write, and the other copy is connected and gets every write. This one may be detached."""
    observed = await _observe(context, vm)
    if observed is None or not observed.primary:
        return False
    return observed.is_in_sync or (observed.disk, observed.peer_disk) == ("missing", "up-to-date")


def _is_ready(observed: ObservedReplica | None, *, is_moving: bool) -> bool:
    if observed is None or not observed.primary:
        return False
    return observed.is_in_sync or (is_moving and observed.is_compared and observed.peer_disk == "missing")


async def _observe(context: NodeContext, vm: str) -> ObservedReplica | None:
    return next((replica for replica in await context.host.replicas.observe() if replica.vm == vm), None)


async def why_not_released(context: NodeContext, vm: str) -> HostError | None:
    """Return why a VM that is being handed over cannot leave yet, or None when no program here can write to its disks
    and the other copy has every write."""
    try:
        observed = await _observe(context, vm)
    except HostError as error:
        return error
    if observed is not None and observed.primary:
        return HostError("replica-in-use", phrase("the VM or another program still has its disks open"))
    if observed is not None and observed.has_current_secondary:
        return None
    sql = (
        "SELECT 1 FROM vm_handover JOIN replica_found USING (vm) WHERE vm = ? AND node <> ? AND NOT needs_connection "
        "AND disk = 'up-to-date'"
    )
    if await context.read(lambda reader: reader.one(sql, (vm, context.node))):
        return None
    return HostError("replica-not-ready", phrase("the other copy of its disks is not connected, or not up to date"))
