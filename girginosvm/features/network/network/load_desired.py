"""Reads from the database which networks a node has to have."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.host.network_types import (
    BridgeSpec,
    Endpoint,
    ForwardedPort,
    ForwardingSpec,
    ManagementEndpoints,
    RoutingSpec,
    TapSpec,
)
from girginosvm.core.host.networks import parse_network
from girginosvm.core.parsing.host_port import is_host_port, parse_host_port
from girginosvm.features.access.customer.service import customer_of_project
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.features.network.network.definition import bridge_spec, network_spec
from girginosvm.features.network.network.ipv6 import guest_address
from girginosvm.features.network.network.leases.withdrawal import withdrawn_leases
from girginosvm.features.network.network.node_addresses import all_node_addresses, member_endpoints
from girginosvm.features.network.network.records import (
    ALL_FORWARDS,
    IS_BEHIND_NAT,
    Interface,
    Network,
    all_networks,
    interfaces,
)
from girginosvm.features.shared import activity
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.newer_state import newer_state
from girginosvm.state.reader import Reader

# From this feature level on, nodes report all their addresses, so that ports can be closed for other ones.
_ALL_ADDRESSES_LEVEL = 3
# From this feature level on, nodes report the networks that they cannot set up.
_PROBLEM_REPORTS_LEVEL: Final = 2
# From this feature level on, projects can belong to customers.
_CUSTOMERS_LEVEL: Final = 3
_TAPS: Final = """SELECT tap, mac, network.bridge, mtu FROM vm JOIN vm_nic ON vm_nic.vm = vm.id
JOIN network ON network.id = vm_nic.network WHERE vm.node = ? AND vm.id NOT IN (SELECT value FROM json_each(?))
ORDER BY tap, mac"""
_FORWARDED_PORTS: Final = f"""
SELECT protocol, port, count, vm_port, vm_nic.address, vm.node, network.bridge, network.cidr, network.number AS network
FROM {ALL_FORWARDS} f JOIN vm ON vm.id = f.vm JOIN vm_nic ON vm_nic.vm = f.vm AND n = f.nic
JOIN network ON network.id = vm_nic.network WHERE {IS_BEHIND_NAT}
AND vm.id NOT IN (SELECT value FROM json_each(?)) ORDER BY port, protocol"""


class DesiredNetworks(msgspec.Struct, frozen=True):
    """What a node has to set up.

    ``networks`` has the bridge of each network. ``reported_problems`` has the problems that this node has reported, by
    network; it is None below the feature level that has these reports. ``taps`` are those of this node's VMs, without
    VMs that are still moving here.
    """

    bridges: tuple[BridgeSpec, ...]
    routing: RoutingSpec
    networks: dict[str, str]
    reported_problems: dict[str, str] | None
    taps: tuple[TapSpec, ...]


def expected_interfaces(reader: Reader, node: str) -> list[Interface]:
    """Return the interfaces of the VMs on a node, of those that move there, and of those that it would take over."""
    condition = (
        f"vm.id IN (SELECT id FROM vm WHERE node = ?1 UNION {activity.vms_with(activity.arrival('?1'))} "
        "UNION SELECT vm FROM replica WHERE node = ?1)"
    )
    return interfaces(reader, condition, node)


def load_networks(reader: Reader, context: NodeContext) -> DesiredNetworks:
    """Return the networks of this node. It has a VPC only while it needs it for a VM, or has a problem with it."""
    sql = "SELECT network, problem FROM network_problem WHERE node = ? ORDER BY network"
    reported = reader.mapping(sql, (context.node,)) if reader.level >= _PROBLEM_REPORTS_LEVEL else None
    networks = [network for network in all_networks(reader) if network.node in ("", context.node)]
    if any(network.kind == "vpc" for network in networks):
        needed = {nic.network.id for nic in expected_interfaces(reader, context.node)}.union(reported or ())
        networks = [network for network in networks if network.kind != "vpc" or network.id in needed]
    bridges = {network.id: network.bridge for network in networks}
    networks = list({network.bridge: network for network in networks}.values())  # those on one bridge need the same
    addresses = _node_addresses(reader) | {context.node: ""}
    withdrawn = withdrawn_leases(reader, context.node)
    specs = [
        msgspec.structs.replace(
            spec,
            endpoints=_endpoints(reader, network, addresses, withdrawn),
            is_restricted=_is_vpc_of_customer(reader, network),
        )
        for network in networks
        if (spec := network_spec(network))
    ]
    forwarded = tuple(network.bridge for network in networks if network.kind != "bridge")
    routing = msgspec.structs.replace(empty_routing(reader, context), networks=tuple(specs), forwarded=forwarded)
    routing = msgspec.structs.replace(routing, forwarding=_forwarding(reader, context, networks, addresses))
    if any(spec.is_restricted for spec in specs):
        management, _ = load_management(reader, context)  # its rules decide which guests reach the API
        ports = (*management.api_ports, context.settings.portal_port)
        routing = msgspec.structs.replace(routing, closed_addresses=management.addresses, open_ports=ports)
    taps = tuple(TapSpec(**row) for row in reader.all(_TAPS, (context.node, _recovered_vms(reader, context))))
    return DesiredNetworks(tuple(map(bridge_spec, networks)), routing, bridges, reported, taps)


def _recovered_vms(reader: Reader, context: NodeContext) -> str:
    """Return, as JSON, the VMs for which this node must not answer although its database still has them here."""
    return msgspec.json.encode(sorted(newer_state(context).recovered_vms(reader))).decode()


def empty_routing(reader: Reader, context: NodeContext) -> RoutingSpec:
    """Return the routing of this node without a network."""
    addresses = _node_addresses(reader)
    own = addresses.pop(context.node, "")
    nests_vlans = not is_safeguard_on(reader, "vlan-trunk")
    return RoutingSpec((), context.settings.uplink, own, tuple(addresses.values()), nests_vlans=nests_vlans)


def _forwarding(reader: Reader, context: NodeContext, networks: list[Network], nodes: dict[str, str]) -> ForwardingSpec:
    """Return the ports of all VMs. ``nodes`` has the address of each node by its ID, and an empty one for this node."""
    if not reader.value(f"SELECT EXISTS (SELECT 1 FROM {ALL_FORWARDS})"):
        return ForwardingSpec()
    rows = [
        row | {"node": nodes[row["node"]], "cidr": str(parse_network(row["cidr"]))}
        for row in reader.all(_FORWARDED_PORTS, (_recovered_vms(reader, context),))
        if row["node"] in nodes
    ]
    return ForwardingSpec(
        ports=msgspec.convert(rows, tuple[ForwardedPort, ...]),
        nat_bridges=tuple(network.bridge for network in networks if network.kind == "nat"),
        node_addresses=tuple(address for address in all_node_addresses(reader) if ":" not in address),
        max_connections=context.settings.max_connections,
    )


def _is_vpc_of_customer(reader: Reader, network: Network) -> bool:
    has_customers = reader.level >= _CUSTOMERS_LEVEL
    return has_customers and network.kind == "vpc" and customer_of_project(reader, network.project) is not None


def _node_addresses(reader: Reader) -> dict[str, str]:
    members = reader.mapping("SELECT id, address FROM member WHERE witness = 0 ORDER BY id")
    return {node: parse_host_port(address)[0] for node, address in members.items() if is_host_port(address)}


def _endpoints(
    reader: Reader, network: Network, addresses: dict[str, str], withdrawn: dict[str, frozenset[str]]
) -> tuple[Endpoint, ...]:
    nics = interfaces(reader, "network.id = ?", network.id) if network.kind in ("routed", "vpc") else []
    return tuple(
        Endpoint(
            nic.mac,
            tuple(
                f"{guest_address(text)}/64" if "/" in text else text
                for text in nic.assigned
                if text not in withdrawn.get(nic.mac, ())
            ),
            addresses[nic.vm_node],
        )
        for nic in nics
        if nic.vm_node in addresses
    )


def load_management(reader: Reader, context: NodeContext) -> tuple[ManagementEndpoints, frozenset[str]]:
    """Return the addresses and ports of all nodes, and the ids of this node's adopted VMs.

    A node that is alone uses no port between nodes, and leaves them to other programs.
    """
    settings, binds = context.settings, reader.column("SELECT bind FROM center ORDER BY node")
    endpoints = [*member_endpoints(reader), *(parse_host_port(bind) for bind in binds if is_host_port(bind))]
    has_peers = reader.value("SELECT 1 FROM member WHERE id <> ? ORDER BY id", (context.node,))
    adopted = reader.column("SELECT id FROM vm WHERE node = ? AND adopted = 1 ORDER BY id", (context.node,))
    is_closed = settings.members_only and reader.level >= _ALL_ADDRESSES_LEVEL
    apis = [*binds, *reader.column("SELECT api FROM member ORDER BY id")]
    # Also those on other nodes, so that a VM has its access from the moment at which it arrives.
    api_taps = reader.column("SELECT tap FROM vm_nic WHERE vm IN (SELECT vm FROM api_access) ORDER BY tap")
    management = ManagementEndpoints(
        addresses=all_node_addresses(reader),
        ports=tuple(sorted({settings.port, settings.raft_port, *(port for _, port in endpoints)})),
        raft_port=settings.raft_port if has_peers and is_closed else 0,
        api_taps=tuple(filter(None, api_taps)),
        api_ports=tuple(sorted({settings.port, *(parse_host_port(api)[1] for api in apis if is_host_port(api))})),
    )
    return management, frozenset(adopted)
