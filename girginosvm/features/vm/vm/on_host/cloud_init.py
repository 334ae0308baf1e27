"""Writes the guest's network configuration for cloud-init (version 2), by MAC address. Pure.

netplan gets it unchanged. For NetworkManager, sysconfig, systemd-networkd and ifupdown, cloud-init converts it and
drops ``on-link``, ``scope``, ``table``, ``routing-policy`` and ``dhcp-identifier``. So it has to work without these.

A gateway is a route to 0.0.0.0/0, because all versions accept that form. ``gateway4`` is deprecated (netplan 0.103;
cloud-init warns from 23.1), and until August 2025 it refused ``to: default`` where netplan is not the renderer.
"""

from __future__ import annotations

import ipaddress
from typing import Any, Final, NamedTuple

import msgspec

from girginosvm.core.host.host_types import GuestRoute
from girginosvm.features.network.network.ipv6 import guest_address
from girginosvm.features.vm.vm.desired_state import DesiredNic

_EVERYWHERE: Final = {4: "0.0.0.0/0", 6: "::/0"}
_DISCARD_PREFIX: Final = "100::/64"  # RFC 6666
_MAIN_TABLE: Final = 254
# The position of an interface is added to these two. The metric is above the defaults of all network managers.
_FIRST_TABLE: Final = 100
_FIRST_METRIC: Final = 2000
_RULE_PRIORITY: Final = 30000  # after the rules of VPNs, before the main table
_MAX_HOST_SERVERS: Final = 3  # the C library uses no more (MAXNS)


class _Gateway(NamedTuple):
    """An interface's way out for one IP version. With DHCP, the three texts are empty. ``address`` has its prefix
    length. ``source`` and ``secondary`` are all that the guest may send from."""

    position: int
    family: int  # 4 or 6
    address: str
    source: str
    via: str
    secondary: tuple[str, ...] = ()
    is_main: bool = False

    @property
    def is_outside_subnet(self) -> bool:
        if self.family == 6 or not self.via:
            return False
        return ipaddress.ip_address(self.via) not in ipaddress.ip_interface(self.address).network


def network_config(nics: tuple[DesiredNic, ...], name_servers: tuple[str, ...] = ()) -> str:
    """Return the network configuration as JSON, which is also YAML. Interfaces get static addresses where girginosvm
    assigns them, and use DHCP otherwise. ``name_servers`` are those of the host."""
    gateways, ethernets = _gateways(nics), {}
    for position, nic in enumerate(nics):
        own = [gateway for gateway in gateways if gateway.position == position]
        # Some tools in guests know interfaces by name only, so the name is fixed.
        entry: dict[str, Any] = {"match": {"macaddress": nic.mac}, "set-name": f"eth{position}"}
        entry |= _static(nic, own) if _is_static(nic) else _dhcp(own[0])
        if servers := _name_servers(nic, own, name_servers):
            entry["nameservers"] = {"addresses": servers}
        if nic.mtu != 1500:
            entry["mtu"] = nic.mtu
        ethernets[f"eth{position}"] = entry
    return msgspec.json.format(msgspec.json.encode({"version": 2, "ethernets": ethernets}), indent=2).decode()


def windows_network_config(nics: tuple[DesiredNic, ...], name_servers: tuple[str, ...] = ()) -> str:
    """Return the configuration of version 1, for cloudbase-init.

    That deletes the addresses of an IP version before it sets one, so secondary addresses are left out. It sets no
    metrics, so only the main gateways are named."""
    gateways, links = _gateways(nics), []
    for position, nic in enumerate(nics):
        own = [gateway for gateway in gateways if gateway.position == position]
        routers = {gateway.family: {"gateway": gateway.via} for gateway in own if gateway.is_main}
        servers, ipv4 = _name_servers(nic, own, name_servers), nic.address and f"{nic.address}/{nic.prefix}"
        subnets = [
            {"type": kind, "address": address, "dns_nameservers": servers, **routers.get(family, {})}
            for family, kind, address in ((4, "static", ipv4), (6, "static6", nic.address6))
            if address
        ]
        link = {"type": "physical", "name": f"eth{nic.number}", "mac_address": nic.mac, "mtu": nic.mtu}
        links.append({**link, "subnets": subnets or [{"type": "dhcp"}]})
    return msgspec.json.format(msgspec.json.encode({"version": 1, "config": links}), indent=2).decode()


def fragile_routes(nics: tuple[DesiredNic, ...]) -> tuple[GuestRoute, ...]:
    """Return the default routes that cloud-init can lose in a conversion: all but a single one for IPv4 in the subnet.

    Version 22.4 also drops metrics, and turns ``::/0`` into ``::/64``."""
    gateways = _gateways(nics)
    has_several = sum(gateway.family == 4 for gateway in gateways) > 1
    return tuple(
        GuestRoute(
            family=gateway.family,
            mac=nics[gateway.position].mac,
            source=gateway.source,
            gateway=gateway.via,
            table=0 if gateway.is_main else _FIRST_TABLE + gateway.position,
            priority=_RULE_PRIORITY,
            secondary=gateway.secondary,
        )
        for gateway in gateways
        if has_several or gateway.family == 6 or gateway.is_outside_subnet
    )


