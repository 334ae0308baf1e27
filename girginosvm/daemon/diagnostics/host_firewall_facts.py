"""Examines for `doctor` what the firewalls of other programs do to this node."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.connection_types import PortRange
from girginosvm.core.host.network_types import VXLAN_PORT
from girginosvm.core.host.probes import PROBE_PORT
from girginosvm.core.settings import Settings
from girginosvm.features.monitoring.diagnostics.facts import HostFirewall, Port
from girginosvm.features.replication.replica.service import PORTS as REPLICATION_PORTS
from girginosvm.hypervisor.host_network import foreign_rules
from girginosvm.hypervisor.migration.channel import PORTS as MIGRATION_PORTS
from girginosvm.hypervisor.process import run

_NFTABLES_FILE: Final = Path("/etc/nftables.conf")
_FORWARDED_PORT: Final = 443  # stands for the connections of guests


async def host_firewall_facts(
    config: Settings, listening: Iterable[Port], *, is_alone: bool, is_ipv6: bool
) -> HostFirewall | None:
    """Return what other firewalls drop, or None if their rules cannot be read."""
    if config.fake_host:
        return None
    try:
        tables = await foreign_rules.read_tables(is_ipv6=is_ipv6)
        is_flushed = not config.witness and await _is_flushed()
    except HostError:  # a witness needs no nft, and other checks report that of a node
        return None
    except (ValueError, TypeError, KeyError):  # a rule in an unknown form must not end the other checks
        return None
    needed = [PortRange("tcp", port.number, port.number) for port in listening]
    needed += [] if is_alone else _ports_between_nodes(config)
    return await asyncio.to_thread(judge, tables, needed, is_flushed=is_flushed)


def _ports_between_nodes(config: Settings) -> list[PortRange]:
    ports = [PortRange("udp", config.raft_port, config.raft_port), PortRange("tcp", PROBE_PORT, PROBE_PORT)]
    if config.witness:
        return ports
    ranges = (PortRange("tcp", each[0], each[-1]) for each in (REPLICATION_PORTS, MIGRATION_PORTS))
    return [*ports, PortRange("udp", VXLAN_PORT, VXLAN_PORT), *ranges]


def judge(tables: list[foreign_rules.Table], needed: list[PortRange], *, is_flushed: bool) -> HostFirewall:
    """Return the ranges of which each table drops a port, and the tables that forward nothing."""

    def is_dropped(table: foreign_rules.Table, ports: PortRange) -> bool:
        return any(table.drops("input", ports.protocol, port) for port in range(ports.first, ports.last + 1))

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
        return bool(flushes) and not (await run("systemctl", "--quiet", "is-active", "nftables.service")).code
    except (OSError, HostError):
        return False
