"""The driver ``Bridges``: netlink (rtnetlink(7)), and for NAT an nftables table for each bridge."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import ipaddress
import json
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import BridgeSpec, HostNetwork, HostNetworkUsage, ObservedBridge, RoutingSpec
from girginosvm.core.host.networks import bridge_conflict
from girginosvm.hypervisor.conntrack import masquerading
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.host_devices import Uplinks
from girginosvm.hypervisor.net.iproute import show
from girginosvm.hypervisor.net.nftables import chain, delete_table, hook
from girginosvm.hypervisor.process import run, run_checked

_MANAGED_ALIAS: Final = "girginosvm"  # the alias of a bridge that we created and may delete
_CHANGED_ALIAS: Final = "used by girginosvm"  # the alias of a bridge of the host whose learning we switched off
_NO_LINKLOCAL_LEARN: Final = "no_linklocal_learn"
_LISTING_BYTES: Final = 64 << 20
# rtnetlink(7), linux/rtnetlink.h: address family, type and origin of a route.
_IPV4: Final = 2
_UNICAST: Final = 1
_KERNEL_PROTOCOL: Final = 2


class NetlinkBridges:
    """The interface ``Bridges`` with netlink and nft."""

    def __init__(self) -> None:
        # Name and index of bridges whose MAC address we have set. Netlink does not show whether it is set.
        self._fixed_mac: set[tuple[str, int]] = set()
        # A bridge that was deleted gets its MAC address again, since running guests have it as that of their gateway.
        self._macs: dict[str, str] = {}
        self._uplinks = Uplinks()

    async def observe(self) -> tuple[ObservedBridge, ...]:
        """Return all bridges, ordered by name."""
        bridges = await _list_bridges()
        tables = await _nat_tables() if bridges else frozenset()
        return tuple(
            msgspec.structs.replace(
                bridge,
                nat=nat_table(bridge.name) in tables,
                # So each new process also writes the NAT rules, which an earlier release may have left.
                mac_moves=(bridge.managed or nat_table(bridge.name) in tables)
                and (bridge.name, index) not in self._fixed_mac,
                changed=bridge.changed or (not bridge.managed and nat_table(bridge.name) in tables),
            )
            for index, bridge in bridges
        )

    async def up_names(self) -> frozenset[str]:
        """See ``Bridges``. ip(8) prints an empty object for a device that it leaves out."""
        return frozenset(link["ifname"] for link in await show("link", "show", "up", "type", "bridge") if link)

    async def uses(self) -> HostNetworkUsage:
        """Return the addresses, routes and devices of the host."""
        return await asyncio.to_thread(_netlink, _uses)

    async def lost_uplinks(self, kinds: Mapping[str, str], routing: RoutingSpec) -> tuple[str, ...]:
        """Return the bridges whose guests cannot leave the host, ordered by name."""
        return await self._uplinks.find_lost(kinds, routing)

    async def ensure(self, spec: BridgeSpec) -> None:
        """Create or update the bridge, with ``nat`` also gateway, forwarding and masquerading.

        It does not learn addresses from link-local frames (ip-link(8)): no filter sees them, so a guest could redirect
        another's traffic."""
        bridges = await self.observe()
        reason = bridge_conflict(spec, bridges, await self.uses())
        if reason:
            raise HostError("network-taken", reason)
        bridge = next((bridge for bridge in bridges if bridge.name == spec.name), None)
        if bridge is not None and bridge.nat:
            await _remove_former_network(bridge, spec)
        if spec.nat:  # before the address: a bridge with its gateway address counts as complete
            _enable_ip_forward()
            await run_checked("nft", "-f", "-", stdin=nat_rules(spec).encode())
        index = await asyncio.to_thread(_netlink, lambda link: _ensure(link, spec))
        if spec.nat:
            former = self._macs.get(spec.name, "")
            self._macs[spec.name] = await asyncio.to_thread(_netlink, lambda link: _fix_mac(link, index, former))
            self._fixed_mac.add((spec.name, index))
        if bridge is not None and not bridge.managed and bridge.learns_unfiltered and not bridge.changed:
            await asyncio.to_thread(_netlink, lambda link: _mark_changed(link, index))
        await run_checked("ip", "link", "set", "dev", spec.name, "type", "bridge", _NO_LINKLOCAL_LEARN, "1")

    async def remove(self, name: str) -> None:
        """Delete a bridge of ours without ports, and restore one of the host's. NAT is removed first: while the bridge
        exists, the next pass can see what a crash left to do."""
        if await asyncio.to_thread(_netlink, lambda link: _removable(link, name)):
            await run("nft", "delete", "table", "ip", nat_table(name))
            if any(bridge.name == name and bridge.changed for bridge in await self.observe()):
                await run_checked("ip", "link", "set", "dev", name, "type", "bridge", _NO_LINKLOCAL_LEARN, "0")
                await run_checked("ip", "link", "set", "dev", name, "alias", "")
            await asyncio.to_thread(_netlink, lambda link: _remove(link, name))


