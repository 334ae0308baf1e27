"""Asks a host itself which VMs, pools, bridges, devices and copies it has.

The reports in the database may be from before its boot. So the database only says what the host still needs: a thing
that a user has stopped, paused, hibernated, moved or deleted is not looked for.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial
from typing import Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.pool_types import PoolHistory
from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import shorten
from girginosvm.features.administration.host_run.belongings.stored import (
    MAX_BELONGINGS,
    MAX_MISSING,
    Belonging,
    BelongingKind,
    Missing,
)
from girginosvm.features.network.network.load_desired import load_networks
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.pool.local_pools import load_pools
from girginosvm.features.storage.shared_pool.records import shared_pools
from girginosvm.features.vm.passthrough.own_host import scan_hardware
from girginosvm.features.vm.passthrough.records import IS_MAPPED
from girginosvm.state.records import Record

_ANSWER_S: Final = 30
_POOL_ANSWER_S: Final = 10
_MAX_VALUE_LENGTH: Final = 400
_DRBD: Final = "DRBD"  # the key that stands for all copies
# A VM that has left by a maintenance, a shutdown or a failover has to run on its new node.
# The power of a hibernated VM is off, but that of a paused one is on.
_VMS: Final = """SELECT vm.id, vm.name, vm.node, node.name AS node_name, ifnull(f.state, '') AS state,
  ifnull(f.reason, '') AS reason, ifnull(f.problem, '') AS problem FROM vm JOIN node ON node.id = vm.node
  LEFT JOIN vm_found f ON f.vm = vm.id WHERE vm.power = 'on' AND vm.doomed = ''
  AND vm.id NOT IN (SELECT vm FROM vm_pause) AND vm.id IN (
    SELECT id FROM vm WHERE node = ?1 UNION SELECT vm FROM vm_home WHERE node = ?1
    UNION SELECT vm FROM replica WHERE node = ?1) ORDER BY vm.name, vm.id"""
_UNMANAGED: Final = """SELECT name FROM vm_foreign WHERE node = ? AND state = 'running'
  AND id NOT IN (SELECT id FROM vm) ORDER BY name, id"""
_DEVICES: Final = f"""SELECT DISTINCT h.address || ' ' || h.hardware_id FROM node JOIN host_device h ON h.node = node.id
  JOIN device_mapping m ON {IS_MAPPED} WHERE node.id = ?1
  AND (?2 OR h.address IN (SELECT address FROM device_booking WHERE node = ?1)) ORDER BY 1"""
_COPIES: Final = """SELECT vm.id, vm.name, EXISTS (SELECT 1 FROM replica other WHERE other.vm = vm.id
    AND other.node <> ?1 AND NOT other.removing AND other.node NOT IN (SELECT node FROM node_away)) AS has_peer
  FROM replica own JOIN replica_set s ON s.vm = own.vm JOIN vm ON vm.id = own.vm
  WHERE own.node = ?1 AND NOT own.removing AND s.port <> 0 AND vm.doomed = '' ORDER BY vm.name, vm.id"""


class _Vm(Record, frozen=True, kw_only=True):
    """A VM that should run, with the last report of its node."""

    id: str
    name: str
    node: str
    node_name: str
    state: str
    reason: str
    problem: str


class _Copy(Record, frozen=True, kw_only=True):
    """A VM with a copy on this host. ``has_peer``: the node of its other copy is reachable."""

    id: str
    name: str
    has_peer: bool


class _Seen(NamedTuple):
    """Something that the host needs. ``lack`` is None if the host has it."""

    key: str
    name: str
    lack: Message | None
    is_starting: bool = False


# Looks at the things of one kind. It gets the keys that were recorded, or None while they are being recorded.
_Look = Callable[[Collection[str] | None], Awaitable[list[_Seen]]]


class Survey:
    """``with_free_devices``: mapped devices count even if no VM has booked them."""

    def __init__(self, context: NodeContext, *, with_free_devices: bool) -> None:
        self._context, self._with_free_devices = context, with_free_devices
        looks: dict[BelongingKind, _Look] = {
            "vm": self._vms,
            "unmanaged-vm": self._unmanaged_vms,
            "pool": self._pools,
            "bridge": self._bridges,
            "copy": self._copies,
            "device": self._devices,
        }
        self._looks = {} if context.settings.witness else looks

    async def belongings(self) -> tuple[Belonging, ...]:
        """Return what the host has in working order. A driver that fails must not keep the host from its reboot."""
        seen = await asyncio.gather(*(_ask(look, None) for look in self._looks.values()))
        return tuple(
            Belonging(kind, each.key)
            for kind, things in zip(self._looks, seen, strict=True)
            for each in things
            if each.lack is None
        )[:MAX_BELONGINGS]

    async def missing(self, had: Sequence[Belonging]) -> tuple[Missing, ...]:
        """Return those of the belongings that the host still needs, and lacks."""
        keys = {kind: {each.key for each in had if each.kind == kind} for kind in self._looks}
        kinds = [kind for kind in keys if keys[kind]]
        seen = await asyncio.gather(*(_ask(self._looks[kind], keys[kind]) for kind in kinds))
        return tuple(
            Missing(Belonging(kind, each.key), each.name, shorten(each.lack, _MAX_VALUE_LENGTH), each.is_starting)
            for kind, things in zip(kinds, seen, strict=True)
            for each in things
            if each.lack and each.key in keys[kind]
        )[:MAX_MISSING]

    async def _vms(self, had: Collection[str] | None) -> list[_Seen]:
        context, node = self._context, self._context.node
        vms = await context.read(lambda reader: reader.load(_Vm, _VMS, (node,)))
        if had is None:
            sql = "SELECT vm FROM vm_home WHERE node = ? ORDER BY vm"
            away = await context.read(lambda reader: set(reader.column(sql, (node,))))
            return [
                _Seen(vm.id, vm.name, None)
                for vm in vms
                if vm.state == "running" and (vm.node == node or vm.id in away)
            ]
        domains = {domain.id: domain for domain in await context.host.domains.observe(had)}
        return [_see_vm(vm, domains.get(vm.id), is_here=vm.node == node) for vm in vms]

    async def _unmanaged_vms(self, had: Collection[str] | None) -> list[_Seen]:
        context = self._context
        if had is None:
            names = await context.read(lambda reader: reader.column(_UNMANAGED, (context.node,)))
            return [_Seen(name, name, None) for name in names]
        domains = await context.host.domains.observe()
        fine = {each.name for each in domains if each.managed or _is_as_wished(each.power.value, each.reason)}
        lacking = sorted(set(had) - fine)
        return [_Seen(name, name, phrase("the unmanaged VM {name} does not run", name=name)) for name in lacking]

    async def _pools(self, had: Collection[str] | None) -> list[_Seen]:
        context = self._context
        local, shared = await context.read(lambda reader: (load_pools(reader, context), shared_pools(reader)))
        looks = [
            _see_pool(pool.id, pool.name, partial(self._local_pool_problem, pool.path, history))
            for pool, history in local
            if history.was_reported or pool.id in (had or ())
        ]
        looks += [
            _see_pool(pool.id, pool.name, partial(self._shared_pool_problem, pool.path))
            for pool in shared
            if pool.is_claimed
        ]
        return await asyncio.gather(*looks)

    async def _local_pool_problem(self, path: str, history: PoolHistory) -> str:
        volumes, path = self._context.host.volumes, self._context.host_path(path)
        await volumes.ensure_pool(path, history)
        return (await volumes.facts(path)).problem

    async def _shared_pool_problem(self, path: str) -> str:
        await self._context.host.shared_pools.probe(path)
        return ""

    async def _bridges(self, had: Collection[str] | None) -> list[_Seen]:
        """girginosvm creates a bridge without a card in the place of a missing one, so its name proves nothing."""
        context = self._context
        names = [spec.name for spec in (await context.read(partial(load_networks, context=context))).bridges]
        bridges = {bridge.name: bridge for bridge in await context.host.bridges.observe()} if names else {}
        devices = {device.name: device for device in await context.host.routing.devices()} if names else {}
        seen = []
        for name in names:
            if (bridge := bridges.get(name)) is None or not bridge.up:
                seen.append(_Seen(name, name, phrase("bridge {name} is missing or down", name=name)))
                continue
            ports = devices[name].ports if name in devices else ()
            has_link = any(port in devices and devices[port].has_link for port in ports)
            replaced = phrase("the host has not created its bridge {name}", name=name)
            unlinked = phrase("no uplink of bridge {name} has a link", name=name)
            seen.append(_Seen(name, name, None))
            seen.append(_Seen(f"{name} of the host", name, replaced if bridge.managed else None))
            seen.append(_Seen(f"{name} with a link", name, None if has_link else unlinked))
        return seen

    async def _copies(self, had: Collection[str] | None) -> list[_Seen]:
        """If no copy works before the turn, DRBD at least has to run afterwards: a module may fail to load."""
        context = self._context
        if not (copies := await context.read(lambda reader: reader.load(_Copy, _COPIES, (context.node,)))):
            return []
        try:
            replicas = {replica.vm: replica for replica in await context.host.replicas.observe()}
        except HostError:
            if had is not None:
                raise
            replicas = {}
        seen = [_Seen(copy.id, copy.name, _copy_lack(copy, replicas.get(copy.id))) for copy in copies]
        if had is None:
            return seen if any(each.lack is None for each in seen) else [_Seen(_DRBD, _DRBD, None)]
        lack = None if replicas else phrase("DRBD has started none of the replicated disks on this host")
        return [*seen, _Seen(_DRBD, _DRBD, lack)]

    async def _devices(self, had: Collection[str] | None) -> list[_Seen]:
        """A key is the address and the IDs of vendor and product."""
        context = self._context
        if had is None:
            keys = await context.read(lambda reader: reader.column(_DEVICES, (context.node, self._with_free_devices)))
        else:
            sql = "SELECT hardware_id FROM device_mapping ORDER BY name"
            mapped = await context.read(lambda reader: reader.column(sql))
            keys = sorted(key for key in had if key.partition(" ")[2] in mapped)
        scanned = await scan_hardware(context) if keys else ()
        reasons = {f"{each.device.address} {each.device.hardware_id}": each.device.reason for each in scanned}
        return [_see_device(key, reasons) for key in keys]


async def _ask(look: _Look, had: Collection[str] | None) -> list[_Seen]:
    """What the host cannot show counts as missing."""
    try:
        async with asyncio.timeout(_ANSWER_S):
            return await look(had)
    except (HostError, TimeoutError) as error:
        why = phrase("the host cannot be examined: {reason}", reason=_reason_of(error))
        return [_Seen(key, key, why) for key in sorted(had or ())]


def _reason_of(error: HostError | TimeoutError) -> HostError | Message:
    return error if isinstance(error, HostError) else phrase("it does not answer")


def _is_as_wished(state: str, reason: str) -> bool:
    """A guest that has shut itself down was stopped by its user."""
    return state == PowerState.RUNNING.value or (state, reason) == (PowerState.STOPPED.value, "shutdown")


def _see_vm(vm: _Vm, domain: ObservedDomain | None, *, is_here: bool) -> _Seen:
    state, reason = (domain.power.value, domain.reason) if domain else ("", "")
    if _is_as_wished(state, reason) if is_here else _is_as_wished(vm.state, vm.reason):
        return _Seen(vm.id, vm.name, None)
    if vm.problem and vm.state != "running":
        lack = phrase("VM {name} does not run on {node}: {reason}", name=vm.name, node=vm.node_name, reason=vm.problem)
        return _Seen(vm.id, vm.name, lack)
    lack = phrase("VM {name} has not started on {node}", name=vm.name, node=vm.node_name)
    return _Seen(vm.id, vm.name, lack, is_starting=True)


async def _see_pool(pool: str, name: str, find_problem: Callable[[], Awaitable[str]]) -> _Seen:
    problem: object
    try:
        async with asyncio.timeout(_POOL_ANSWER_S):
            problem = await find_problem()
    except (HostError, TimeoutError) as error:
        problem = _reason_of(error)
    lack = phrase("pool {name} cannot be used: {reason}", name=name, reason=problem) if problem else None
    return _Seen(pool, name, lack)


def _copy_lack(copy: _Copy, replica: ObservedReplica | None) -> Message | None:
    """A copy that is behind is not missing: the step ``copies`` waits for it."""
    if replica is None or replica.disk == "missing":
        return phrase("DRBD does not run the copy of VM {name}", name=copy.name)
    if copy.has_peer and (not replica.is_connected or replica.peer_disk == "missing"):
        return phrase("the copy of VM {name} is not connected to the other copy", name=copy.name)
    return None


def _see_device(key: str, reasons: dict[str, Message | None]) -> _Seen:
    address, _, hardware_id = key.partition(" ")
    if key not in reasons:
        return _Seen(key, address, phrase("the device {address} ({id}) is gone", address=address, id=hardware_id))
    if reason := reasons[key]:
        lack = phrase("the device {address} cannot be passed through to a VM: {reason}", address=address, reason=reason)
        return _Seen(key, address, lack)
    return _Seen(key, address, None)
