"""The addresses that the nodes of the cluster have."""

from __future__ import annotations

from contextlib import suppress

from girginosvm.core.host.networks import parse_address
from girginosvm.core.parsing.host_port import is_host_port, parse_host_port
from girginosvm.features.cluster.membership import service as membership
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.network.network.records import all_networks
from girginosvm.state.records import Database


def member_endpoints(reader: Database) -> list[tuple[str, int]]:
    """Return address and port of Raft and of the API, for each member."""
    return [
        parse_host_port(host_port)
        for member in membership.members(reader)
        for host_port in (member.address, member.api)
        if is_host_port(host_port)
    ]


def all_node_addresses(reader: Database) -> tuple[str, ...]:
    """Return the addresses of the members, those that nodes have reported, and the gateways that nodes have."""
    texts = [address for address, _ in member_endpoints(reader)]
    for node in reader.column("SELECT id FROM node ORDER BY id"):
        texts += nodes.addresses(reader, node)
    texts += reader.column("SELECT address FROM replication_address ORDER BY node")
    for network in all_networks(reader):
        texts += (network.gateway, network.gateway6) if network.kind in ("nat", "routed") else ()
    addresses = set()
    for text in texts:
        with suppress(ValueError):  # a network without a gateway, or a member with a host name
            addresses.add(str(parse_address(text)))
    return tuple(sorted(addresses))
