"""Unlocks the encrypted pools of this node with its host's keys, and tells the cluster their state."""

from __future__ import annotations

import asyncio
import contextlib
import os
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.pool_disks import name_at
from girginosvm.core.storage.pool_keys import ClusterKeys, Encryption, key_id, new_key
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.pool_disks.records import user_of_group
from girginosvm.features.storage.pool_encryption import records
from girginosvm.features.storage.pool_encryption.commands import ReportPoolEncryption, StorePoolKey
from girginosvm.state.reader import Reader

# A disk or a TPM that does not answer delays the start of the agent by this time. The reconciler then continues.
_START_TIMEOUT_S: Final = 60.0


async def encrypted_pools(context: NodeContext) -> list[str]:
    """Return the names of the pools of which this host may have encrypted disks."""
    known = await context.read(lambda reader: reader.column("SELECT DISTINCT name FROM pool_key ORDER BY name"))
    return sorted({*known, *context.host.pool_disks.pools_with_keys()})


async def load_keys(context: NodeContext, name: str) -> ClusterKeys:
    """Return what the cluster knows about a pool. Raises HostError ``seal-broken`` while the cluster key is missing."""
    return await context.read(
        lambda reader: records.cluster_keys(reader, name, context.node, records.keys_of(reader, name, context.decrypt))
    )


async def unlock(context: NodeContext, name: str) -> tuple[ClusterKeys, Encryption]:
    """Unlock a pool, if the host's key does that. This needs neither a quorum nor the keys of the cluster."""
    try:
        cluster = await load_keys(context, name)
    except HostError:
        cluster = await context.read(partial(records.cluster_keys, name=name, node=context.node, keys=()))
    return cluster, await context.host.pool_disks.unlock(cluster)


async def unlock_at_start(context: NodeContext) -> None:
    """Unlock all pools. The agent calls this before it works on any VM or replicated disk."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_START_TIMEOUT_S):
            for name in await encrypted_pools(context):
                with contextlib.suppress(HostError):  # the reconciler reports it
                    await unlock(context, name)


async def require_unlocked(context: NodeContext, disk: str) -> None:
    """Raise HostError ``pool-locked`` if that is why a disk cannot be found."""
    if name_at(disk):
        try:
            await context.host.volumes.observe(os.path.dirname(disk), ())
        except HostError as error:
            if error.code == "pool-locked":
                raise


def find_news(reader: Reader, name: str, node: str, state: Encryption) -> ReportPoolEncryption | None:
    """Return the report that the cluster lacks, or None."""
    row, problem = records.find_on_node(reader, name, node), state.problem.text[:500] if state.problem else ""
    if row is None and not (state.host_key and can_store_keys(reader, name)):
        return None
    if row and (row.host, row.host_key, row.problem) == (state.host, state.host_key, problem):
        return None
    return ReportPoolEncryption(name=name, node=node, host=state.host, host_key=state.host_key, problem=problem)


def can_store_keys(reader: Reader, name: str) -> bool:
    """Return whether the cluster has the pool, and knows encrypted pools. A host can join one that does not."""
    return reader.has_table("pool_key") and user_of_group(reader, name) is not None


async def report(context: NodeContext, name: str) -> None:
    """Unlock a pool, and tell the cluster what has changed."""
    _, state = await unlock(context, name)
    if news := await context.read(partial(find_news, name=name, node=context.node, state=state)):
        await context.propose(news)


async def add_cluster_key(context: NodeContext, name: str) -> None:
    """Let a key of this cluster open the disks of a host that has come without one, as after it has left another."""
    if not (await load_keys(context, name)).keys:
        key = new_key()
        await context.propose(StorePoolKey(name=name, key_id=key_id(key), key=key))
    if (cluster := await load_keys(context, name)).keys:
        await context.host.pool_disks.add_cluster_key(cluster)
