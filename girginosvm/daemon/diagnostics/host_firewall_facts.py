"""Examines for `doctor` what the firewalls of other programs do to this node."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.host.connection_types import PortRange
from girginosvm.core.host.network_types import VXLAN_PORT
from girginosvm.core.host.probes import PROBE_PORT
from girginosvm.core.settings import Settings
from girginosvm.features.monitoring.diagnostics.facts import HostFirewall, Port
from girginosvm.features.network.encryption.desired_tunnels import load_desired
from girginosvm.features.network.firewall.tracking import load_tracking
from girginosvm.features.replication.replica.service import PORTS as REPLICATION_PORTS
from girginosvm.features.shared.context import NodeContext
from girginosvm.hypervisor import systemd_units
from girginosvm.hypervisor.conntrack.node_ports import untracked_ports
from girginosvm.hypervisor.encryption.interface import PORTS as TUNNEL_PORTS
from girginosvm.hypervisor.host_network import foreign_rules
from girginosvm.hypervisor.migration.channel import PORTS as MIGRATION_PORTS
from girginosvm.state.reader import Reader

_NFTABLES_FILE: Final = Path("/etc/nftables.conf")
_FORWARDED_PORT: Final = 443  # stands for the connections of guests


async def host_firewall_facts(
    context: NodeContext, listening: Iterable[Port], *, is_alone: bool, is_ipv6: bool
) -> HostFirewall | None:
    """Return what other firewalls drop, or None if their rules or the database cannot be read."""
    config = context.settings
    if config.fake_host:
        return None
    try:
        tunnels, untracked = await context.read(lambda reader: _load_ports(reader, context))
        tables = await foreign_rules.read_tables(is_ipv6=is_ipv6)
        is_flushed = not config.witness and await _is_flushed()
    except Problem:  # a witness needs no nft, and other checks report that of a node, and the database
        return None
    except ValueError, TypeError, KeyError:  # a listing in an unknown form must not end the other checks
        return None
    needed = [PortRange("tcp", port.number, port.number) for port in listening]
    needed += [] if is_alone else [*_ports_between_nodes(config), *tunnels]
    return await asyncio.to_thread(_judge, tables, needed, untracked, is_flushed=is_flushed)


def _load_ports(reader: Reader, context: NodeContext) -> tuple[list[PortRange], set[PortRange]]:
    """Return the ports of this node's tunnels, and all ports that its rules exempt from connection tracking."""
    encryption = load_desired(reader, context.node).spec
    numbers = [TUNNEL_PORTS[tunnel.network] for tunnel in encryption.tunnels] if encryption else []
    tunnels = [PortRange("udp", number, number) for number in numbers]
    return tunnels, {*untracked_ports(load_tracking(reader, context, [], (), reader.log_time_ms)), *tunnels}


def _ports_between_nodes(config: Settings) -> list[PortRange]:
    ports = [PortRange("udp", config.raft_port, config.raft_port), PortRange("tcp", PROBE_PORT, PROBE_PORT)]
    if config.witness:
        return ports
    ranges = (PortRange("tcp", each[0], each[-1]) for each in (REPLICATION_PORTS, MIGRATION_PORTS))
    return [*ports, PortRange("udp", VXLAN_PORT, VXLAN_PORT), *ranges]


def _judge(
    tables: list[foreign_rules.Table], needed: list[PortRange], untracked: set[PortRange], *, is_flushed: bool
) -> HostFirewall:
    """Return the ranges of which each table drops a port, and the tables that forward nothing."""

    def is_dropped(table: foreign_rules.Table, ports: PortRange) -> bool:
        state: foreign_rules.State = "untracked" if ports in untracked else "new"
        return any(table.drops("input", ports.protocol, port, state) for port in range(ports.first, ports.last + 1))

    dropped = ((table.name, tuple(each for each in needed if is_dropped(table, each))) for table in tables)
    return HostFirewall(
        dropped_ports=tuple((name, ranges) for name, ranges in dropped if ranges),
        not_forwarding=tuple(table.name for table in tables if table.drops("forward", "tcp", _FORWARDED_PORT)),
        is_flushed=is_flushed,
    )


async def _is_flushed() -> bool:
    """Return whether nftables.service runs with a file that deletes all tables, as Debian's does."""
    try:
        text = _NFTABLES_FILE.read_text(encoding="utf-8", errors="replace")
        flushes = re.search(r"^\s*flush\s+ruleset\b", text, re.MULTILINE)
        return bool(flushes) and await systemd_units.is_active("nftables.service")
    except OSError, HostError:
        return False
