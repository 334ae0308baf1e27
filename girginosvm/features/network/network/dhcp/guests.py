"""Derives what DHCP tells each interface. Gateways and name servers are chosen as they are for cloud-init."""

from __future__ import annotations

from itertools import groupby
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.host.network_types import DhcpService, DhcpSettings, RouterAdvertisement
from girginosvm.features.network.network.definition import guest_gateway, guest_prefix
from girginosvm.features.network.network.ipv6 import guest_address
from girginosvm.features.network.network.load_desired import expected_interfaces
from girginosvm.features.network.network.records import Interface, Network
from girginosvm.state.reader import Reader

_ON_LINK: Final = "0.0.0.0"
_NAMES: Final = "SELECT id, name FROM vm WHERE id IN (SELECT value FROM json_each(?)) ORDER BY id"


def services_of(nic: Interface) -> tuple[DhcpService, ...]:
    """Return what the node answers on an interface. SLAAC needs no DHCPv6, and a bridge has a router of its own."""
    network = nic.network
    services: list[DhcpService] = ["dhcp4"] if network.dhcp and nic.address else []
    if network.dhcp and nic.address6 and not network.slaac:
        services += ["dhcp6"] if network.kind == "bridge" else ["dhcp6", "router"]
    return tuple(services)


def load_guests(reader: Reader, node: str, host_dns: tuple[str, ...]) -> dict[str, DhcpSettings]:
    """Return the settings by tap, also for VMs that may arrive: after a takeover, they can ask before it is logged."""
    all_nics = sorted(expected_interfaces(reader, node), key=lambda nic: (nic.vm, nic.n))
    names = reader.mapping(_NAMES, (msgspec.json.encode([nic.vm for nic in all_nics]).decode(),))
    guests = {}
    for vm, group in groupby(all_nics, key=lambda nic: nic.vm):
        nics = list(group)
        # An interface without addresses from us gets its router from the server of its own network.
        main = next((nic for nic in nics if guest_gateway(nic.network) or not nic.primary), None)
        main6 = next((nic for nic in nics if nic.network.gateway6), None)
        for nic in nics:
            services = services_of(nic)
            settings = DhcpSettings(vm=vm, mac=nic.mac, host_name=names[vm], mtu=nic.network.mtu)
            if "dhcp4" in services:
                settings = _with_ipv4(settings, nic, host_dns, is_main=nic is main)
            if "dhcp6" in services:
                settings = _with_ipv6(settings, nic, host_dns, is_main=nic is main6)
            if services:
                guests[nic.tap] = settings
    return guests


def _with_ipv4(settings: DhcpSettings, nic: Interface, host_dns: tuple[str, ...], *, is_main: bool) -> DhcpSettings:
    gateway, prefix = guest_gateway(nic.network), guest_prefix(nic.network)
    return replace(
        settings,
        address=nic.address,
        prefix=prefix,
        gateway=gateway,
        has_default_route=is_main,
        routes=_routes(nic.network, gateway, is_main=is_main) if prefix == 32 else (),
        dns=_name_servers(nic.network, host_dns, is_ipv6=False) or ((gateway,) if is_main else ()),
    )


def _routes(network: Network, gateway: str, *, is_main: bool) -> tuple[tuple[str, str], ...]:
    """Return the routes of a /32. They include the default route, since a client that gets any ignores the router."""
    targets = ["0.0.0.0/0"] if is_main else [] if network.addresses else [network.cidr]
    return ((f"{gateway}/32", _ON_LINK), *((target, gateway) for target in targets))


def _with_ipv6(settings: DhcpSettings, nic: Interface, host_dns: tuple[str, ...], *, is_main: bool) -> DhcpSettings:
    network = nic.network
    on_link = "" if network.kind == "routed" else network.cidr6
    advertisement = RouterAdvertisement(
        nic.tap, nic.mac, network.bridge, on_link, network.mtu, is_managed=True, is_default_router=is_main
    )
    return replace(
        settings,
        lease6=nic.address6,
        address6=guest_address(nic.address6),
        dns6=_name_servers(network, host_dns, is_ipv6=True),
        advertisement=advertisement if "router" in services_of(nic) else None,
    )


def _name_servers(network: Network, host_dns: tuple[str, ...], *, is_ipv6: bool) -> tuple[str, ...]:
    """Return the servers of one IP version. Those of the host count only if the guest reaches none of the network."""
    own = [text.strip() for text in msgspec.json.decode(network.dns) if network.cidr or ":" in text]
    return tuple(server for server in own or host_dns if (":" in server) == is_ipv6)
