"""Reads from the database how a node has to track connections."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from girginosvm.core.host.connection_types import ReleasedAddress, TrackedInterface, TrackingSpec
from girginosvm.core.parsing.host_port import is_host_port, parse_host_port
from girginosvm.features.network.network.load_desired import empty_routing
from girginosvm.features.network.network.records import Interface
from girginosvm.features.shared import activity
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_LONGEST_IDLE_MS: Final = 5 * 86_400_000  # the kernel forgets a silent TCP connection after this time
_RELEASES: Final = """
SELECT n.*, h.text, h.until_ms FROM lease_history h JOIN network n ON n.name = h.network_name
WHERE h.until_ms >= ? ORDER BY h.until_ms, h.id"""


class _Release(Record, frozen=True, kw_only=True):
    text: str
    until_ms: int
    bridge: str
    kind: str
    number: int


def load_tracking(
    reader: Reader, context: NodeContext, nics: list[Interface], with_firewall: Collection[str], released_from_ms: int
) -> TrackingSpec:
    """Return the tracking for these interfaces. ``with_firewall`` are taps. Earlier releases are left out."""
    node, settings, routing = context.node, context.settings, empty_routing(reader, context)
    arriving = set(activity.arriving_at(reader, node))
    resets = reader.mapping("SELECT vm, revision FROM connection_reset ORDER BY vm")
    interfaces = tuple(
        TrackedInterface(
            tap=nic.tap,
            mac=nic.mac,
            addresses=nic.assigned,
            bridge=nic.network.bridge,
            kind=nic.network.kind,
            zone=nic.network.number,
            is_here=nic.vm_node == node or nic.vm in arriving,
            has_firewall=nic.tap in with_firewall,
            reset=resets.get(nic.vm, 0),
        )
        for nic in nics
    )
    releases = reader.load(_Release, _RELEASES, (max(released_from_ms, reader.log_time_ms - _LONGEST_IDLE_MS),))
    bind = reader.value("SELECT bind FROM center WHERE node = ?", (node,)) or ""
    replication = reader.mapping("SELECT node, address FROM replication_address ORDER BY node")
    return TrackingSpec(
        interfaces=interfaces,
        released=tuple(
            ReleasedAddress(address=row.text, bridge=row.bridge, kind=row.kind, zone=row.number, at_ms=row.until_ms)
            for row in releases
        ),
        max_connections=settings.max_connections,
        address=routing.address,
        nodes=routing.nodes,
        replication_address=replication.pop(node, ""),
        replication_nodes=tuple(replication.values()),
        api_port=settings.port,
        raft_port=settings.raft_port,
        center_port=parse_host_port(bind)[1] if is_host_port(bind) else settings.port,
    )
