"""Carries out the steps for one copy of replicated disks on the host."""

from __future__ import annotations

import asyncio
import ipaddress
import os
import socket
from collections import defaultdict
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.host.replica_types import ReplicaSpec
from girginosvm.core.parsing.host_port import parse_host_port
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.network.encryption.this_host import host_encryption
from girginosvm.features.replication.protection import step_executor as protection_steps
from girginosvm.features.replication.protection.own_takeovers import own_takeovers
from girginosvm.features.replication.replica import plan as plans
from girginosvm.features.replication.replica.fence import DRBD
from girginosvm.features.replication.replica.load_desired import load_replicas
from girginosvm.features.replication.replica.plan import DesiredReplica, LocalState
from girginosvm.features.replication.replica.reports import ReportKeptCopy, ReportReplicaRemoved
from girginosvm.features.replication.replica.service import has_abandoned_guest
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.hypervisor.storage import pool_users
from girginosvm.state.reader import Reader

_SOURCE_RETRY_S: Final = 0.3
_OTHER_HOLDERS: Final = """SELECT node FROM replica WHERE vm = ?1 AND node <> ?2 AND (keeps OR NOT removing)
UNION SELECT node FROM disk_kept WHERE node <> ?2 AND substr(?3, -length(path)) = path"""


@once_per_agent
def resource_locks(context: NodeContext) -> defaultdict[str, asyncio.Lock]:
    """Return a lock for each VM, which is held while DRBD may be getting a further disk or a second primary."""
    return defaultdict(asyncio.Lock)


async def run_step(context: NodeContext, desired: DesiredReplica, step: plans.Step, state: LocalState) -> None:
    """Run one step. Raises the problem with which the host or the cluster refuses it."""
    vm, replicas = desired.spec.vm, context.host.replicas
    match step:
        case plans.Ensure():
            async with resource_locks(context)[vm]:
                if await _has_dropped_disk(context, desired.spec):
                    return
                await _ensure(context, desired)
            state.has_untried_addresses |= state.applied is not None and state.applied.nodes != desired.spec.nodes
            state.applied, state.applied_attempt, state.two_primaries = desired.spec, desired.attempt, None
            state.failure = None
        case plans.TakeDown():
            await replicas.remove(vm)
        case plans.AllowTwoPrimaries(allowed):
            if allowed and not await _is_still_migrating(context, desired):
                return
            await replicas.allow_two_primaries(vm, allowed=allowed)
            state.two_primaries = allowed
        case plans.SkipFirstSync():
            await replicas.skip_first_sync(vm)
        case plans.Promote(force) if desired.has_vm:
            await _promote(context, desired, force=force)
        case plans.Promote():
            await _promote_target(context, vm)
        case plans.Demote():
            await replicas.demote(vm)
        case plans.Reconnect(discard):
            await replicas.reconnect(vm, discard_own_data=discard)
            state.reconnects = state.reconnects + 1 if state.attempt == desired.attempt else 1
            state.attempt, state.two_primaries, state.may_discard = desired.attempt, None, discard
            state.has_reconnected = True
            delay_s = retry_delay_s(state.reconnects, first_s=1, max_s=60)
            state.next_reconnect_ms = context.clock.monotonic_ms() + int(delay_s * 1000)
        case plans.ConfirmKept(is_current):
            await context.propose(ReportKeptCopy(vm=vm, node=context.node, is_current=is_current))
        case plans.Remove():
            await _remove(context, desired)
        case _:
            await protection_steps.run_step(context, DRBD, desired, step)


async def _promote(context: NodeContext, desired: DesiredReplica, *, force: bool) -> None:
    try:
        await context.host.replicas.promote(desired.spec.vm, force=force)
    except HostError as error:
        if error.code != "replica-refused":
            raise
        advice = phrase(
            "if VM {vm} was on another host that has failed, make sure that this host is off", vm=desired.name
        )
        raise HostError("replica-refused", phrase("{reason}; {advice}", reason=error.cause, advice=advice)) from error
    finally:
        own_takeovers(context).end(desired.vm)
    context.hurry("vm")


async def _is_still_migrating(context: NodeContext, desired: DesiredReplica) -> bool:
    """An old database may have a migration that has ended. Only a source that is the primary needs no entry: one that
    has booted would make DRBD refuse the other copy, which no longer allows two primaries."""
    vm = desired.spec.vm
    if not desired.has_vm:
        return await read_after_own_entry(context, partial(_is_target, context, vm))
    if any(replica.vm == vm and replica.primary for replica in await context.host.replicas.observe()):
        return True
    sql = "SELECT 1 FROM vm_migration WHERE vm = ?"
    return await read_after_own_entry(context, lambda reader: reader.one(sql, (vm,)) is not None)


