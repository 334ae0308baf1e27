"""The part of the driver ``Routing`` that forwards ports."""

from __future__ import annotations

import asyncio
import socket
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import LINK_GATEWAY, RoutingSpec
from girginosvm.hypervisor.conntrack import entries
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.iproute import run_batch, set_parameter
from girginosvm.hypervisor.net.nftables import Tables
from girginosvm.hypervisor.net.routing_links import Links
from girginosvm.hypervisor.port_forwarding import rules
from girginosvm.hypervisor.port_forwarding.rules import Target, Targets
from girginosvm.hypervisor.port_forwarding.tunnel import DEVICE, Tunnel

_LOOSE: Final = 2  # a value of rp_filter


class PortForwarder:
    """It has a table of its own, so that networks keep working on a kernel that refuses its rules."""

    def __init__(self) -> None:
        self._tables = Tables("girginosvm_forwards")
        self._targets: Targets | None = None  # those that the table of connections matches

    async def apply(self, spec: RoutingSpec, tunnel: Tunnel, links: Links) -> None:
        """Write the rules, create the tunnel, and end the connections to former targets. Raises HostError."""
        targets, addresses = rules.targets_of(spec, tunnel), _own_addresses(links)
        await self._tables.ensure({"inet": rules.definitions(spec, tunnel, targets, addresses)})
        if targets != self._targets:
            try:
                await asyncio.to_thread(_end_connections, targets, addresses)
            except OSError as error:
                raise HostError("netlink", f"cannot end the connections to forwarded ports: {error}") from error
            self._targets = targets
        if tunnel.peers and (errors := await run_batch(tunnel.link_commands(links))):
            raise HostError("netlink", f"cannot create {DEVICE}: {next(iter(errors.values()))}")
        if targets:
            set_parameter("ipv4/ip_forward", 1)
            # The table that leads to a packet's receiver does not know its sender. Taps have filters against spoofing.
            vpcs = [network.bridge for network in spec.networks if network.kind == "vpc" and network.bridge in links]
            for device in (*vpcs, *([DEVICE] if tunnel.peers else [])):
                set_parameter(f"ipv4/conf/{device}/rp_filter", _LOOSE)


def _own_addresses(links: Links) -> list[str]:
    return [
        own["local"]
        for link in links.values()
        for own in link.get("addr_info", ())
        if own.get("family") == "inet" and own["scope"] != "host" and own["local"] != LINK_GATEWAY
    ]


def _end_connections(targets: Targets, own_addresses: list[str]) -> None:
    """Delete the entries that lead elsewhere than the rules: a UDP client that keeps sending would keep them."""
    outdated = [entry for entry in entries.find_marked(marks.FORWARDED) if _target_of(entry) != _wanted(entry, targets)]
    if any(protocol == "udp" for protocol, _ in targets):  # clients that began before the port was forwarded
        own = frozenset(map(socket.inet_aton, own_addresses))
        to_host = (entry for entry in entries.find(own) if entry.server.address in own and not entry.is_tcp)
        outdated += [entry for entry in to_host if _wanted(entry, targets)]
    entries.delete(outdated)


def _wanted(entry: entries.Entry, targets: Targets) -> Target | None:
    return targets.get(("tcp" if entry.is_tcp else "udp", entry.port))


def _target_of(entry: entries.Entry) -> Target:
    return Target(socket.inet_ntoa(entry.server.address), entry.server_port, entry.server.zone)