def _is_static(nic: DesiredNic) -> bool:
    return bool(nic.address or nic.address6)


def _secondary(nic: DesiredNic, family: int) -> tuple[str, ...]:
    return tuple(text for text in nic.secondary if (":" in text) == (family == 6))


def _addresses(nic: DesiredNic) -> list[str]:
    """Return what the guest configures. A secondary address has the prefix length of the primary one."""
    ipv4 = [f"{text}/{nic.prefix}" for text in (nic.address, *_secondary(nic, 4)) if text]
    ipv6 = [f"{guest_address(text)}/{nic.address6.partition('/')[2]}" for text in _secondary(nic, 6)]
    return [*ipv4, nic.address6, *ipv6] if nic.address6 else ipv4


def _gateways(nics: tuple[DesiredNic, ...]) -> list[_Gateway]:
    """Return the gateways of all interfaces. The first of each IP version is the main one."""
    found = []
    for position, nic in enumerate(nics):
        if not _is_static(nic):
            found.append(_Gateway(position, 4, "", "", ""))
        if nic.address and nic.gateway:
            address = f"{nic.address}/{nic.prefix}"
            found.append(_Gateway(position, 4, address, nic.address, nic.gateway, _secondary(nic, 4)))
        if nic.address6 and nic.gateway6:
            found.append(_Gateway(position, 6, nic.address6, nic.assigned6, nic.gateway6, _secondary(nic, 6)))
    main = {gateway.family: gateway for gateway in reversed(found)}
    return [gateway._replace(is_main=gateway in main.values()) for gateway in found]


def _dhcp(gateway: _Gateway) -> dict[str, Any]:
    # By default systemd-networkd names itself by the machine ID, which a clone has in common with its source.
    entry: dict[str, Any] = {"dhcp4": True, "dhcp-identifier": "mac"}
    if not gateway.is_main:
        entry["dhcp4-overrides"] = {"route-metric": _FIRST_METRIC + gateway.position}
    return entry


def _static(nic: DesiredNic, gateways: list[_Gateway]) -> dict[str, Any]:
    entry: dict[str, Any] = {
        "addresses": _addresses(nic),
        # systemd before 254 would delay the boot by 12 s while it waits for a router (systemd issue 27779).
        "accept-ra": nic.slaac,
    }
    for gateway in gateways:
        entry.setdefault("routes", []).extend(_routes(gateway))
        if not gateway.is_main:
            entry.setdefault("routing-policy", []).extend(_rules(gateway))
        elif gateway.is_outside_subnet:
            entry["gateway4"] = gateway.via  # the only form in which ifupdown reaches such a gateway
    return entry


def _routes(gateway: _Gateway) -> list[dict[str, Any]]:
    """Return the routes of a gateway. One that is not the main gateway has a default route in a table of its own, and
    one in the main table, for the case that DHCP names no router on an earlier interface."""
    metric = {} if gateway.is_main else {"metric": _FIRST_METRIC + gateway.position}
    default: dict[str, Any] = {"to": _EVERYWHERE[gateway.family], "via": gateway.via, **metric}
    routes = []
    if gateway.is_outside_subnet:
        # 0.0.0.0 means no router. Without `via`, the converters for ifupdown and sysconfig fail.
        routes.append({"to": f"{gateway.via}/32", "via": "0.0.0.0", "scope": "link", **metric})
        if gateway.is_main:
            return routes
        default["on-link"] = True
    if gateway.family == 6 and metric:
        # The converter for NetworkManager (25.1) fails if the first IPv6 route is a default route with a metric.
        routes.append({"to": _DISCARD_PREFIX, "via": gateway.via, **metric})
    in_own_table = [] if gateway.is_main else [{**default, "table": _FIRST_TABLE + gateway.position}]
    return [*routes, default, *in_own_table]


def _rules(gateway: _Gateway) -> list[dict[str, Any]]:
    """Return the rules by which replies leave through the interface that has their address. On any other one, the
    anti-spoofing filter would drop them."""
    subnet = str(ipaddress.ip_interface(gateway.address).network)
    return [
        rule
        for source in (gateway.source, *gateway.secondary)
        for rule in (
            {"from": source, "to": subnet, "table": _MAIN_TABLE, "priority": _RULE_PRIORITY},
            {"from": source, "table": _FIRST_TABLE + gateway.position, "priority": _RULE_PRIORITY + 1},
        )
    ]


def _name_servers(nic: DesiredNic, gateways: list[_Gateway], of_host: tuple[str, ...]) -> list[str]:
    """Return the first of these that the interface can reach: the servers of its network, those of the host, its main
    gateway. On a NAT network that is the host, which can run a DNS server; elsewhere it is often a router with one."""
    if not _is_static(nic):
        return list(nic.dns)

    def reachable(servers: tuple[str, ...]) -> list[str]:
        return [server for server in servers if (nic.address6 if ":" in server else nic.address)]

    routers = [gateway.via for gateway in gateways if gateway.is_main and not gateway.via.startswith("fe80:")]
    return reachable(nic.dns) or reachable(of_host)[:_MAX_HOST_SERVERS] or routers[:1] or list(nic.dns)
