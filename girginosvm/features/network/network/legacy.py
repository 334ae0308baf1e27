"""Keeps what networks did differently at earlier feature levels, so that old log entries give the same rows."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

import msgspec

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network import creation, definition
from girginosvm.features.network.network.definition import NetworkFields, invalid
from girginosvm.features.network.network.dhcp.setting import set_dhcp
from girginosvm.features.network.network.records import AddressSpace, Network, NetworkDefinition
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

if TYPE_CHECKING:
    from girginosvm.features.cluster.node.messages import PlacementMessage

_COLUMNS_AT_LEVEL_1: Final = ("name", "kind", "bridge", "cidr", "gateway", "range_start", "range_end", "dns", "mtu")


def add_network(command: NetworkFields, tx: Tx) -> dict[str, str]:
    """Apply version 1 of ``AddNetwork``, which lets networks overlap.

    It can meet the tables of level 2, if the level rose while it was being proposed.
    """
    network = _define_network(command)
    creation.require_free_names(tx, network)
    if tx.level > 1:
        columns = {**msgspec.structs.asdict(network), "number": creation.free_number(tx)}
    else:
        columns = {name: getattr(network, name) for name in _COLUMNS_AT_LEVEL_1}
    network_id = creation.insert_network(tx, **columns)
    set_dhcp(tx, network_id, None)  # a new cluster creates its first network with this version
    return {"network": network_id}


def without_dhcp[FieldsT: NetworkFields](command: FieldsT, db: Database) -> FieldsT:
    """Return the command without the setting that feature levels 1 and 2 would refuse."""
    return msgspec.structs.replace(command, dhcp=None)


def _define_network(command: NetworkFields) -> NetworkDefinition:
    """Check the fields as version 1 did: it knows no VLANs, accepts reserved networks, and stores ``cidr`` as typed."""
    if command.vlan:
        raise invalid("/vlan", phrase("VLANs are not supported yet: use 0 (untagged)"))
    definition.check_bridge_name(command)
    start, end = _address_range(command)
    for server in command.dns:
        definition.ipv4_number("/dns", server)
    return definition.with_range(command, command.cidr, start, end)


def _address_range(command: NetworkFields) -> tuple[int, int]:
    if not command.cidr:
        definition.check_needs_no_cidr(command)
        return 0, 0
    net = definition.parse_cidr(command.cidr, ipaddress.IPv4Network)
    definition.check_size(command, net)
    start, end = definition.address_range(command, net)
    if command.gateway and start < definition.ipv4_number("/gateway", command.gateway) < end:
        raise invalid(
            "/range_start",
            phrase(
                "the range {start} to {end} includes the gateway {gateway}",
                start=start,
                end=end,
                gateway=command.gateway,
            ),
        )
    return start, end


def find_import_conflict(db: Database, network: AddressSpace, others: tuple[AddressSpace, ...]) -> str:
    """Find no conflict: the networks of a joining node could overlap anything."""
    return ""


def shares_no_bridge(db: Database, network: AddressSpace, other: AddressSpace) -> bool:
    """Below feature level 3, a VLAN has one network even on the same bridge."""
    return False


def nodes_without_link(db: Database, networks: Iterable[str]) -> dict[str, tuple[str, PlacementMessage]]:
    """Place a new VM also on a node whose network card has no link."""
    return {}


def nodes_without(db: Database, networks: Iterable[str]) -> dict[str, tuple[str, PlacementMessage]]:
    """Exclude no node: all nodes had all networks, and placement did not notice that a network was missing."""
    return {}


def unassignable_addresses(db: Database, network: Network) -> set[int]:
    """Return only the gateway: a VM could get the address of a node."""
    return {int(ipaddress.IPv4Address(network.gateway))} if network.gateway else set()


def find_address_holder(
    db: Database, network: str, address: str, *, macs: tuple[str, ...], former_node: str = ""
) -> str:
    """Return the name of any VM of another node with this address: also in a NAT network, only one VM could have it."""
    name: str | None = db.value(
        "SELECT vm.name FROM lease JOIN network ON network.id = network JOIN vm ON vm.id = vm "
        "WHERE network.name = ? AND text = ? AND vm.node <> ? ORDER BY mac LIMIT 1",
        (network, address, former_node),
    )
    return name or ""
