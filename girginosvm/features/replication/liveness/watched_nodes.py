"""Reads from the database which nodes a node probes, and at which addresses."""

from __future__ import annotations

import msgspec

from girginosvm.core.host.probes import ProbePath
from girginosvm.core.parsing.host_port import parse_host_port
from girginosvm.features.cluster.membership.votes import reported_voters
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.protection.failover_policy import dead_after_ms, load_policy
from girginosvm.state.reader import Reader


class WatchedNodes(msgspec.Struct, frozen=True, kw_only=True):
    """``hosts`` has, for each other node, its protected VMs that this node would take over. ``paths`` has all other
    members. Both are empty while the fast rule is off."""

    hosts: dict[str, tuple[str, ...]] = {}
    voters: tuple[str, ...] = ()
    paths: dict[str, tuple[ProbePath, ...]] = {}
    dead_after_ms: int = 0
    stale_after_ms: int = 0


def probe_paths(reader: Reader, node: str) -> dict[str, tuple[ProbePath, ...]]:
    """Return the paths from a node to each other member, also on the replication network if both are in it."""
    rows = reader.mapping("SELECT id, address FROM member WHERE state = 'member' ORDER BY id")
    addresses = {member: parse_host_port(address)[0] for member, address in rows.items()}
    own = addresses.pop(node, None)
    paths: dict[str, tuple[ProbePath, ...]] = (
        {member: (ProbePath(own, address),) for member, address in addresses.items()} if own else {}
    )
    second = reader.mapping("SELECT node, address FROM replication_address ORDER BY node")
    for member in paths.keys() & second.keys() if node in second else ():
        if (":" in second[member]) == (":" in second[node]):
            paths[member] += (ProbePath(second[node], second[member]),)
    return paths


def load_watched_nodes(reader: Reader, node: str) -> WatchedNodes:
    """Return what ``node`` has to probe."""
    silence_ms = dead_after_ms(reader)
    if not silence_ms:
        return WatchedNodes()
    hosts: dict[str, tuple[str, ...]] = {}
    for vm, host in protections.protected_by(reader, node).items():
        hosts[host] = (*hosts.get(host, ()), vm)
    return WatchedNodes(
        hosts=hosts,
        voters=reported_voters(reader),
        paths=probe_paths(reader, node),
        dead_after_ms=silence_ms,
        stale_after_ms=load_policy(reader).stale_after_s * 1000,
    )
