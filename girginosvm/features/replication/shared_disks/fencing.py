"""Shuts former clients out of shared pools: by the blocklist of Ceph, or by waiting for their locks on NFS."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final

from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.shared_disks.commands import ReportFence, key_of
from girginosvm.features.replication.shared_disks.records import Client, disks_in_pool
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.shared_pool.marker_checks import require_own_pools
from girginosvm.state.reader import Reader

_RETRY_S: Final = 1.0
_NOTE: Final = "takeover-{node}-"  # the ID of a VM follows. The text is its last generation on that node
_NOTE_INTERVAL_S: Final = 2.0


async def fence_clients(context: NodeContext, clients: Sequence[Client]) -> None:
    """Try once to fence clients of one pool, and report the result. The pause after a failure does not grow."""
    problem = ""
    try:
        await require_own_pools(context, (clients[0].pool,))
        await (_require_unlocked(context, clients[0]) if clients[0].is_lock else _blocklist(context, clients))
    except HostError as error:
        problem = error.detail[:1000]
    with contextlib.suppress(NoQuorum, OutcomeUnknown, Unavailable):
        if not problem or await context.read(lambda reader: _is_news(reader, context.node, clients, problem)):
            await context.propose(ReportFence(node=context.node, clients=tuple(map(key_of, clients)), problem=problem))
        if not problem:
            context.hurry("vm")
            context.log.info("fence.done", pool=clients[0].path, clients=len(clients))
            return
    await asyncio.sleep(_RETRY_S)


def _is_news(reader: Reader, node: str, clients: Sequence[Client], problem: str) -> bool:
    """Several nodes may fail in different ways, so only the node of a VM replaces a reported problem."""
    sql = "SELECT 1 FROM vm WHERE id = ? AND node = ?"
    return any(not row.problem or (row.problem != problem and reader.one(sql, (row.vm, node))) for row in clients)


async def _blocklist(context: NodeContext, clients: Sequence[Client]) -> None:
    disks = await context.read(lambda db: {disk for row in clients for disk in disks_in_pool(db, row.vm, row.pool)})
    await context.host.shared_pools.fence(clients[0].path, sorted({row.address for row in clients}), sorted(disks))


async def _require_unlocked(context: NodeContext, client: Client) -> None:
    """Raise HostError while a disk of the VM is locked, and ask the former node to end its guest."""
    pools, path = context.host.shared_pools, context.host_path(client.path)
    note = _NOTE.format(node=client.address) + client.vm
    disks, name = await context.read(
        lambda reader: (disks_in_pool(reader, client.vm, client.pool), nodes.node_name(reader, client.node))
    )
    for disk in disks:
        if await pools.is_locked(context.host_path(disk)):
            await pools.write_note(path, note, str(client.generation))
            detail = phrase(
                "node {node} still has the disks locked; the locks are released when the guest there stops, or when "
                "that host has been off or cut off for the lease time of the NFS server",
                node=name,
            )
            raise HostError("disk-locked", detail)
    await pools.write_note(path, note, None)


async def obey_takeover_notes(context: NodeContext, path: str) -> None:
    """End each guest whose VM another node has taken over, as a note in this pool says, until this is cancelled.

    A host that has lost only the cluster would keep its locks for ever. The driver refuses to end a newer guest.
    """
    prefix = _NOTE.format(node=context.node)
    while True:
        notes: dict[str, str] = {}
        with contextlib.suppress(HostError):
            notes = await context.host.shared_pools.read_notes(context.host_path(path))
        own = {name.removeprefix(prefix): text for name, text in notes.items() if name.startswith(prefix)}
        await asyncio.gather(*(_end_guest(context, vm, int(text)) for vm, text in own.items() if text.isdecimal()))
        await asyncio.sleep(_NOTE_INTERVAL_S)


async def _end_guest(context: NodeContext, vm: str, generation: int) -> None:
    if await context.read(lambda db: db.one("SELECT 1 FROM vm WHERE id = ? AND generation > ?", (vm, generation))):
        return  # the database knows of the takeover, and the VM may be back
    with contextlib.suppress(HostError):
        await context.host.domains.power_off(vm, generation=generation)
        context.log.warning("fence.guest-ended", vm=vm, detail="another node has taken the VM over")
