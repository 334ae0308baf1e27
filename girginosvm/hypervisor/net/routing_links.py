"""Decides which VLAN and VXLAN devices connect the bridges to the outside. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import GATEWAY_MAC, VXLAN_PORT, NetworkSpec, RoutingSpec
from girginosvm.hypervisor.host_network.trunk import Trunk, find_trunk
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.host_devices import describe_devices

Links = Mapping[str, dict[str, Any]]  # as `ip -json -details address` lists them, by name


def device_name(network: NetworkSpec) -> str:
    """The VLAN or VXLAN device of a network, or an empty text."""
    if network.kind == "vpc":
        return f"{marks.VXLAN_PREFIX}{network.number}"
    return f"{marks.VLAN_PREFIX}{network.vlan}" if network.vlan else ""


def trunk_of(links: Links, uplink: str, routing: RoutingSpec) -> Trunk:
    """Return the trunk of a host with these links."""
    return find_trunk(describe_devices(links.values()), uplink, routing)


def link_commands(
    network: NetworkSpec, links: Links, uplink: str, node_address: str, trunk: Trunk | None = None
) -> list[str]:
    """The commands of ip(8) that the network needs. Raises HostError when this host cannot have it.

    Without ``trunk``, a VLAN is made on the device that carries the tags of the uplink.
    """
    if network.bridge not in links:
        raise HostError("bridge-failed", f"bridge {network.bridge} does not exist")
    if (network.vlan or network.kind == "routed") and uplink not in links:
        what = (
            f"its uplink {uplink} does not exist"
            if uplink
            else "its uplink is unknown, because the host has no default route"
        )
        raise HostError("bridge-failed", f"{what}; name the network card in the setting uplink")
    commands = []
    if network.kind in ("routed", "vpc") and links[network.bridge]["address"] != GATEWAY_MAC:
        commands.append(f"link set dev {network.bridge} address {GATEWAY_MAC}")
    if network.vlan:
        return _vlan_commands(network, links, trunk or trunk_of(links, uplink, RoutingSpec()))
    return commands + (_vxlan_commands(network, links, node_address) if network.kind == "vpc" and node_address else [])


def _vlan_commands(network: NetworkSpec, links: Links, trunk: Trunk) -> list[str]:
    name = device_name(network)
    for other, link in links.items():
        kind, data = link.get("linkinfo", {}).get("info_kind"), link.get("linkinfo", {}).get("info_data", {})
        if link.get("master") != network.bridge or kind == "tun" or other.startswith(("gvm", marks.VLAN_PREFIX)):
            continue
        if kind == "vlan" and data["id"] == network.vlan:  # the administrator has connected it
            return [f"link delete dev {name}"] if links.get(name, {}).get("master") == network.bridge else []
        detail = f"bridge {network.bridge} has the port {other}, whose network would be joined with VLAN {network.vlan}"
        raise HostError("bridge-failed", f"{detail}; choose a new bridge")
    if conflict := trunk.conflict_with(network):
        raise HostError("bridge-failed", conflict)
    _require_mtu(network, links[trunk.name], 0)
    is_right = links.get(name, {}).get("link") == trunk.name
    return _port_commands(network, links, f"link {trunk.name} type vlan id {network.vlan}", is_right=is_right)


def _vxlan_commands(network: NetworkSpec, links: Links, address: str) -> list[str]:
    for link in links.values():
        if any(own.get("local") == address for own in link.get("addr_info", ())):
            _require_mtu(network, link, 70 if ":" in address else 50)
    data = links.get(device_name(network), {}).get("linkinfo", {}).get("info_data", {})
    definition = f"type vxlan id {network.number} local {address} dstport {VXLAN_PORT} nolearning"
    return _port_commands(network, links, definition, is_right=address in (data.get("local"), data.get("local6")))


def _require_mtu(network: NetworkSpec, link: dict[str, Any], overhead: int) -> None:
    if network.mtu + overhead > link["mtu"]:
        detail = f"an MTU of {network.mtu} does not fit through {link['ifname']}; use --mtu {link['mtu'] - overhead}"
        raise HostError("bridge-failed", detail)


def _port_commands(network: NetworkSpec, links: Links, definition: str, *, is_right: bool) -> list[str]:
    name = device_name(network)
    attach = f"link set dev {name} mtu {network.mtu} master {network.bridge} up"
    if not is_right:
        return [*([f"link delete dev {name}"] if name in links else []), f"link add name {name} {definition}", attach]
    link = links[name]
    return (
        [] if (link.get("master"), link["mtu"]) == (network.bridge, network.mtu) and "UP" in link["flags"] else [attach]
    )
