"""Reads from the database which tunnels a node has to have."""

from __future__ import annotations

import ipaddress
from collections import defaultdict
from typing import Final

import msgspec

from girginosvm.core.parsing.host_port import is_host_port, parse_host_port
from girginosvm.features.network.encryption.records import Participant, Setting, load_setting, participants
from girginosvm.features.network.network.records import ALL_FORWARDS
from girginosvm.hypervisor.encryption.interface import EncryptionSpec, Peer, Tunnel
from girginosvm.hypervisor.encryption.sizes import USUAL_MTU
from girginosvm.state.reader import Reader

# The present address of each node comes first. A copy keeps the former one until it can reconnect safely.
_REPLICATION_ADDRESSES: Final = """SELECT node, address, 0 AS is_former FROM replication_address
UNION SELECT node, address, 1 FROM replica_address WHERE address <> '' ORDER BY is_former, node, address"""


class Desired(msgspec.Struct, frozen=True):
    """``spec`` is None while encryption is off. ``nodes`` are the participants by ID, unless it is off everywhere."""

    setting: Setting
    spec: EncryptionSpec | None
    nodes: dict[str, Participant]
    log_time_ms: int


def load_desired(reader: Reader, node: str) -> Desired:
    """Return what a node has to set up. One that was removed has no tunnel, and still drops clear text."""
    setting, spec = load_setting(reader), None
    nodes = {each.id: each for each in participants(reader)} if setting.phase != "off" or setting.deadline_ms else {}
    if setting.phase != "off":
        tunnels = _tunnels(reader, node, nodes)
        spec = EncryptionSpec(node=node, tunnels=tunnels, is_enforced=setting.phase == "on", guest_mtu=_mtu(reader))
    return Desired(setting, spec, nodes, reader.log_time_ms)


def _tunnels(reader: Reader, own: str, nodes: dict[str, Participant]) -> tuple[Tunnel, ...]:
    """Two nodes share the second tunnel if both have a separate address for it. All else goes through the first."""
    first = {node: address for node, each in nodes.items() if (address := _ip_address(each.address))}
    if own not in first:
        return ()
    second = _replication_addresses(reader, set(first.values()))
    cluster, replication = [], []
    for node in (node for node in first if node != own):
        rest = second[node]
        if second[own] and rest and _have_same_version(second[own][0], rest[0]):
            replication.append(Peer(node, nodes[node].replication_key, rest))
            rest = ()
        if _have_same_version(first[own], first[node]):
            cluster.append(Peer(node, nodes[node].cluster_key, (first[node], *rest)))
    tunnel = Tunnel("cluster", first[own], tuple(cluster))
    return (tunnel, Tunnel("replication", second[own][0], tuple(replication))) if replication else (tunnel,)


def _replication_addresses(reader: Reader, taken: set[str]) -> defaultdict[str, tuple[str, ...]]:
    """Return the further addresses of each node. WireGuard can give an address to one peer only."""
    addresses: defaultdict[str, tuple[str, ...]] = defaultdict(tuple)
    for row in reader.all(_REPLICATION_ADDRESSES):
        if row["address"] not in taken:
            taken.add(row["address"])
            addresses[row["node"]] += (row["address"],)
    return addresses


def _mtu(reader: Reader) -> int:
    of_vpcs: int = reader.value("SELECT ifnull(max(mtu), 0) FROM network WHERE kind = 'vpc'")
    return max(of_vpcs, USUAL_MTU if reader.value(f"SELECT EXISTS (SELECT 1 FROM {ALL_FORWARDS})") else 0)


def _ip_address(host_port: str) -> str:
    try:
        return str(ipaddress.ip_address(parse_host_port(host_port)[0])) if is_host_port(host_port) else ""
    except ValueError:
        return ""


def _have_same_version(first: str, second: str) -> bool:
    return (":" in first) == (":" in second)
