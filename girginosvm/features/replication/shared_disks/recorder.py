"""Puts this host's clients of Ceph into the log before they write, and reports their end."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Final, NamedTuple

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.host.host_types import PowerState
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.shared_disks.commands import (
    ClientKey,
    RecordClients,
    ReportClientsEnded,
    key_of,
    may_have_guest,
)
from girginosvm.features.replication.shared_disks.observation import wait_for_fence
from girginosvm.features.replication.shared_disks.records import (
    Client,
    disks_in_pool,
    fenced_pools,
    load_clients,
    pools_of,
)
from girginosvm.features.shared import activity
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.shared_pool.marker_checks import require_own_pools
from girginosvm.state.reader import Reader

_CHECK_INTERVAL_S: Final = 0.05
# Such work can give a guest a disk that the VM does not have yet, or bring a QEMU that libvirt does not show yet.
_HAS_WORK: Final = f"{activity.has_work('c.vm', activity.MIGRATION)} OR {activity.has_work('c.vm', activity.TASK)}"
_UNUSED: Final = f"NOT ({_HAS_WORK}) AND NOT EXISTS (SELECT 1 FROM vm_disk d WHERE d.vm = c.vm AND +d.pool = c.pool)"
_RUNS_HERE: Final = """EXISTS (SELECT 1 FROM vm JOIN vm_found f ON f.vm = vm.id
  WHERE vm.id = c.vm AND vm.node = c.node AND f.state = 'running')"""
_OF_GUESTS: Final = """c.node = ?1 AND c.vm <> '' AND c.generation = 0 AND (c.state = 'open' OR NOT c.has_ended)
  AND NOT EXISTS (SELECT 1 FROM vm_migration m WHERE m.vm = c.vm AND m.target = ?1 AND m.source <> ?1)"""


class _Request(NamedTuple):
    clients: tuple[ClientKey, ...]
    disks: dict[str, str]  # the ID of the pool by the path
    replaced: tuple[ClientKey, ...]  # earlier processes of the pool


async def record_clients(context: NodeContext, vm: str, addresses: dict[str, tuple[str, ...]]) -> None:
    """Return when the log has these clients, by the path of their pool. Raises HostError if they must not write."""
    try:
        request = await context.read(partial(_load_request, node=context.node, vm=vm, addresses=addresses))
        if request is None:
            return
        found = await asyncio.gather(*map(context.host.shared_pools.clients, request.disks))
        owners = tuple(
            ClientKey(vm, pool, client.address)
            for pool, clients in zip(request.disks.values(), found, strict=True)
            for client in clients
            if client.has_lock
        )
        await propose_record(
            context, RecordClients(node=context.node, vm=vm, clients=request.clients, lock_owners=owners)
        )
        if request.replaced:
            await context.propose(ReportClientsEnded(node=context.node, clients=request.replaced))
    except Problem as problem:
        raise HostError(problem.code, problem.cause, hint=problem.hint_message or problem.hint) from problem


def _load_request(reader: Reader, node: str, vm: str, addresses: dict[str, tuple[str, ...]]) -> _Request | None:
    """Return None if no entry is needed. An old database may say so: a takeover fences what was recorded before it."""
    if vm and not reader.one("SELECT 1 FROM vm WHERE id = ?", (vm,)):
        return None  # the guest of a drill or a selftest has scratch disks, which no other node is ever given
    ids = {pool.path: pool.id for pool in fenced_pools(reader)}
    for path in sorted(addresses.keys() - ids.keys()):
        if not vm:
            return None  # the trial of a pool, which has a path of its own
        raise HostError("pool-unavailable", phrase("{path} is not a storage pool of this cluster", path=path))
    pools = [ids[path] for path in addresses]
    clients = tuple(ClientKey(vm, ids[path], address) for path, each in addresses.items() for address in each)
    own = [row for row in load_clients(reader, "c.vm = ? AND +c.node = ?", vm, node) if not row.has_ended]
    is_known = {key_of(row) for row in own if row.state == "open"}.issuperset(clients)
    if is_known and (not vm or may_have_guest(reader, vm, node)):
        return None
    replaced = tuple(key_of(row) for row in own if not vm and row.pool in pools and key_of(row) not in clients)
    disks = reader.mapping("SELECT path, pool FROM vm_disk WHERE vm = ? ORDER BY n", (vm,))
    return _Request(clients, {path: pool for path, pool in disks.items() if pool in pools}, replaced)


async def propose_record(context: NodeContext, command: RecordClients) -> None:
    """Return when the log has accepted the command. Raises its refusal, or HostError if a fence takes too long or
    another cluster has claimed a pool."""
    pools = await context.read(partial(pools_of, vm=command.vm))
    await require_own_pools(context, (*(pool.id for pool in pools), *(client.pool for client in command.clients)))
    while True:
        result = await context.propose(command)
        if getattr(result, "value", result) == {"accepted": True}:
            return
        context.hurry("shared_disks")
        await asyncio.sleep(_CHECK_INTERVAL_S)
        await wait_for_fence(context, command.vm)


async def find_ended(context: NodeContext, vms: Sequence[str] | None = None) -> list[Client]:
    """Return the clients of this host's guests whose end has to be reported, for these VMs or for all.

    The order matters. The rows are read first, so their processes have existed before the host is asked. A warm standby
    becomes a domain, so it cannot be missed by both questions.
    """

    def load(reader: Reader, condition: str) -> list[Client]:
        if vms is None:
            return load_clients(reader, f"{condition} AND (c.has_ended OR NOT {_RUNS_HERE} OR {_UNUSED})", context.node)
        return [row for vm in vms for row in load_clients(reader, f"{condition} AND c.vm = ?2", context.node, vm)]

    clients, unused = await context.read(lambda db: (load(db, _OF_GUESTS), load(db, f"{_OF_GUESTS} AND {_UNUSED}")))
    if not clients:
        return []
    warm = await context.host.warm_standbys.observe()
    domains = {domain.id: domain for domain in await context.host.domains.observe({row.vm for row in clients})}

    def has_ended(client: Client) -> bool:
        domain = domains.get(client.vm)
        if domain is None or domain.power in (PowerState.STOPPED, PowerState.CRASHED):
            return client.vm not in warm
        has_left_pool = bool(domain.disks) and not any(disk.path.startswith(f"{client.path}/") for disk in domain.disks)
        return domain.power is PowerState.RUNNING and has_left_pool and client in unused

    return [client for client in clients if client.has_ended or has_ended(client)]


async def report_ended(context: NodeContext, clients: Sequence[Client]) -> None:
    """Report the end of clients. One that was killed is fenced: the next guest would wait 30 s for its lock."""
    listed: set[str] = set()
    for vm, pool in sorted({(client.vm, client.pool) for client in clients if client.state == "open"}):
        for disk in await context.read(partial(disks_in_pool, vm=vm, pool=pool)):
            listed.update(client.address for client in await context.host.shared_pools.clients(disk))
    await context.propose(
        ReportClientsEnded(
            node=context.node,
            clients=tuple(key_of(client) for client in clients if client.address not in listed),
            killed=tuple(key_of(client) for client in clients if client.address in listed),
        )
    )
