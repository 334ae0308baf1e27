"""Collects the addresses that the hosts see in use."""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import HostError, Problem
from girginosvm.core.host.host_types import ObservedDomain
from girginosvm.features.context import NodeContext
from girginosvm.features.ipam.differences import SeenAddress
from girginosvm.features.ipam.reservations import find_text
from girginosvm.features.ipam.sync import (
    MAX_SEEN,
    CompareAddresses,
    ListSeenAddresses,
    RepairAddresses,
    SeenAddresses,
    SyncAddresses,
)
from girginosvm.features.network import service as networks
from girginosvm.features.other_nodes import ask_node
from girginosvm.state.sqlite import Row

_MAX_SCANNED: Final = 1024
_MAX_PER_INTERFACE: Final = 16
_CONCURRENT_QUESTIONS: Final = 4
_TIMEOUT_S: Final = 25


async def list_seen(context: NodeContext, request: ListSeenAddresses, actor: Actor) -> SeenAddresses:
    """What guest agents and bridges of this host answer, without the addresses that are assigned like that."""
    rows = [row for row in await context.read(networks.all_networks) if request.network in ("", row["id"])]
    by_bridge = {row["bridge"]: row for row in rows if row["node"] in ("", context.node)}
    domains, slots = await context.host.domains.observe(), asyncio.Semaphore(_CONCURRENT_QUESTIONS)
    names = {nic.mac: domain.name[:63] for domain in domains for nic in domain.nics}
    seen: set[SeenAddress] = set()

    def add(row: Row, address: str, mac: str) -> None:
        if text := find_text(row, address):
            seen.add(SeenAddress(row["id"], text, mac, names.get(mac, "")))

    async def ask_guest(domain: ObservedDomain) -> None:
        async with slots:
            with contextlib.suppress(HostError):  # a guest need not answer
                reported = await context.host.domains.guest_addresses(domain.id)
                for nic in (nic for nic in domain.nics if nic.bridge in by_bridge):
                    for address in reported.get(nic.mac, ())[:_MAX_PER_INTERFACE]:
                        add(by_bridge[nic.bridge], address, nic.mac)

    async def scan(row: Row) -> None:
        numbers = range(row["range_start"], row["range_end"] + 1)[:_MAX_SCANNED]
        async with slots:
            answers = await context.host.neighbours.probe(
                row["bridge"], tuple(str(ipaddress.IPv4Address(n)) for n in numbers)
            )
        for address, macs in answers.items():
            for mac in macs:
                add(row, address, mac)

    # One node scans a network that all share. Each scans those that exist only on its host.
    scanned = [row for row in by_bridge.values() if row["cidr"] and row["kind"] != "vpc" and not row["addresses"]]
    await asyncio.gather(
        *(ask_guest(domain) for domain in domains if domain.agent_connected),
        *(scan(row) for row in scanned if request.scans or row["node"] or row["kind"] != "bridge"),
    )
    nics = await context.read(lambda reader: networks.interfaces(reader, "true"))
    assigned = {(text, nic["mac"]) for nic in nics for text in nic["assigned"]}
    return SeenAddresses(sorted(item for item in seen if (item.address, item.mac) not in assigned))


async def ask_all_hosts(context: NodeContext, command: SyncAddresses, actor: Actor) -> CompareAddresses:
    """Return the command that compares the answers with the database."""
    sql = "SELECT id, name FROM node ORDER BY id <> ?, id IN (SELECT node FROM node_away), id"
    nodes = await context.read(lambda reader: reader.all(sql, (context.node,)))
    seen: dict[tuple[str, str, str], SeenAddress] = {}
    incomplete = []

    async def ask(node: Row) -> None:
        request = ListSeenAddresses(network=command.network, scans=node is nodes[0])
        try:
            if node["id"] == context.node:
                answer = await list_seen(context, request, actor)
            else:
                answer = await ask_node(context, node["id"], request, actor, SeenAddresses, timeout_s=_TIMEOUT_S)
        except Problem as problem:
            incomplete.append(f"node {node['name']}: {problem.detail[:200]}")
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
