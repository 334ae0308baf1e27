"""Collects the addresses that the hosts see in use."""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import HostError, Problem
from girginosvm.core.host.host_types import ObservedDomain
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.network.ipam.differences import SeenAddress
from girginosvm.features.network.ipam.reservations import find_text
from girginosvm.features.network.ipam.sync import (
    MAX_SEEN,
    CompareAddresses,
    ListSeenAddresses,
    RepairAddresses,
    SeenAddresses,
    SyncAddresses,
)
from girginosvm.features.network.network.records import Network, all_networks, interfaces
from girginosvm.features.shared.context import NodeContext

_MAX_SCANNED: Final = 1024
_MAX_PER_INTERFACE: Final = 16
_CONCURRENT_QUESTIONS: Final = 3
_CONCURRENT_SCANS: Final = 4
_GUESTS_TIMEOUT_S: Final = 15  # for all guests together, since each silent one takes seconds
_TIMEOUT_S: Final = 25


async def list_seen(context: NodeContext, request: ListSeenAddresses, actor: Actor) -> SeenAddresses:
    """Return the addresses that guest agents and bridges of this host report, except those that match a lease."""
    networks = [network for network in await context.read(all_networks) if request.network in ("", network.id)]
    networks = [network for network in networks if network.node in ("", context.node)]
    domains = await context.host.domains.observe()
    questions, scans = asyncio.Semaphore(_CONCURRENT_QUESTIONS), asyncio.Semaphore(_CONCURRENT_SCANS)
    names = {nic.mac: domain.name[:63] for domain in domains for nic in domain.nics}
    seen: set[SeenAddress] = set()

    def add(network: Network, address: str, mac: str) -> None:
        if text := find_text(network, address):
            seen.add(SeenAddress(network.id, text, mac, names.get(mac, "")))

    async def ask_guest(domain: ObservedDomain) -> None:
        with contextlib.suppress(HostError, TimeoutError):  # a guest need not answer
            async with asyncio.timeout(_GUESTS_TIMEOUT_S), questions:
                reported = await context.host.domains.guest_addresses(domain.id)
                for nic, network in (
                    (nic, each) for nic in domain.nics for each in networks if each.bridge == nic.bridge
                ):
                    for address in reported.get(nic.mac, ())[:_MAX_PER_INTERFACE]:
                        add(network, address, nic.mac)

    async def scan(network: Network) -> None:
        numbers = range(network.range_start, network.range_end + 1)[:_MAX_SCANNED]
        async with scans:
            answers = await context.host.neighbours.probe(
                network.bridge, tuple(str(ipaddress.IPv4Address(n)) for n in numbers)
            )
        for address, macs in answers.items():
            for mac in macs:
                add(network, address, mac)

    # One node scans a network that all share. Each scans those that exist only on its host.
    scanned = [network for network in networks if network.cidr and network.kind != "vpc" and not network.addresses]
    await asyncio.gather(
        *(ask_guest(domain) for domain in domains if domain.agent_connected),
        *(scan(network) for network in scanned if request.scans or network.node or network.kind != "bridge"),
    )
    nics = await context.read(lambda reader: interfaces(reader, "true"))
    assigned = {(text, nic.mac) for nic in nics for text in nic.assigned}
    return SeenAddresses(sorted(item for item in seen if (item.address, item.mac) not in assigned))


async def ask_all_hosts(context: NodeContext, command: SyncAddresses, actor: Actor) -> CompareAddresses:
    """Return the command that compares the answers with the database."""
    sql = "SELECT id, name FROM node ORDER BY id <> ?, id IN (SELECT node FROM node_away), id"
    nodes = await context.read(lambda reader: reader.mapping(sql, (context.node,)))
    seen: dict[tuple[str, str, str], SeenAddress] = {}
    incomplete = []

    async def ask(node: str) -> None:
        request = ListSeenAddresses(network=command.network, scans=node == next(iter(nodes)))
        try:
            if node == context.node:
                answer = await list_seen(context, request, actor)
            else:
                answer = await ask_node(context, node, request, actor, SeenAddresses, timeout_s=_TIMEOUT_S)
        except Problem as problem:
            incomplete.append(f"node {nodes[node]}: {problem.detail[:200]}")
            return
        for item in answer.addresses:
            key = item.network, item.address, item.mac
            seen[key] = max(item, seen.get(key, item))  # the one with the name of the VM

    await asyncio.gather(*map(ask, nodes))
    if len(seen) > MAX_SEEN:
        incomplete.append(f"more than {MAX_SEEN:,} addresses differ; compare each network with --network")
    return CompareAddresses(
        network=command.network,
        dry_run=command.dry_run,
        repairs=isinstance(command, RepairAddresses),
        seen=tuple(sorted(seen.values())[:MAX_SEEN]),
        incomplete=tuple(sorted(incomplete)[:100]),
    )


HANDLERS: Final[dict[type, object]] = {
    ListSeenAddresses: list_seen,
    SyncAddresses: ask_all_hosts,
    RepairAddresses: ask_all_hosts,
}
