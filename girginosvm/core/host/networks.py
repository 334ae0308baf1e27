"""Decides which addresses and which bridge a network may have, for the log, the nodes and their drivers alike."""

from __future__ import annotations

import contextlib
import ipaddress
import re
from collections.abc import Iterable
from typing import Final

from girginosvm.core.host.network_types import BridgeSpec, HostNetworkUsage, ObservedBridge
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

IpAddress = ipaddress.IPv4Address | ipaddress.IPv6Address

# No host can have these addresses (RFC 6890).
_RESERVED: Final = {
    ipaddress.IPv4Network("0.0.0.0/8"): phrase("the local host"),
    ipaddress.IPv4Network("127.0.0.0/8"): phrase("loopback"),
    ipaddress.IPv4Network("169.254.0.0/16"): phrase("link-local addresses"),
    ipaddress.IPv4Network("224.0.0.0/4"): phrase("multicast"),
    ipaddress.IPv4Network("240.0.0.0/4"): phrase("future use"),
}
# Candidates for the first network of a cluster: the first one that the host does not use is taken.
FIRST_NETWORKS: Final = (
    "192.168.196.0/24",
    *(f"192.168.{n}.0/24" for n in range(197, 212)),
    "172.29.196.0/24",
    "10.196.196.0/24",
)


def is_usable_name_server(server: str) -> bool:
    """Return whether guests can query this name server.

    It must be an IPv4 address, and not loopback, unspecified or multicast.
    """
    try:
        address = ipaddress.IPv4Address(server)
    except ValueError:
        return False
    return not (address.is_loopback or address.is_unspecified or address.is_multicast)


def parse_network(text: str) -> ipaddress.IPv4Network:
    """Parse ``192.0.2.0/24``, also with a netmask. Raises ValueError with the reason."""
    interface = ipaddress.IPv4Interface(text)
    if "/" not in text:
        raise ValueError(phrase("the prefix length is missing; write for example {value}/24", value=text))
    if interface.ip != interface.network.network_address:
        raise ValueError(
            phrase("{value} is the address of a host; its network is {network}", value=text, network=interface.network)
        )
    return interface.network


def reserved_reason(network: ipaddress.IPv4Network) -> Message | str:
    """Return why no VM can have addresses in this network, or an empty string."""
    for reserved, use in _RESERVED.items():
        if network.overlaps(reserved):
            return phrase(
                "VMs cannot use {network}: {reserved} is reserved for {use}",
                network=network,
                reserved=reserved,
                use=use,
            )
    return ""


def bridge_conflict(spec: BridgeSpec, bridges: Iterable[ObservedBridge], host_use: HostNetworkUsage) -> str:
    """Return why the host cannot have this bridge, or an empty string.

    With NAT, the host gets an address and routes the network to the bridge. Both must be unused, otherwise the host
    would lose its own network.
    """
    if spec.name in host_use.devices:
        return f"{spec.name} exists, but is not a bridge"
    bridge = next((existing for existing in bridges if existing.name == spec.name), None)
    if not spec.nat and not spec.routed:
        return ""
    if bridge is not None and not bridge.managed:
        return (
            f"bridge {spec.name} was not created by girginosvm; a network with NAT or routing needs a new bridge: "
            "choose a name that no device of the host has"
        )
    if not spec.nat:
        return _routing_conflict(spec, host_use)
    network = ipaddress.IPv4Network(spec.cidr)
    for used in host_use.networks:
        is_same_network = (
            bridge is not None and used.device == bridge.name and (bridge.nat or used.address == spec.gateway)
        )
        if not is_same_network and network.overlaps(ipaddress.IPv4Network(used.cidr)):
            return f"{network} overlaps {used.cidr}, which the host uses on {used.device}"
    return ""


def _routing_conflict(spec: BridgeSpec, host_use: HostNetworkUsage) -> str:
    """Single addresses may be in a network of the host, which then answers ARP for them."""
    for network in map(ipaddress.ip_network, spec.routed):
        for used in host_use.networks:
            taken = used.address if network.num_addresses == 1 else used.cidr
            if used.device != spec.name and taken and network.overlaps(ipaddress.ip_network(taken)):
                return f"{network} overlaps {taken}, which the host uses on {used.device}"
    return ""


def eui64_address(prefix: str, mac: str) -> ipaddress.IPv6Address:
    """Return the address that a guest forms in a /64 from its MAC address (RFC 4291, appendix A)."""
    digits = mac.replace(":", "")
    return ipaddress.IPv6Network(prefix)[int(f"{digits[:6]}fffe{digits[6:]}", 16) ^ (2 << 56)]


def parse_address(text: str) -> IpAddress:
    """Parse an IP address. Raises ValueError, also for a zone (``%eth0``), in which Python accepts any text."""
    if "%" in text:
        raise ValueError(phrase("{value} has a zone", value=repr(text)))
    return ipaddress.ip_address(text.strip())


def parse_prefix(text: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
    """Parse an address or a network. Raises ValueError with the reason."""
    if "%" not in text:
        with contextlib.suppress(ValueError):  # finding the reason takes several times as long
            return (ipaddress.IPv6Network if ":" in text else ipaddress.IPv4Network)(text.strip())
    try:
        parse_address(text.partition("/")[0])
        interface = ipaddress.ip_interface(text.strip())
    except ValueError:
        raise ValueError(phrase("{value} is not an IP address or network", value=repr(text[:60]))) from None
    if interface.ip != interface.network.network_address:
        raise ValueError(
            phrase(
                "{value} is the address of a host; write {ip} or {network}",
                value=text,
                ip=interface.ip,
                network=interface.network,
            )
        )
    return interface.network


def parse_range(text: str) -> tuple[IpAddress, IpAddress]:
    """Parse ``192.0.2.10-192.0.2.20`` into its first and its last address. Raises ValueError."""
    try:
        first, last = map(parse_address, text.replace("\u2013", "-").split("-"))
        if first.version == last.version and int(first) <= int(last):
            return first, last
    except ValueError:
        pass
    raise ValueError(
        phrase(
            "{value} is not a range of addresses such as 192.0.2.10-192.0.2.20, with the lower one first",
            value=repr(text[:90]),
        )
    )


def parse_mac(text: str) -> str:
    """Parse the MAC address of a device, with colons, hyphens or dots, in any case. Raises ValueError."""
    digits = re.sub(r"[:.-]", "", text.strip().lower())
    if not re.fullmatch(r"[0-9a-f][02468ace][0-9a-f]{10}", digits):
        raise ValueError(
            phrase("{value} is not the MAC address of a device, such as 52:54:00:12:34:56", value=repr(text))
        )
    return bytes.fromhex(digits).hex(":")
