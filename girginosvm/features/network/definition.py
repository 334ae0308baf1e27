"""Checks the fields of a new network, and turns them into its row. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

import msgspec

from girginosvm.core.errors import FieldError, Invalid
from girginosvm.core.host.network_types import LINK_GATEWAY, LINK_GATEWAY6, BridgeSpec, NetworkSpec
from girginosvm.core.host.networks import (
    is_usable_name_server,
    parse_address,
    parse_network,
    parse_prefix,
    reserved_reason,
)
from girginosvm.state.sqlite import Row

if TYPE_CHECKING:
    from girginosvm.features.network.commands import AddNetwork

# Columns that feature level 1 lacks, with the values that its networks have.
LATER_COLUMNS: Final[Row] = {
    "number": 0,
    "vlan": 0,
    "addresses": "",
    "cidr6": "",
    "gateway6": "",
    "slaac": 0,
    "node": "",
    "project": "",
    "firewall": "open",
}
# Python's own lists differ between its releases, and all nodes must get the same result.
_PRIVATE: Final = tuple(
    map(parse_prefix, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"))
)
_UNICAST6: Final = tuple(map(parse_prefix, ("2000::/3", "fc00::/7")))


def invalid(pointer: str, detail: str) -> Invalid:
    """The error for a field."""
    return Invalid("network-invalid", detail, errors=(FieldError(pointer, detail),))


def define_network(command: AddNetwork, version: int) -> Row:
    """The row without its id. Raises Invalid when the fields do not match."""
    if command.vlan and version == 1:
        raise invalid("/vlan", "VLANs are not supported yet: use 0 (untagged)")
    if command.bridge.startswith("gvm"):
        raise invalid("/bridge", "names that begin with gvm are reserved for the interfaces of VMs")
    copied = ("name", "kind", "bridge", "gateway", "mtu", "vlan", "node", "project")
    row = LATER_COLUMNS | {name: getattr(command, name) for name in copied} | _ipv4_columns(command, version)
    if command.vlan and row["kind"] != "bridge":
        raise invalid("/vlan", f"a VLAN is connected to the bridge; a network of the kind {row['kind']} has none")
    row |= _ipv6_columns(command, row["kind"])
    _check_name_servers(command, version)
    firewall = default_preset(row) if command.firewall == "auto" else command.firewall
    return row | {"dns": msgspec.json.encode(command.dns).decode(), "firewall": firewall}


def is_public(prefix: str) -> bool:
    """Whether these addresses can exist only once in the world."""
    return not any(map(parse_prefix(prefix).overlaps, _PRIVATE))


def default_preset(row: Row) -> str:
    """Public networks are locked. Those that release 0.1.0 could create stay open, so that scripts keep working."""
    is_new = row["kind"] == "routed" or (row["kind"] == "bridge" and (row["vlan"] or row["cidr6"]))
    return "locked" if is_new and any(map(is_public, prefixes(row))) else "open"


def prefixes(row: Row) -> tuple[str, ...]:
    """All addresses of a network, with prefix lengths."""
    ipv4 = [f"{address}/32" for address in row["addresses"].split()] or [row["cidr"]]
    return tuple(str(ipaddress.ip_network(text)) for text in (*ipv4, row["cidr6"]) if text)


def guest_gateway(row: Row) -> str:
    """The IPv4 gateway that guests use."""
    return str(row["gateway"] or (LINK_GATEWAY if row["kind"] == "routed" and row["cidr"] else ""))


def bridge_spec(row: Row) -> BridgeSpec:
    """The bridge of a network."""
    cidr = str(parse_network(row["cidr"])) if row["cidr"] else ""
    routed = prefixes(row) if row["kind"] == "routed" else ()
    return BridgeSpec(row["bridge"], cidr, row["gateway"], row["kind"] == "nat", row["mtu"], routed)


def network_spec(row: Row) -> NetworkSpec | None:
    """What a host needs besides the bridge, without the VMs; None if that is nothing."""
    cidrs, gateways = prefixes(row), (guest_gateway(row), row["gateway6"])
    if row["kind"] == "nat":
        cidrs, gateways = cidrs[1:], ("", row["gateway6"])
    elif row["kind"] == "bridge":
        cidrs, gateways = (), ("", "")
    columns = {name: row[name] for name in ("bridge", "kind", "number", "mtu", "vlan")}
    return NetworkSpec(cidrs=cidrs, gateways=tuple(filter(None, gateways)), **columns) if cidrs or row["vlan"] else None


def single_addresses(texts: Iterable[str]) -> Row:
    """The columns of a network of single addresses."""
    numbers = sorted({_address("/addresses", text.removesuffix("/32")) for text in texts})
    for number in numbers:
        if reason := reserved_reason(ipaddress.IPv4Network(number)):
            raise invalid("/addresses", reason)
    addresses = " ".join(str(ipaddress.IPv4Address(number)) for number in numbers)
    cidr = str(ipaddress.IPv4Network(numbers[0]))
    return {"kind": "routed", "cidr": cidr, "addresses": addresses, "range_start": numbers[0], "range_end": numbers[-1]}


def _ipv4_columns(command: AddNetwork, version: int) -> Row:
    net = _network(command, version)
    if command.addresses or (version > 1 and net is not None and net.prefixlen == 32):
        if command.gateway:
            detail = f"the gateway {command.gateway} is outside the network; single addresses need none"
            raise invalid("/gateway", f"{detail}, because the node routes them")
        if command.kind in ("nat", "vpc") or command.range_start or command.range_end or (net and net.prefixlen < 32):
            raise invalid("/cidr", "single addresses are routed; they cannot have a network, a range or NAT")
        return single_addresses((*command.addresses, *([str(net)] if net else [])))
    if net is None:
        needs_ipv4 = command.kind in ("nat", "vpc") or (command.kind == "routed" and not command.cidr6)
        if command.gateway or command.range_start or command.range_end or needs_ipv4:
            raise invalid("/cidr", "--cidr is missing: a gateway, an address range, routing and NAT need a network")
        return {"cidr": "", "range_start": 0, "range_end": 0}
    if net.prefixlen > 30 and (command.gateway or command.kind != "routed"):
        raise invalid("/cidr", f"{net} is too small for a gateway and a VM")
    if version > 1 and (reason := reserved_reason(net)):
        raise invalid("/cidr", reason)
    start, end = _range(command, net, version)
    return {"cidr": command.cidr if version == 1 else str(net), "range_start": start, "range_end": end}


def _network(command: AddNetwork, version: int) -> ipaddress.IPv4Network | None:
    if not command.cidr:
        return None
    try:
        return ipaddress.IPv4Network(command.cidr) if version == 1 else parse_network(command.cidr)
    except ValueError as error:
        reason = "use --cidr6 for IPv6" if ":" in command.cidr else error
        raise invalid("/cidr", f"{command.cidr!r} is not an IPv4 network: {reason}") from error


def _range(command: AddNetwork, net: ipaddress.IPv4Network, version: int) -> tuple[int, int]:
    """The first and last address to assign. A gateway in between is skipped later; version 1 refused it."""
    gateway = _address("/gateway", command.gateway) if command.gateway else None
    margin = 0 if gateway is None and command.kind == "routed" else 1  # as single addresses, all can be used
    first, last = int(net.network_address) + margin, int(net.broadcast_address) - margin
    if gateway is None and command.kind == "nat":
        raise invalid("/gateway", "a NAT network needs a gateway (--gateway): the address that every node gets in it")
    if gateway is not None and not first <= gateway <= last:
        detail = f"the gateway {command.gateway} is outside the network {net}, so guests would have no route to it"
        raise invalid("/gateway", f"{detail}; to let the node route, use --kind routed without a gateway")
    start = _address("/range_start", command.range_start) if command.range_start else first
    end = _address("/range_end", command.range_end) if command.range_end else last
    if not first <= start <= end <= last:
        raise invalid("/range_start", f"the address range must be inside {net}, and begin before it ends")
    if gateway == start:
        start += 1
    elif gateway == end:
        end -= 1
    elif gateway is not None and version == 1 and start < gateway < end:
        raise invalid("/range_start", f"the range {start} to {end} includes the gateway {command.gateway}")
    if start > end:
        raise invalid("/range_start", "the address range contains only the gateway")
    return start, end


def _address(pointer: str, text: str) -> int:
    try:
        return int(ipaddress.IPv4Address(text))
    except ValueError as error:
        raise invalid(pointer, f"{text!r} is not an IPv4 address") from error


def _ipv6_address(pointer: str, text: str) -> ipaddress.IPv6Address:
    try:
        return ipaddress.IPv6Address(str(parse_address(text)))
    except ValueError as error:
        raise invalid(pointer, f"{text!r} is not an IPv6 address") from error


def _ipv6_columns(command: AddNetwork, kind: str) -> Row:
    if not command.cidr6:
        if command.gateway6 or command.slaac:
            raise invalid("/cidr6", "--cidr6 is missing: an IPv6 gateway and router advertisements need a network")
        return {}
    try:
        net = parse_prefix(command.cidr6)
    except ValueError as error:
        raise invalid("/cidr6", str(error)) from error
    if not any(map(net.overlaps, _UNICAST6)) or not 16 <= net.prefixlen <= 120:
        raise invalid("/cidr6", f"{net} is not an IPv6 network from /16 to /120 in 2000::/3 or fc00::/7")
    if command.mtu < 1280:
        raise invalid("/mtu", "IPv6 needs an MTU of at least 1280")
    if command.slaac and (kind == "vpc" or net.prefixlen > 64 or (net.prefixlen < 64 and kind != "routed")):
        raise invalid("/slaac", "router advertisements need a /64, or a larger routed network, and are not for VPCs")
    gateway = _ipv6_address("/gateway6", command.gateway6) if command.gateway6 else None
    own = LINK_GATEWAY6 if kind in ("routed", "nat") else ""
    if gateway is not None and kind != "bridge" and str(gateway) != own:
        raise invalid("/gateway6", f"only a bridge has an IPv6 gateway; where the node routes, it is {LINK_GATEWAY6}")
    if gateway is not None and gateway not in net and not gateway.is_link_local:
        raise invalid("/gateway6", f"the gateway {gateway} is outside the network {net}, and not link-local")
    return {"cidr6": str(net), "gateway6": str(gateway or own), "slaac": int(command.slaac)}


def _check_name_servers(command: AddNetwork, version: int) -> None:
    for server in command.dns:
        if version > 1 and ":" in server:
            _ipv6_address("/dns", server)
            if not command.cidr6:
                raise invalid("/dns", f"{server!r} is not an IPv4 address, and the network has no IPv6 (--cidr6)")
            continue
        _address("/dns", server)
        if version > 1 and not is_usable_name_server(server):
            detail = f"guests cannot reach the DNS server {server}; without --dns they use those of their node"
            raise invalid("/dns", detail)