async def _remove_former_network(bridge: ObservedBridge, spec: BridgeSpec) -> None:
    """Remove address and NAT rules of the network that the bridge had before, if ``spec`` is another one.

    The rules name the former network and gateway, so they are removed last. Release 0.1.0 wrote no gateway there; then
    every address in that network is removed."""
    rules = await run("nft", "-j", "list", "table", "ip", nat_table(bridge.name))
    prefix = re.search(r'"prefix": *\{"addr": *"([0-9.]+)", *"len": *([0-9]+)\}', rules.out)
    former = ipaddress.IPv4Network(f"{prefix[1]}/{prefix[2]}") if prefix else None
    comment = re.search(r'"gateway ([0-9.]+)"', rules.out)
    gateway = comment[1] if comment else ""
    same = spec.nat and former == ipaddress.IPv4Network(spec.cidr) and gateway in ("", spec.gateway)
    if former is None or same:
        return
    for address in map(ipaddress.IPv4Interface, bridge.addresses if bridge.managed else ()):
        if address.network == former and gateway in ("", str(address.ip)):
            await run_checked("ip", "address", "delete", str(address), "dev", bridge.name)
    await run_checked("nft", "delete", "table", "ip", nat_table(bridge.name))


def nat_table(bridge: str) -> str:
    """Return the name of a bridge's table. It has a hash, since nft allows fewer characters than bridge names have."""
    return "girginosvm_nat_" + hashlib.sha256(bridge.encode()).hexdigest()[:12]


def nat_rules(spec: BridgeSpec) -> str:
    """Return nft rules that masquerade packets leaving by another device and let in only replies."""
    table = nat_table(spec.name)
    network = ipaddress.IPv4Network(spec.cidr)
    inside, outside = f'"{spec.name}"', f'!= "{spec.name}"'
    *by_protocol, last = masquerading.translation_rules(f"ip saddr {network} oifname {outside}")
    translation = [hook("postrouting", 100, "nat"), *by_protocol, f'{last} comment "gateway {spec.gateway}"']
    forwarding = [
        hook("forward", 0),
        f"oifname {inside} iifname {outside} goto entering",
        f"iifname {inside} oifname {outside} goto leaving",
    ]
    chains = (
        chain("postrouting", translation)  # first: ``_remove_former_network`` takes the first prefix for the network
        + chain("entering", masquerading.entering_rules(""))
        + chain("leaving", masquerading.leaving_rules("", "ip"))
        + chain("forward", forwarding)
    )
    return f"{delete_table(f'ip {table}')}table ip {table} {{\n{chains}}}\n"


async def _nat_tables() -> frozenset[str]:
    listing = json.loads(await run_checked("nft", "-j", "list", "tables", "ip") or "{}")
    return frozenset(item["table"]["name"] for item in listing.get("nftables", ()) if "table" in item)


async def _list_bridges() -> list[tuple[int, ObservedBridge]]:
    """Return all bridges with their index, ordered by name.

    Uses ip(8): pyroute2 does not know the option for link-local frames, and delays the other threads while it decodes.
    """
    links = json.loads(await run_checked("ip", "-j", "-d", "address", "show", max_bytes=_LISTING_BYTES) or "[]")
    bridges = []
    for link in links:
        if link.get("linkinfo", {}).get("info_kind") != "bridge":
            continue
        addresses = (each for each in link.get("addr_info", ()) if each.get("family") == "inet")
        bridge = ObservedBridge(
            link["ifname"],
            "UP" in link["flags"],
            tuple(f"{each.get('address', each['local'])}/{each['prefixlen']}" for each in addresses),
            tuple(sorted(port["ifname"] for port in links if port.get("master") == link["ifname"])),
            link["mtu"],
            link.get("ifalias") == _MANAGED_ALIAS,
            changed=link.get("ifalias") == _CHANGED_ALIAS,
            learns_unfiltered=not link["linkinfo"]["info_data"].get(_NO_LINKLOCAL_LEARN),
        )
        bridges.append((link["ifindex"], bridge))
    return sorted(bridges, key=lambda pair: pair[1].name)


def _netlink[ResultT](work: Callable[[Any], ResultT]) -> ResultT:
    from pyroute2 import IPRoute
    from pyroute2.netlink.exceptions import NetlinkError

    try:
        with IPRoute() as link:
            return work(link)
    except (NetlinkError, OSError) as error:
        raise HostError("netlink", f"the kernel reported a network error: {error}") from error


def _links(link: Any) -> list[Any]:
    return list(link.get_links())


def _link_kind(interface: Any) -> str:
    info = interface.get_attr("IFLA_LINKINFO")
    return str(info.get_attr("IFLA_INFO_KIND")) if info is not None else ""


