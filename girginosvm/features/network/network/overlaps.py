"""Checks that a new network does not take the addresses or the VLAN of something else in the cluster."""

from __future__ import annotations

import ipaddress
import itertools
from typing import Final

from girginosvm.core.errors import Conflict
from girginosvm.core.host.networks import parse_network, reserved_reason
from girginosvm.core.parsing.host_port import is_host_port, parse_host_port
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network import legacy
from girginosvm.features.network.network.definition import is_public, prefixes
from girginosvm.features.network.network.records import AddressSpace, all_networks
from girginosvm.state.records import Database, Record
from girginosvm.state.versions import since

# From this feature level on, a bridge and a VLAN can have several networks.
SHARED_BRIDGES_LEVEL: Final = 3
_ROUTED_KINDS: Final = ("nat", "routed")


def require_no_overlap(db: Database, network: AddressSpace, *, replaces: str = "") -> None:
    """Raise Conflict ``network-taken`` if ``find_overlap`` finds a reason."""
    if reason := find_overlap(db, network, replaces=replaces):
        raise Conflict("network-taken", reason, hint=phrase("girginosvm net list shows all networks"))


def find_overlap(
    db: Database, network: AddressSpace, others: tuple[AddressSpace, ...] = (), *, replaces: str = ""
) -> Message | str:
    """Return why a network cannot be in this cluster, or "" if it can.

    ``others`` are created together with it, and ``replaces`` is its ID if it exists already.

    Addresses that nodes route to a bridge must not belong to anything else that they have to reach. Bridged networks
    may overlap each other, except for the public addresses of a VLAN. VPCs may overlap everything.
    """
    if network.kind == "vpc":
        return ""
    own = [ipaddress.ip_network(text) for text in prefixes(network)]
    existing = [other for other in all_networks(db) if other.id != replaces]
    for other in (other for other in (*existing, *others) if other.kind != "vpc"):
        if network.vlan and network.vlan == other.vlan and not _shares_bridge(db, network, other):
            return phrase(
                "network {name} has VLAN {vlan}; a further subnet in it needs --bridge {bridge}",
                name=other.name,
                vlan=network.vlan,
                bridge=other.bridge,
            )
        is_routed = network.kind in _ROUTED_KINDS or other.kind in _ROUTED_KINDS
        for net, taken in itertools.product(own, map(ipaddress.ip_network, prefixes(other))):
            if net.overlaps(taken) and (is_routed or ((network.vlan or other.vlan) and is_public(str(net)))):
                return phrase("{net} overlaps {taken} of network {name}", net=net, taken=taken, name=other.name)
    for (address, name), net in itertools.product(node_addresses(db).items(), own):
        if network.kind in _ROUTED_KINDS and ipaddress.IPv4Address(address) in net:
            return phrase(
                "{net} includes {address}, the address of node {name}",
                net=net,
                address=ipaddress.IPv4Address(address),
                name=name,
            )
    return ""


@since(level=SHARED_BRIDGES_LEVEL, before=legacy.shares_no_bridge)
def _shares_bridge(db: Database, network: AddressSpace, other: AddressSpace) -> bool:
    return network.bridge == other.bridge


@since(level=2, before=legacy.find_import_conflict)
def find_import_conflict(db: Database, network: AddressSpace, others: tuple[AddressSpace, ...]) -> str:
    """Return why a network cannot come along with a joining node, or "" if it can."""
    reason = reserved_reason(parse_network(network.cidr)) if network.cidr else ""
    return str(reason or find_overlap(db, network, others))


class _MemberAddresses(Record, frozen=True, kw_only=True):
    name: str
    address: str
    api: str


def node_addresses(db: Database) -> dict[int, str]:
    """Return the IPv4 addresses that nodes use between each other, with the names of the nodes."""
    names = {}
    for member in db.load(_MemberAddresses, "SELECT name, address, api FROM member ORDER BY name, id"):
        for host_port in filter(is_host_port, (member.address, member.api)):
            address = ipaddress.ip_address(parse_host_port(host_port)[0])
            if isinstance(address, ipaddress.IPv4Address):
                names[int(address)] = member.name
    return names