def _is_target(context: NodeContext, vm: str, reader: Reader) -> bool:
    sql = "SELECT 1 FROM vm_migration WHERE vm = ? AND target = ? AND source <> target"
    return reader.one(sql, (vm, context.node)) is not None


async def _promote_target(context: NodeContext, vm: str) -> None:
    """Make the target of a migration the second primary, unless ``end_second_primary`` may have run since the plan."""
    try:
        async with resource_locks(context)[vm]:
            if await context.read(partial(_is_target, context, vm)):
                await context.host.replicas.promote(vm)
    except HostError as error:
        if error.code != "replica-refused":
            raise
        await asyncio.sleep(_SOURCE_RETRY_S)  # the source does not allow two primaries yet


async def end_second_primary(context: NodeContext, vm: str) -> None:
    """Make this node a secondary when it has removed a guest that was to migrate here.

    A VM boots on any primary. So a takeover has to begin as a secondary, which first cuts the old node off.
    """
    async with resource_locks(context)[vm]:
        if not await context.read(partial(has_abandoned_guest, vm=vm, node=context.node)):
            return
        if any(replica.vm == vm and replica.primary for replica in await context.host.replicas.observe()):
            await context.host.replicas.demote(vm)


async def _has_dropped_disk(context: NodeContext, spec: ReplicaSpec) -> bool:
    """Return whether a spare disk has been given up since the step was planned. Its volume may be deleted already."""
    spares = {disk.number for disk in spec.disks if disk.is_spare}
    if not spares:
        return False
    rows = await context.read(partial(load_replicas, context=context, vm=spec.vm))
    return not spares <= {disk.number for now in rows.desired for disk in now.spec.disks}


async def _ensure(context: NodeContext, desired: DesiredReplica) -> None:
    replicas, volumes = context.host.replicas, context.host.volumes
    if reason := await replicas.problem():
        raise HostError("drbd-unavailable", reason)
    spec: ReplicaSpec = await asyncio.to_thread(_resolve_spec, desired.spec, context)
    for disk, pool in zip(spec.disks, desired.pools, strict=True):
        present = await volumes.observe(os.path.dirname(disk.backing)) if desired.is_known else ()
        if desired.is_known and disk.backing not in {volume.path for volume in present}:
            raise HostError(
                "volume-lost",
                phrase("the copy {backing} is missing; its storage pool may not be mounted", backing=disk.backing),
            )
        if desired.is_known:  # it is smaller than the disk if the host has failed during an enlargement
            continue
        await volumes.ensure_pool(pool)
        if names := await _nodes_with_same_file(context, spec.vm, disk.backing):
            detail = phrase(
                "node {name} has mounted the directory {path} too, so both copies would be one file; "
                "give each node a directory of its own",
                name=names[0],
                path=pool,
            )
            raise HostError("replica-refused", detail)
        size_bytes = backing_bytes(disk.size_bytes)
        await volumes.ensure(VolumeSpec(path=disk.backing, format="raw", size_bytes=size_bytes, pool=pool))
    await host_encryption(context).require_filter()
    await replicas.ensure(spec)


async def _remove(context: NodeContext, desired: DesiredReplica) -> None:
    vm = desired.spec.vm
    await context.host.replicas.remove(vm)
    await protection_steps.remove_lease(context, vm)
    for disk in () if desired.is_kept else desired.spec.disks:
        if not await _nodes_with_same_file(context, vm, disk.backing):
            await context.host.volumes.remove(disk.backing)
    await context.propose(ReportReplicaRemoved(vm=vm, node=context.node))


async def _nodes_with_same_file(context: NodeContext, vm: str, backing: str) -> tuple[str, ...]:
    """Return the names of the other nodes whose copy of a disk is this very file, because they share its directory."""
    holders = await context.read(lambda reader: reader.column(_OTHER_HOLDERS, (vm, context.node, backing)))
    if context.settings.fake_host or not holders:
        return ()
    return await asyncio.to_thread(pool_users.users_among, Path(backing).parent, holders)


def _resolve_spec(spec: ReplicaSpec, context: NodeContext) -> ReplicaSpec:
    """Return the specification for the driver, with the secret in clear text and IP addresses instead of names.

    The look-up of a name blocks. Raises HostError ``address-unknown``.
    """
    nodes = tuple(msgspec.structs.replace(node, address=_ip_address(node.address)) for node in spec.nodes)
    return msgspec.structs.replace(spec, nodes=nodes, secret=context.decrypt(spec.secret))


def _ip_address(api_address: str) -> str:
    host = parse_host_port(api_address)[0]
    try:
        return str(ipaddress.ip_address(host))
    except ValueError:
        pass
    try:
        return str(socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)[0][4][0])
    except OSError as error:
        raise HostError(
            "address-unknown", phrase("cannot find the address of {host}: {reason}", host=host, reason=error.strerror)
        ) from error
