"""What a node makes sure of before a guest with disks on shared pools starts or arrives."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError, PreconditionFailed
from girginosvm.core.host.host_types import PowerState
from girginosvm.core.host.leases import ObservedLease
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.lun_access.node_log import lun_log
from girginosvm.features.replication.protection.commands import ReportUnprotected
from girginosvm.features.replication.shared_disks import plan as plans
from girginosvm.features.replication.shared_disks.commands import RecordClients
from girginosvm.features.replication.shared_disks.fence import SHARED
from girginosvm.features.replication.shared_disks.load_desired import load_parts
from girginosvm.features.replication.shared_disks.recorder import find_ended, propose_record, report_ended
from girginosvm.features.shared.context import NodeContext

_LEASE_WAIT_MS: Final = 10_000
_CHECK_INTERVAL_S: Final = 0.05
_TAKEN_OVER: Final = 2  # the kind of leftover that an old guest is


async def confirm_start(context: NodeContext, vm: str, *, is_recorded: bool) -> None:
    """Return when a guest may boot here, or continue after an error of its disks. Raises the reason against it.

    It needs an entry of this node, so that an old database starts nothing. After a boot of the host the log may still
    call the VM protected, although nothing would take this guest off the network.

    ``is_recorded``: it is a warm standby, whose clients will be such an entry. Closed interfaces are then enough.
    """
    spec = (await context.host.leases.observe()).get(vm, ObservedLease()).spec if is_recorded else None
    if spec is not None and spec.closed:
        return
    for domain in await context.host.domains.observe((vm,)):
        if domain.power in (PowerState.RUNNING, PowerState.PAUSED) and domain.reason != "ioerror":
            if domain.power is PowerState.PAUSED and any(kind_of(each.path).fence == "lock" for each in domain.disks):
                await confirm_resume(context, vm)
            return
        if domain.power is PowerState.PAUSED:
            await lun_log(context).confirm_resume([each.path for each in domain.disks])
    await propose_record(context, RecordClients(node=context.node, vm=vm))
    if ended := await find_ended(context, (vm,)):
        await report_ended(context, ended)
    await SHARED.cut_off(context, vm)
    if found := await _wait_for_lease(context, vm, plans.may_start):
        part, lease = found
        if not (part.is_removed or part.awaits_opening or plans.is_enforced(lease)):
            await context.propose(ReportUnprotected(vm=vm, node=context.node, connected=True))


async def confirm_resume(context: NodeContext, vm: str) -> None:
    """Return when a paused guest with disks on NFS may continue. Raises the reason against it.

    A guest that has migrated here has not locked its disks for writing. Only an entry of this node after it has done so
    shows that its memory belongs to them, however late it continues: a later takeover waits until these locks have
    ended, and the guest cannot write without them. The first entry keeps an old guest from locking a new one out.
    """
    await _confirm_own_guest(context, vm)
    await context.host.domains.lock_disks(vm)
    await _confirm_own_guest(context, vm)


async def _confirm_own_guest(context: NodeContext, vm: str) -> None:
    await propose_record(context, RecordClients(node=context.node, vm=vm))
    sql = "SELECT 1 FROM vm_leftover WHERE node = ? AND vm = ? AND moved = ?"
    if await context.read(lambda reader: reader.one(sql, (context.node, vm, _TAKEN_OVER))):  # and is back since
        raise PreconditionFailed("generation-stale", phrase("the VM was taken over by another node"))


async def prepare_migration(context: NodeContext, vm: str) -> None:
    """Return when the disks are free, and a target has opened its interfaces, unless it stays the standby node."""

    def is_ready(part: plans.Part, lease: ObservedLease, _: int) -> bool:
        is_standby = part.moves_protected and not part.is_removed
        return part.has_vm or is_standby or not (lease.spec and lease.spec.closed)

    await SHARED.cut_off(context, vm)
    await _wait_for_lease(context, vm, is_ready)


async def _wait_for_lease(
    context: NodeContext, vm: str, is_ready: Callable[[plans.Part, ObservedLease, int], bool]
) -> tuple[plans.Part, ObservedLease] | None:
    """Return this node's part and its lease when they are ready, or None if it has no part."""
    deadline_ms = context.clock.monotonic_ms() + _LEASE_WAIT_MS
    while parts := await context.read(partial(load_parts, node=context.node, vm=vm)):
        lease, now_ms = (await context.host.leases.observe()).get(vm, ObservedLease()), context.clock.monotonic_ms()
        if is_ready(parts[0], lease, now_ms):
            return parts[0], lease
        if now_ms >= deadline_ms:
            detail = phrase("the lease of its interfaces could not be changed on node {node}", node=context.node_name)
            raise HostError("wait-timeout", detail, hint="girginosvm doctor")
        await asyncio.sleep(_CHECK_INTERVAL_S)
    return None
