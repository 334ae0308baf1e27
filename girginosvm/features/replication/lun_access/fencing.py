"""Shuts nodes out of a LUN, once for all their VMs. Each step can be repeated, and a late one only pauses guests."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Sequence
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.lun import RESERVATION_TYPE, LunReservation
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.lun_access import records
from girginosvm.features.replication.lun_access.access import LunAccess
from girginosvm.features.replication.lun_access.fence_commands import BeginLunFence, ReportLunFence
from girginosvm.features.replication.shared_disks.node_keys import NodeKey, node_keys
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.state.reader import Reader

_LINUX_TARGET: Final = "36001405"  # the beginning of the WWIDs that LIO gives its LUNs


async def preempt(access: LunAccess, own_key: str, keys: Collection[str], *, trust_abort: bool) -> bool:
    """Remove these keys. Returns whether this node's own commands have removed all of them.

    Linux's target can hang until its reboot if PREEMPT AND ABORT waits for a write of a host without power. Its reset
    waits for the same writes, and is not known to hang."""
    aborts = trust_abort or not access.wwid.startswith(_LINUX_TARGET)
    return all([await access.luns.preempt(access.wwid, own_key, key, aborts=aborts) for key in sorted(keys)])


async def reset(access: LunAccess) -> None:
    """Wait for the writes that the array has begun. PREEMPT AND ABORT can return before a slow one has landed."""
    await access.luns.reset(access.wwid)


async def read_back(access: LunAccess, own_key: str, keys: Collection[str]) -> LunReservation:
    """Raise HostError unless the array admits this node, and refuses these keys."""
    found = await access.luns.read_reservation(access.wwid)
    access.note_progress()
    if found.type != RESERVATION_TYPE:
        detail = phrase("LUN {wwid} lacks a reservation of type 7, so it does not refuse other hosts", wwid=access.wwid)
        raise HostError("disk-not-fenced", detail)
    if own_key not in found.keys:
        detail = phrase(
            "LUN {wwid} does not list the key of node {node}", wwid=access.wwid, node=access.context.node_name
        )
        raise HostError("disk-not-fenced", detail)
    if left := sorted(set(keys).intersection(found.keys)):
        raise HostError(
            "disk-not-fenced", phrase("LUN {wwid} still lists the key {key}", wwid=access.wwid, key=left[0])
        )
    return found


async def fence_keys(access: LunAccess, own_key: str, keys: Collection[str], *, trust_abort: bool) -> None:
    """Return when no host with one of these keys writes to the LUN any more. Raises HostError."""
    has_removed = await preempt(access, own_key, keys, trust_abort=trust_abort)
    if not has_removed:
        await read_back(access, own_key, ())  # a node that is fenced itself must not disturb the others
    if not (has_removed and trust_abort):  # even if the key was gone: whoever has removed it may not have waited
        await reset(access)
    await read_back(access, own_key, keys)


async def fence_nodes(access: LunAccess) -> bool:
    """Try once to fence all other nodes whose fence has begun, and report that. Returns whether they are fenced."""
    context = access.context

    def load(reader: Reader, pool: SharedPool) -> tuple[SharedPool, str, list[NodeKey]]:
        key = records.key_for(reader, pool.id, context.node)
        return pool, key, [row for row in node_keys(reader, pool.id) if row.state == "fencing" and row.key != key]

    pool, own_key, rows = await access.read(load)
    trust_abort = records.lun_settings(pool).trust_abort
    if rows and trust_abort:
        if not (await access.propose(BeginLunFence(node=context.node, pool=pool.id)))["accepted"]:
            return False
        pool, own_key, rows = await access.read(load)
    if not rows:
        return True
    try:
        await fence_keys(access, own_key, {row.key for row in rows}, trust_abort=trust_abort)
    except HostError as error:
        access.look.send()
        context.log.warning("fence.failed", pool=pool.path, detail=error.detail)
        if trust_abort or not all(row.problem for row in rows):  # several nodes may fail in different ways
            with contextlib.suppress(HostError):
                await report(access, rows, error.detail[:1000])
        return False
    await report(access, rows)
    return True


async def report(access: LunAccess, rows: Sequence[NodeKey], problem: str = "") -> None:
    """Put the result of a fence into the log."""
    context, admissions = access.context, tuple(row.address for row in rows)
    await access.propose(ReportLunFence(node=context.node, pool=rows[0].pool, admissions=admissions, problem=problem))
    if not problem:
        context.hurry("vm")
        context.log.info("fence.done", pool=access.path, clients=len(rows))
