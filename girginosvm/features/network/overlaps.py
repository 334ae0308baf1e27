"""Checks that a new network does not take the addresses or the VLAN of something else in the cluster."""

from __future__ import annotations

import ipaddress
import itertools
from typing import Final

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.core.host.networks import parse_network, reserved_reason
from girginosvm.core.parsing.host_port import is_host_port, parse_host_port
from girginosvm.features.network.definition import LATER_COLUMNS, is_public, prefixes
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx

_ROUTED_KINDS: Final = ("nat", "routed")


class PlannedNetwork(msgspec.Struct, frozen=True):
    """A network that does not exist yet."""

    name: str
    kind: str
    cidr: str
    vlan: int = 0
    cidr6: str = ""
    addresses: str = ""


def require_no_overlap(db: Reader | Tx, row: Row) -> None:
    """Raise Conflict ``network-taken``."""
    if reason := find_overlap(db, row):
        raise Conflict("network-taken", reason, hint="girginosvm net list shows all networks")


def find_overlap(db: Reader | Tx, row: Row, others: tuple[Row, ...] = ()) -> str:
    """Why a network cannot be in this cluster; empty when it can. ``others`` are created together with it.

    Addresses that nodes route to a bridge must not belong to anything else that they have to reach. Bridged networks
    may overlap each other, except for the public addresses of a VLAN. VPCs may overlap everything.
    """
    if row["kind"] == "vpc":
        return ""
    own = [ipaddress.ip_network(text) for text in prefixes(row)]
    rows = db.all(
        "SELECT * FROM network WHERE kind <> 'vpc' AND id <> ? ORDER BY created_index, id", (row.get("id", ""),)
    )
    for other in (LATER_COLUMNS | other for other in (*rows, *others) if other["kind"] != "vpc"):
        if row["vlan"] and row["vlan"] == other["vlan"]:
            return f"network {other['name']} has VLAN {row['vlan']}"
        is_routed = row["kind"] in _ROUTED_KINDS or other["kind"] in _ROUTED_KINDS
        for net, taken in itertools.product(own, map(ipaddress.ip_network, prefixes(other))):
            if net.overlaps(taken) and (is_routed or ((row["vlan"] or other["vlan"]) and is_public(str(net)))):
                return f"{net} overlaps {taken} of network {other['name']}"
    for (address, name), net in itertools.product(node_addresses(db).items(), own):
        if row["kind"] in _ROUTED_KINDS and ipaddress.IPv4Address(address) in net:
            return f"{net} includes {ipaddress.IPv4Address(address)}, the address of node {name}"
    return ""


def find_import_conflict(db: Reader | Tx, network: PlannedNetwork, others: tuple[PlannedNetwork, ...]) -> str:
    """Why a network cannot be imported with its node; empty when it can."""
    if db.level < 2:
        return ""
    row, *other_rows = (LATER_COLUMNS | msgspec.structs.asdict(planned) for planned in (network, *others))
    reason = reserved_reason(parse_network(network.cidr)) if network.cidr else ""
    return reason or find_overlap(db, row, tuple(other_rows))


def node_addresses(db: Reader | Tx) -> dict[int, str]:
    """The IPv4 addresses that nodes use between each other, with the nodes' names."""
    names = {}
    for row in db.all("SELECT name, address, api FROM member ORDER BY name, id"):
        for host_port in filter(is_host_port, (row["address"], row["api"])):
            address = ipaddress.ip_address(parse_host_port(host_port)[0])
            if address.version == 4:
                names[int(address)] = str(row["name"])
    return names
