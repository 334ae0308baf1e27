"""Declares and checks the fields of a new network, and derives what hosts and guests need. It reads nothing else."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.host.network_types import LINK_GATEWAY, LINK_GATEWAY6, BridgeSpec, NetworkSpec
from girginosvm.core.host.networks import (
    is_usable_name_server,
    parse_address,
    parse_network,
    parse_prefix,
    parse_range,
    reserved_reason,
)
from girginosvm.core.parsing.stable_text import is_link_local
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase, reason_of
from girginosvm.features.network.network.records import AddressSpace, NetworkDefinition

_ADDRESS = r"^$|^[0-9]{1,3}(\.[0-9]{1,3}){3}$"
_ADDRESS_HELP = "an IPv4 address such as 192.0.2.1"
_DEVICE = r"^[A-Za-z][A-Za-z0-9_.-]{0,14}$"
_DEVICE_HELP = "letters, digits and _ . -, beginning with a letter, at most 15 characters"
Addresses = tuple[Annotated[str, msgspec.Meta(max_length=45)], ...]
_MAX_SINGLE_ADDRESSES: Final = 1024
# Python's own lists differ between its releases, and all nodes must get the same result.
_PRIVATE: Final = tuple(
    map(parse_prefix, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"))
)
_UNICAST6: Final = tuple(map(parse_prefix, ("2000::/3", "fc00::/7")))


class NetworkFields(Command, frozen=True, kw_only=True):
    """The fields of a new network, as a user gives them."""

    name: Annotated[Name, field("Name of the network.")]
    bridge: Annotated[
        str, field("Name of the Linux bridge, the same on every node.", pattern=_DEVICE, pattern_help=_DEVICE_HELP)
    ]
    cidr: Annotated[
        str, field("IPv4 network, such as 192.0.2.0/24; empty: girginosvm assigns no addresses.", max_length=31)
    ] = ""
    gateway: Annotated[
        str,
        field(
            "Gateway for the guests, inside the network. NAT, routed: the node's own address in it.",
            pattern=_ADDRESS,
            pattern_help=_ADDRESS_HELP,
        ),
    ] = ""
    range_start: Annotated[
        str,
        field(
            "First address to assign; empty: the first of the network.", pattern=_ADDRESS, pattern_help=_ADDRESS_HELP
        ),
    ] = ""
    range_end: Annotated[
        str,
        field("Last address to assign; empty: the last of the network.", pattern=_ADDRESS, pattern_help=_ADDRESS_HELP),
    ] = ""
    kind: Annotated[
        Literal["bridge", "nat", "routed", "vpc"],
        field(
            "`bridge`: VMs are directly in the bridge's network; `nat`: their node routes and masquerades; "
            "`routed`: it routes their own addresses; `vpc`: see `net vpc create`."
        ),
    ] = "bridge"
    dns: Annotated[
        Addresses,
        field("DNS servers for the guests; empty: those of the VM's node.", max_length=4, separated=True, unique=True),
    ] = ()
    vlan: Annotated[
        int, field("VLAN on the uplink of the nodes, to which the bridge is connected; 0: none.", ge=0, le=4094)
    ] = 0
    mtu: Annotated[int, field("MTU in bytes.", ge=576, le=9216)] = 1500
    addresses: Annotated[
        Addresses,
        field(
            "Single IPv4 addresses that the node routes, instead of --cidr.",
            flag="address",
            max_length=1024,
            separated=True,
            since=2,
        ),
    ] = ()
    cidr6: Annotated[
        str, field("IPv6 network. If it is routed and larger than a /64, each VM gets a /64.", max_length=49, since=2)
    ] = ""
    gateway6: Annotated[
        str, field("IPv6 gateway on a bridge: inside the network, or link-local.", max_length=45, since=2)
    ] = ""
    slaac: Annotated[bool, field("Guests can get their IPv6 address from router advertisements.", since=2)] = False
    node: Annotated[
        str, field("The only node that has the network; empty: all.", resource="node", max_length=63, since=2)
    ] = ""
    project: Annotated[str, field("The only project whose VMs may use it; empty: all.", max_length=63, since=2)] = ""
    firewall: Annotated[
        Literal["auto", "open", "web", "db", "ssh-only", "locked"],
        field(
            "Firewall preset for new VMs; auto: locked for public addresses with a VLAN, routing or IPv6, "
            "otherwise open.",
            since=2,
        ),
    ] = "auto"
    dhcp: Annotated[
        bool | None, field("The nodes tell VMs their addresses by DHCP. Default: on, except on a bridge.", since=3)
    ] = None


def invalid(pointer: str, detail: Message | str) -> Invalid:
    """Return the error for a wrong field of a network."""
    return Invalid("network-invalid", detail, errors=(field_error(pointer, detail),))


def define_network(command: NetworkFields) -> NetworkDefinition:
    """Return the network that a command describes. Raises Invalid if its fields do not match each other."""
    check_bridge_name(command)
    network = _with_ipv4(command)
    if command.vlan and network.kind != "bridge":
        raise invalid(
            "/vlan",
            phrase(
                "only a network of the kind bridge can have a VLAN, and this network is of the kind {kind}",
                kind=network.kind,
            ),
        )
    network = _with_ipv6(command, network)
    check_name_servers(command)
    firewall = default_preset(network) if command.firewall == "auto" else command.firewall
    return msgspec.structs.replace(network, firewall=firewall)


def is_public(prefix: str) -> bool:
    """Return whether these addresses can exist only once in the world."""
    return not any(map(parse_prefix(prefix).overlaps, _PRIVATE))


def default_preset(network: AddressSpace) -> str:
    """Return the firewall preset of new VMs if the user chooses none.

    Public networks are locked. Those that release 0.1.0 could create stay open, so that scripts keep working.
    """
    is_new = network.kind == "routed" or (network.kind == "bridge" and (network.vlan or network.cidr6))
    return "locked" if is_new and any(map(is_public, prefixes(network))) else "open"


def prefixes(network: AddressSpace) -> tuple[str, ...]:
    """Return all addresses of a network, with prefix lengths."""
    ipv4 = [f"{address}/32" for address in network.addresses.split()] or [network.cidr]
    return tuple(str(ipaddress.ip_network(text)) for text in (*ipv4, network.cidr6) if text)


def guest_gateway(network: NetworkDefinition) -> str:
    """Return the IPv4 gateway that guests use."""
    return network.gateway or (LINK_GATEWAY if network.kind == "routed" and network.cidr else "")


def guest_prefix(network: NetworkDefinition) -> int:
    """Return the prefix length of the IPv4 addresses in guests, or 0 if the network assigns none."""
    return 32 if network.kind == "routed" and not network.gateway else _prefix_length(network.cidr)


@lru_cache(maxsize=256)
def _prefix_length(cidr: str) -> int:
    """There are few networks, and parsing one takes longer than loading the rest of an interface."""
    return ipaddress.IPv4Network(cidr).prefixlen if cidr else 0


def bridge_spec(network: NetworkDefinition) -> BridgeSpec:
    """Return the bridge that a host needs for a network."""
    cidr = str(parse_network(network.cidr)) if network.cidr else ""
    routed = prefixes(network) if network.kind == "routed" else ()
    return BridgeSpec(network.bridge, cidr, network.gateway, network.kind == "nat", network.mtu, routed)


def network_spec(network: NetworkDefinition) -> NetworkSpec | None:
    """Return what a host needs besides the bridge, without the VMs, or None if that is nothing."""
    cidrs, gateways = prefixes(network), (guest_gateway(network), network.gateway6)
    if network.kind == "nat":
        cidrs, gateways = cidrs[1:], ("", network.gateway6)
    elif network.kind == "bridge":
        cidrs, gateways = (), ("", "")
    if not (cidrs or network.vlan):
        return None
    fields = {name: getattr(network, name) for name in ("bridge", "kind", "number", "mtu", "vlan")}
    return NetworkSpec(cidrs=cidrs, gateways=tuple(filter(None, gateways)), **fields)


def with_range(command: NetworkFields, cidr: str, start: int, end: int) -> NetworkDefinition:
    """Return the network of a command with this IPv4 range, and still without IPv6 and a firewall preset."""
    copied = ("name", "kind", "bridge", "gateway", "mtu", "vlan", "node", "project")
    fields = {name: getattr(command, name) for name in copied}
    dns = msgspec.json.encode(command.dns).decode()
    return NetworkDefinition(cidr=cidr, range_start=start, range_end=end, dns=dns, **fields)


def expand_ranges(pointer: str, texts: Iterable[str]) -> tuple[str, ...]:
    """Replace each ``FIRST-LAST`` by its addresses. Raises Invalid. Entries of the log have no ranges."""
    addresses: list[str] = []
    for text in texts:
        try:
            first, last = parse_range(text) if "-" in text else (None, None)
        except ValueError as error:
            raise invalid(pointer, reason_of(error)) from error
        count = int(last) - int(first) + 1 if first and last else 1
        if len(addresses) + count > _MAX_SINGLE_ADDRESSES:
            raise invalid(pointer, phrase("too many single addresses; use --cidr for a whole network"))
        addresses += [str(first + n) for n in range(count)] if first else [text]
    return tuple(addresses)


def with_single_addresses(network: NetworkDefinition, texts: Iterable[str]) -> NetworkDefinition:
    """Return the network as a routed one that consists of these addresses."""
    numbers = sorted({ipv4_number("/addresses", text.removesuffix("/32")) for text in texts})
    for number in numbers:
        if reason := reserved_reason(ipaddress.IPv4Network(number)):
            raise invalid("/addresses", reason)
    return msgspec.structs.replace(
        network,
        kind="routed",
        cidr=str(ipaddress.IPv4Network(numbers[0])),
        addresses=" ".join(str(ipaddress.IPv4Address(number)) for number in numbers),
        range_start=numbers[0],
        range_end=numbers[-1],
    )


def _with_ipv4(command: NetworkFields) -> NetworkDefinition:
    net = parse_cidr(command.cidr, parse_network) if command.cidr else None
    if command.addresses or (net is not None and net.prefixlen == 32):
        if command.gateway:
            detail = phrase(
                "the gateway {gateway} is outside the network; single addresses do not need a gateway",
                gateway=command.gateway,
            )
            raise invalid("/gateway", phrase("{detail}, because the node routes them", detail=detail))
        if command.kind in ("nat", "vpc") or command.range_start or command.range_end or (net and net.prefixlen < 32):
            raise invalid("/cidr", phrase("single addresses are routed; they cannot have a network, a range or NAT"))
        return with_single_addresses(with_range(command, "", 0, 0), (*command.addresses, *([str(net)] if net else [])))
    if net is None:
        check_needs_no_cidr(command)
        return with_range(command, "", 0, 0)
    check_size(command, net)
    if reason := reserved_reason(net):
        raise invalid("/cidr", reason)
    return with_range(command, str(net), *address_range(command, net))


def check_bridge_name(command: NetworkFields) -> None:
    """Raise Invalid if the bridge could be taken for the interface of a VM."""
    if command.bridge.startswith("gvm"):
        raise invalid("/bridge", phrase("names that begin with gvm are reserved for the interfaces of VMs"))


def check_needs_no_cidr(command: NetworkFields) -> None:
    """Raise Invalid if the other fields make no sense without an IPv4 network."""
    needs_ipv4 = command.kind in ("nat", "vpc") or (command.kind == "routed" and not command.cidr6)
    if command.gateway or command.range_start or command.range_end or needs_ipv4:
        raise invalid("/cidr", phrase("--cidr is missing: a gateway, an address range, routing and NAT need a network"))


def check_size(command: NetworkFields, net: ipaddress.IPv4Network) -> None:
    """Raise Invalid if the IPv4 network has no room for a VM."""
    if net.prefixlen > 30 and (command.gateway or command.kind != "routed"):
        raise invalid("/cidr", phrase("{net} is too small for a gateway and a VM", net=net))


def parse_cidr(cidr: str, parse: Callable[[str], ipaddress.IPv4Network]) -> ipaddress.IPv4Network:
    """Return the result of ``parse``, and turn its ValueError into Invalid."""
    try:
        return parse(cidr)
    except ValueError as error:
        reason = phrase("use --cidr6 for IPv6") if ":" in cidr else error
        raise invalid(
            "/cidr", phrase("{cidr} is not an IPv4 network: {reason}", cidr=repr(cidr), reason=reason)
        ) from error


def address_range(command: NetworkFields, net: ipaddress.IPv4Network) -> tuple[int, int]:
    """Return the first and the last address to assign. A gateway may lie between them, and is skipped later."""
    gateway = ipv4_number("/gateway", command.gateway) if command.gateway else None
    margin = 0 if gateway is None and command.kind == "routed" else 1  # as single addresses, all can be used
    first, last = int(net.network_address) + margin, int(net.broadcast_address) - margin
    if gateway is None and command.kind == "nat":
        raise invalid(
            "/gateway", phrase("a NAT network needs a gateway (--gateway): the address that every node gets in it")
        )
    if gateway is not None and not first <= gateway <= last:
        detail = phrase(
            "the gateway {gateway} is outside the network {net}, so guests would have no route to it",
            gateway=command.gateway,
            net=net,
        )
        raise invalid(
            "/gateway", phrase("{detail}; to let the node route, use --kind routed without a gateway", detail=detail)
        )
    start = ipv4_number("/range_start", command.range_start) if command.range_start else first
    end = ipv4_number("/range_end", command.range_end) if command.range_end else last
    if not first <= start <= end <= last:
        raise invalid(
            "/range_start", phrase("the address range must be inside {net}, and begin before it ends", net=net)
        )
    if gateway == start:
        start += 1
    elif gateway == end:
        end -= 1
    if start > end:
        raise invalid("/range_start", phrase("the address range contains only the gateway"))
    return start, end


def ipv4_number(pointer: str, text: str) -> int:
    """Return an IPv4 address as a number. Raises Invalid for the field ``pointer``."""
    try:
        return int(ipaddress.IPv4Address(text))
    except ValueError as error:
        raise invalid(pointer, phrase("{value} is not an IPv4 address", value=repr(text))) from error


def _ipv6_address(pointer: str, text: str) -> ipaddress.IPv6Address:
    try:
        return ipaddress.IPv6Address(str(parse_address(text)))
    except ValueError as error:
        raise invalid(pointer, phrase("{value} is not an IPv6 address", value=repr(text))) from error


def _with_ipv6(command: NetworkFields, network: NetworkDefinition) -> NetworkDefinition:
    kind = network.kind
    if not command.cidr6:
        if command.gateway6 or command.slaac:
            raise invalid(
                "/cidr6", phrase("--cidr6 is missing: an IPv6 gateway and router advertisements need a network")
            )
        return network
    try:
        net = parse_prefix(command.cidr6)
    except ValueError as error:
        raise invalid("/cidr6", str(error)) from error
    if not any(map(net.overlaps, _UNICAST6)) or not 16 <= net.prefixlen <= 120:
        raise invalid(
            "/cidr6", phrase("{net} is not an IPv6 network from /16 to /120 in 2000::/3 or fc00::/7", net=net)
        )
    if command.mtu < 1280:
        raise invalid("/mtu", phrase("IPv6 needs an MTU of at least 1280"))
    if command.slaac and (kind == "vpc" or net.prefixlen > 64 or (net.prefixlen < 64 and kind != "routed")):
        raise invalid(
            "/slaac", phrase("router advertisements need a /64, or a larger routed network, and are not for VPCs")
        )
    gateway = _ipv6_address("/gateway6", command.gateway6) if command.gateway6 else None
    own = LINK_GATEWAY6 if kind in ("routed", "nat") else ""
    if gateway is not None and kind != "bridge" and str(gateway) != own:
        raise invalid(
            "/gateway6",
            phrase(
                "an IPv6 gateway can be set only for a network of the kind bridge; if the node routes, the "
                "gateway is {link_gateway6}",
                link_gateway6=LINK_GATEWAY6,
            ),
        )
    if gateway is not None and gateway not in net and not is_link_local(gateway):
        raise invalid(
            "/gateway6",
            phrase("the gateway {gateway} is outside the network {net}, and not link-local", gateway=gateway, net=net),
        )
    return msgspec.structs.replace(network, cidr6=str(net), gateway6=str(gateway or own), slaac=command.slaac)


def check_name_servers(command: NetworkFields) -> None:
    """Raise Invalid if a DNS server is not an address that the guests of the network can reach."""
    for server in command.dns:
        if ":" in server:
            _ipv6_address("/dns", server)
            if not command.cidr6:
                raise invalid(
                    "/dns",
                    phrase(
                        "{server} is not an IPv4 address, and the network has no IPv6 (--cidr6)", server=repr(server)
                    ),
                )
            continue
        ipv4_number("/dns", server)
        if not is_usable_name_server(server):
            detail = phrase(
                "guests cannot reach the DNS server {server}; without --dns they use those of their node", server=server
            )
            raise invalid("/dns", detail)