def _observe(link: Any) -> tuple[tuple[int, ObservedBridge], ...]:
    """Return all bridges with their index, ordered by name."""
    links = _links(link)
    addresses: dict[int, list[str]] = {}
    for address in link.get_addr(family=_IPV4):
        text = f"{address.get_attr('IFA_ADDRESS')}/{address['prefixlen']}"
        addresses.setdefault(address["index"], []).append(text)
    bridges = []
    for interface in links:
        if _link_kind(interface) != "bridge":
            continue
        ports = sorted(
            str(port.get_attr("IFLA_IFNAME")) for port in links if port.get_attr("IFLA_MASTER") == interface["index"]
        )
        bridge = ObservedBridge(
            str(interface.get_attr("IFLA_IFNAME")),
            bool(interface["flags"] & 1),
            tuple(addresses.get(interface["index"], [])),
            tuple(ports),
            int(interface.get_attr("IFLA_MTU")),
            interface.get_attr("IFLA_IFALIAS") == _MANAGED_ALIAS,
            changed=interface.get_attr("IFLA_IFALIAS") == _CHANGED_ALIAS,
        )
        bridges.append((int(interface["index"]), bridge))
    return tuple(sorted(bridges, key=lambda pair: pair[1].name))


def _uses(link: Any) -> HostNetworkUsage:
    links = _links(link)
    names = {interface["index"]: str(interface.get_attr("IFLA_IFNAME")) for interface in links}
    networks = []
    for address in link.get_addr(family=_IPV4):
        network = ipaddress.IPv4Network(f"{address.get_attr('IFA_ADDRESS')}/{address['prefixlen']}", strict=False)
        own = str(address.get_attr("IFA_LOCAL") or address.get_attr("IFA_ADDRESS"))
        networks.append(HostNetwork(str(network), names.get(address["index"], ""), own))
    for route in link.get_routes(family=_IPV4):
        # The kernel's own routes belong to addresses. Default routes, also split into two halves, name no network.
        if (
            route["type"] == _UNICAST
            and route["proto"] not in (_KERNEL_PROTOCOL, marks.PROTOCOL)
            and route["dst_len"] > 1
        ):
            device = names.get(route.get_attr("RTA_OIF"), "several devices")
            networks.append(HostNetwork(f"{route.get_attr('RTA_DST')}/{route['dst_len']}", device))
    others = sorted(str(interface.get_attr("IFLA_IFNAME")) for interface in links if _link_kind(interface) != "bridge")
    return HostNetworkUsage(
        tuple(others), tuple(sorted(networks, key=lambda used: (used.device, used.cidr, used.address)))
    )


def _ensure(link: Any, spec: BridgeSpec) -> int:
    """Create the bridge and bring it up. Returns its index."""
    index = _index(link, spec.name)
    if index is None:
        link.link("add", ifname=spec.name, kind="bridge", br_stp_state=0, br_forward_delay=0)
        index = _index(link, spec.name)
        if index is None:
            raise HostError("bridge-failed", f"bridge {spec.name} was not created")
        link.link("set", index=index, IFLA_IFALIAS=_MANAGED_ALIAS, mtu=spec.mtu)
    elif not any(bridge.name == spec.name for _, bridge in _observe(link)):
        raise HostError("bridge-taken", f"{spec.name} exists, but is not a bridge")
    link.link("set", index=index, state="up")
    bridge = next(bridge for _, bridge in _observe(link) if bridge.name == spec.name)
    if bridge.managed and bridge.mtu != spec.mtu:
        link.link("set", index=index, mtu=spec.mtu)
    if spec.nat:
        _set_gateway(link, index, bridge, spec)
    return index


def _fix_mac(link: Any, index: int, mac: str) -> str:
    """Set and return the MAC address, by default the present one. Without that it is the lowest of the bridge's ports
    and changes when VMs start or stop, and guests would send to the old one until their ARP entry expires."""
    (interface,) = link.get_links(index)
    mac = mac or str(interface.get_attr("IFLA_ADDRESS"))
    link.link("set", index=index, address=mac)
    return mac


def _set_gateway(link: Any, index: int, bridge: ObservedBridge, spec: BridgeSpec) -> None:
    """Add the gateway address. The same address with another prefix length is removed."""
    prefix = ipaddress.IPv4Network(spec.cidr).prefixlen
    if f"{spec.gateway}/{prefix}" not in bridge.addresses:
        link.addr("add", index=index, address=spec.gateway, prefixlen=prefix)
    for address, _, other in (text.partition("/") for text in bridge.addresses):
        if address == spec.gateway and int(other) != prefix:
            link.addr("del", index=index, address=address, prefixlen=int(other))


def _mark_changed(link: Any, index: int) -> None:
    """Record in the alias that we switched off learning on a bridge of the host. An existing alias is kept."""
    (interface,) = link.get_links(index)
    if not interface.get_attr("IFLA_IFALIAS"):
        link.link("set", index=index, IFLA_IFALIAS=_CHANGED_ALIAS)


def _removable(link: Any, name: str) -> bool:
    bridge = next((bridge for _, bridge in _observe(link) if bridge.name == name), None)
    return bridge is None or not bridge.managed or not bridge.ports


def _remove(link: Any, name: str) -> None:
    for index, bridge in _observe(link):
        if bridge.name == name and bridge.managed and not bridge.ports:
            link.link("del", index=index)


def _index(link: Any, name: str) -> int | None:
    indexes = link.link_lookup(ifname=name)
    return int(indexes[0]) if indexes else None


def _enable_ip_forward() -> None:
    with contextlib.suppress(OSError):  # /proc/sys is read-only: NAT works only if the administrator has set it
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1\n", encoding="ascii")
