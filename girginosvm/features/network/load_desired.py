"""Reads from the database which networks a node has to have."""

from __future__ import annotations

import msgspec

from girginosvm.core.host.network_types import BridgeSpec, Endpoint, ManagementEndpoints, RoutingSpec, TapSpec
from girginosvm.core.parsing.host_port import is_host_port, parse_host_port
from girginosvm.features.context import NodeContext
from girginosvm.features.membership import service as membership
from girginosvm.features.network import service
from girginosvm.features.network.definition import bridge_spec, network_spec
from girginosvm.features.network.ipv6 import guest_address
from girginosvm.features.node import service as nodes
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row


class DesiredNetworks(msgspec.Struct, frozen=True):
    """``networks`` has the network of each bridge. ``reported_problems`` has the problems that this node has reported,
    by network; None below the feature level that has these reports. ``taps`` are those of this node's VMs, without
    VMs that are still moving here."""

    bridges: tuple[BridgeSpec, ...]
    routing: RoutingSpec
    networks: dict[str, str]
    reported_problems: dict[str, str] | None
    taps: tuple[TapSpec, ...]


def expected_interfaces(reader: Reader, node: str) -> list[Row]:
    """The interfaces of the VMs on a node, of those that move there, and of those that it would take over."""
    others = "UNION SELECT vm FROM vm_migration WHERE target = ?1 UNION SELECT vm FROM replica WHERE node = ?1"
    return service.interfaces(
        reader, f"vm.id IN (SELECT id FROM vm WHERE node = ?1 {others if reader.level > 1 else ''})", node
    )


def load_networks(reader: Reader, context: NodeContext) -> DesiredNetworks:
    """A node has a VPC only while it needs it for a VM, or has a problem with it."""
    reported = None
    if reader.level >= service.PROBLEM_REPORTS_LEVEL:
        reports = reader.all("SELECT * FROM network_problem WHERE node = ? ORDER BY network", (context.node,))
        reported = {row["network"]: row["problem"] for row in reports}
    rows = [row for row in service.all_networks(reader) if row["node"] in ("", context.node)]
    if any(row["kind"] == "vpc" for row in rows):
        needed = {nic["network"] for nic in expected_interfaces(reader, context.node)}.union(reported or ())
        rows = [row for row in rows if row["kind"] != "vpc" or row["id"] in needed]
    addresses = _node_addresses(reader) | {context.node: ""}
    specs = [
        msgspec.structs.replace(spec, endpoints=_endpoints(reader, row, addresses))
        for row in rows
        if (spec := network_spec(row))
    ]
    forwarded = tuple(row["bridge"] for row in rows if row["kind"] != "bridge")
    routing = msgspec.structs.replace(empty_routing(reader, context), networks=tuple(specs), forwarded=forwarded)
    nics = service.interfaces(reader, "vm.node = ?", context.node)
    taps = tuple(TapSpec(nic["tap"], nic["mac"], nic["bridge"], nic["mtu"]) for nic in nics)
    return DesiredNetworks(
        tuple(map(bridge_spec, rows)), routing, {row["bridge"]: row["id"] for row in rows}, reported, taps
    )


def empty_routing(reader: Reader, context: NodeContext) -> RoutingSpec:
    """The routing of this node without a network."""
    addresses = _node_addresses(reader)
    own = addresses.pop(context.node, "")
    return RoutingSpec((), context.settings.uplink, own, tuple(addresses.values()))


def _node_addresses(reader: Reader) -> dict[str, str]:
    rows = reader.all("SELECT id, address FROM member WHERE witness = 0 ORDER BY id")
    return {row["id"]: parse_host_port(row["address"])[0] for row in rows if is_host_port(row["address"])}


def _endpoints(reader: Reader, row: Row, addresses: dict[str, str]) -> tuple[Endpoint, ...]:
    nics = service.interfaces(reader, "network.id = ?", row["id"]) if row["kind"] in ("routed", "vpc") else []
    return tuple(
        Endpoint(
            nic["mac"],
            tuple(f"{guest_address(text)}/64" if "/" in text else text for text in nic["assigned"]),
            addresses[nic["vm_node"]],
        )
        for nic in nics
        if nic["vm_node"] in addresses
    )


def load_management(reader: Reader, own_node: str) -> tuple[ManagementEndpoints, frozenset[str]]:
    """The addresses and ports of all nodes, and the ids of this node's adopted VMs."""
    endpoints = [
        parse_host_port(host_port)
        for member in membership.members(reader)
        for host_port in (member.address, member.api)
        if is_host_port(host_port)
    ]
    node_addresses = [
        address
        for node in reader.all("SELECT id FROM node ORDER BY id")
        for address in nodes.addresses(reader, node["id"])
    ]
    adopted = reader.all("SELECT id FROM vm WHERE node = ? AND adopted = 1 ORDER BY id", (own_node,))
    return (
        ManagementEndpoints(
            addresses=tuple(sorted({*node_addresses, *(address for address, _ in endpoints)})),
            ports=tuple(sorted({port for _, port in endpoints})),
        ),
        frozenset(row["id"] for row in adopted),
    )
