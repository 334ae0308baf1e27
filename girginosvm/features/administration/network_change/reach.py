"""Finds out with other nodes what this host reaches, and compares that before and after a change."""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.update.bundles import node_actor
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.network.host_network.handlers import devices_by_member
from girginosvm.features.network.host_network.requests import NetworkCheck, NodeNetworkDevice
from girginosvm.features.network.host_network.tester import NetworkTester
from girginosvm.features.network.network.records import Network
from girginosvm.features.shared.context import NodeContext
from girginosvm.hypervisor.host_network.interface import HostChange

_MAX_PARTNERS: Final = 4
_NETWORKS_AT_ONCE: Final = 8


class Reach(NamedTuple):
    """This host's ``devices``, the ``members`` that answer it, and its ``checks`` by network and target."""

    devices: Sequence[NodeNetworkDevice]
    members: frozenset[str]
    checks: dict[tuple[str, str], NetworkCheck]


async def choose_partners(context: NodeContext, members: Sequence[MemberRow]) -> list[MemberRow]:
    """Return this node, the witnesses, and a few others. Those with the most to confirm come first: a large MTU or a
    further address can be tested only with a node that has it already."""
    devices = await devices_by_member(context, node_actor(context), members)

    def rank(member: MemberRow) -> tuple[int, str]:
        return -sum(each.mtu * len(each.addresses) for each in devices[member.id]), member.name

    always = [each for each in members if each.id == context.node or (each.witness and each.id in devices)]
    others = (each for each in members if each.id in devices and each not in always)
    return [*always, *sorted(others, key=rank)[:_MAX_PARTNERS]]


async def measure_reach(context: NodeContext, partners: Sequence[MemberRow], networks: Sequence[Network]) -> Reach:
    """Test the networks of the hosts, which also carry NAT, routed networks and VPCs, and then each bridge."""
    devices, turn = (
        await devices_by_member(context, node_actor(context), partners),
        asyncio.Semaphore(_NETWORKS_AT_ONCE),
    )
    names = {each.id: each.name for each in partners if each.id in devices}
    tester = NetworkTester(
        context, node_actor(context), [each for each in partners if each.id in names and not each.witness]
    )

    async def check(network: Network) -> list[NetworkCheck]:
        async with turn:
            return await tester.check_network(network)

    bridges = [each for each in networks if each.kind == "bridge" and each.node in ("", context.node)]
    hosts = tester.check_hosts(devices)
    parts = await asyncio.gather(hosts, *map(check, bridges))
    checks = {
        (each.network, each.target): each for part in parts for each in part if each.node == names.get(context.node)
    }
    return Reach(devices.get(context.node, ()), frozenset(names.values()) - tester.unknown, checks)


def faults(change: HostChange, before: Reach, after: Reach) -> Iterator[Message]:
    """Yield each reason why a change must not be saved.

    A check that failed before may still fail, though not worse: else no network could be repaired host by host.
    """
    yield from _device_faults(change, before, after)
    for name in sorted(before.members - after.members):
        yield phrase("node {name} is unreachable", name=name)
    left = {str(ipaddress.ip_interface(text).network) for text in _given_up(change)}
    replaced = _replaced_gateways(change, before, after)
    for key, old in before.checks.items():
        is_expected = old.network not in left and old.target not in replaced
        if key not in after.checks and is_expected and (old.result != "silent" or old.kind == "gateway"):
            yield _silence(old)
    for key, new in after.checks.items():
        if new.result != "ok" and not _is_old_fault(before.checks.get(key), new):
            yield _silence(new) if new.result == "silent" else _small_packets(new)


def _given_up(change: HostChange) -> set[str]:
    return {spec.removed_address for spec in change.devices if spec.removed_address}.union(change.dropped_leases)


def _replaced_gateways(change: HostChange, before: Reach, after: Reach) -> set[str]:
    """Return the gateways that came with dropped leases. The host must still have a default route without them."""
    if not any(device.gateway for device in after.devices):
        return set()
    dropped = (device for device in before.devices if not set(device.leases).isdisjoint(change.dropped_leases))
    return {gateway for device in dropped for gateway in (device.gateway, device.gateway6)}


def _is_old_fault(old: NetworkCheck | None, new: NetworkCheck) -> bool:
    if old is None or old.result == "ok":
        return False
    return new.largest_bytes >= old.largest_bytes and new.needed_bytes <= old.needed_bytes


def _device_faults(change: HostChange, before: Reach, after: Reach) -> Iterator[Message]:
    devices = {device.name: device for device in after.devices}
    for spec in change.devices:
        device, controller = devices.get(spec.name), devices.get(spec.controller)
        is_joined = not spec.controller or (controller is not None and spec.name in controller.ports)
        if device is None or not is_joined or spec.bond_mode not in ("", device.bond_mode):
            yield phrase("{name} did not come up; the host's journal of NetworkManager says why", name=spec.name)
        elif device.mtu != spec.mtu:
            yield phrase("{name} does not accept an MTU of {mtu}", name=spec.name, mtu=spec.mtu)
        elif spec.added_address and not device.has_link:
            yield phrase("{name} has no link", name=spec.name)
    # An IPv6 address from a router advertisement changes with its device, so another one in its subnet will do.
    subnets = {ipaddress.ip_interface(text).network for device in after.devices for text in device.addresses}
    wanted = {
        text
        for device in before.devices
        for text in device.addresses
        if ":" not in text or ipaddress.ip_interface(text).network not in subnets
    }
    wanted -= _given_up(change)
    wanted |= {spec.added_address for spec in change.devices if spec.added_address}
    for text in sorted(wanted.difference(*(device.addresses for device in after.devices))):
        yield phrase("the host lacks its address {address}", address=text)


def _silence(check: NetworkCheck) -> Message:
    return phrase("{target} does not answer in network {network}", target=check.target, network=check.network)


def _small_packets(check: NetworkCheck) -> Message:
    return phrase(
        "packets of {needed} bytes do not reach {target} in network {network}, but packets of {largest} bytes do",
        needed=check.needed_bytes,
        target=check.target,
        network=check.network,
        largest=check.largest_bytes,
    )
