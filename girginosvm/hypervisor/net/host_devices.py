"""Describes the network devices of this host, and finds the networks whose card has no link."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from girginosvm.core.host.network_types import DeviceKind, NetworkDevice, RoutingSpec
from girginosvm.hypervisor.host_network.trunk import tag_carrier
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.iproute import ChangeReports, Listing, find_uplink, show

_KINDS: Final[dict[str, DeviceKind]] = {"": "card", "bond": "bond", "team": "bond", "bridge": "bridge", "vlan": "vlan"}
_SETTLE_S: Final = 1.5  # the kernel reports the change of a carrier up to a second late
_MAX_AGE_S: Final = 30.0


async def list_devices() -> tuple[NetworkDevice, ...]:
    """Return the devices that this host has now, with their speeds and the default gateway."""
    devices = describe_devices(await show("-details", "address"))
    ipv6 = await _default_gateway("-6")
    gateways = await _default_gateway("-4") or ipv6
    speeds = await asyncio.to_thread(lambda: {each.name: _speed_mbit_s(each) for each in devices})
    return tuple(
        replace(
            each, speed_mbit_s=speeds[each.name], gateway=gateways.get(each.name, ""), gateway6=ipv6.get(each.name, "")
        )
        for each in devices
    )


async def find_routed_uplink(setting: str) -> str:
    """Return the device on which the host answers for routed addresses.

    That is the uplink, unless the setting names a trunk without an address, and the default route is in a VLAN on it.
    """
    default = await find_uplink("")
    if not setting or default in ("", setting):
        return setting or default
    devices = {device.name: device for device in describe_devices(await show("-details", "address"))}
    is_bare_trunk = setting in devices and not devices[setting].addresses and tag_carrier(devices, default) == setting
    return default if is_bare_trunk else setting


async def _default_gateway(family: str) -> dict[str, str]:
    """Return the gateway of the best default route by its device, if there is one."""
    routes = await show(family, "route", "show", "default")
    return {hop.get("dev", ""): hop.get("gateway", "") for row in routes[:1] for hop in row.get("nexthops", [row])[:1]}


def _speed_mbit_s(device: NetworkDevice) -> int:
    if device.kind == "bridge" or not device.has_link:  # a bridge would give the speed of a tap
        return 0
    try:
        return max(0, int(Path("/sys/class/net", device.name, "speed").read_bytes()))
    except OSError, ValueError:
        return 0


def describe_devices(links: Iterable[Mapping[str, Any]]) -> tuple[NetworkDevice, ...]:
    """Return the devices of ``ip -json -details address``, by name, without loopback, taps and our tunnels."""
    shown = sorted(filter(_is_shown, links), key=lambda link: link["ifname"])
    ports: dict[str, list[str]] = {}
    for link in shown:
        ports.setdefault(link.get("master", ""), []).append(link["ifname"])
    return tuple(
        NetworkDevice(
            name=link["ifname"],
            kind=_KINDS.get(_kind(link), "other"),
            has_link="LOWER_UP" in link.get("flags", ()),
            ports=tuple(ports.get(link["ifname"], ())),
            parent=(link.get("link") or "") if _kind(link) == "vlan" else "",
            addresses=_global_addresses(link.get("addr_info", ())),
            leases=_global_addresses(each for each in link.get("addr_info", ()) if each.get("dynamic")),
            mtu=link["mtu"],
            managed=link.get("ifalias") == "girginosvm" or link["ifname"].startswith(marks.VLAN_PREFIX),
            mac=link.get("linkinfo", {}).get("info_slave_data", {}).get("perm_hwaddr") or link.get("address", ""),
            bond_mode=_details(link, "bond").get("mode", ""),
            vlan=_details(link, "vlan").get("id", 0),
        )
        for link in shown
    )


def _global_addresses(entries: Iterable[Mapping[str, Any]]) -> tuple[str, ...]:
    return tuple(f"{each['local']}/{each['prefixlen']}" for each in entries if each.get("scope") == "global")


class Uplinks:
    """Remembers the cards that it has found, since NetworkManager takes address and routes from one without a link."""

    def __init__(self) -> None:
        self._uplink = self._cluster_card = ""
        self._reports, self._changed_s = ChangeReports(), 0.0
        self._last: tuple[dict[str, str], RoutingSpec, float, tuple[str, ...]] | None = None

    async def find_lost(self, kinds: Mapping[str, str], routing: RoutingSpec) -> tuple[str, ...]:
        """See ``Bridges.lost_uplinks``. The last answer holds for a while, unless the kernel reports a change."""
        now_s = time.monotonic()
        if self._reports.take():
            self._changed_s = now_s
        if self._last is not None:
            *asked, at_s, lost = self._last
            if asked == [kinds, routing] and at_s >= max(self._changed_s + _SETTLE_S, now_s - _MAX_AGE_S):
                return lost
        lost = await self._list_lost(kinds, routing)
        self._last = (dict(kinds), routing, now_s, lost)
        return lost

    async def _list_lost(self, kinds: Mapping[str, str], routing: RoutingSpec) -> tuple[str, ...]:
        """Ask ip(8), which is far faster than pyroute2 on a host with many taps."""
        if not {"nat", "routed"}.isdisjoint(kinds.values()):
            self._uplink = await find_routed_uplink(routing.uplink) or self._uplink
        if "vpc" in kinds.values() and routing.address:
            cards = await show("address", "show", "to", routing.address)
            self._cluster_card = next((card["ifname"] for card in cards if "ifname" in card), self._cluster_card)
        links = _Links(await show("-details", "link", "show") if kinds else [])
        devices = {"nat": self._uplink, "routed": self._uplink, "vpc": self._cluster_card}
        return tuple(bridge for bridge, kind in sorted(kinds.items()) if links.is_lost(devices.get(kind, bridge)))


class _Links:
    """The network devices of the host at one moment."""

    def __init__(self, listing: Listing) -> None:
        self._by_name = {link["ifname"]: link for link in listing}
        self._cards: defaultdict[str, list[str]] = defaultdict(list)  # the ports of each bridge, except taps
        for link in listing:
            if _kind(link) != "tun":
                self._cards[link.get("master", "")].append(link["ifname"])

    def is_lost(self, name: str) -> bool:
        """Return whether a device exists and has no link.

        The taps of a bridge give it a carrier, so only its other ports count. One without such a port has nothing to
        lose. A bond has a carrier while one of its cards has.
        """
        link = self._by_name.get(name)
        if link is None:
            return False
        if _kind(link) == "bridge":
            return bool(self._cards[name]) and all(map(self.is_lost, self._cards[name]))
        return "LOWER_UP" not in link["flags"] or (_kind(link) == "vlan" and self.is_lost(link.get("link", "")))


def _kind(link: Mapping[str, Any]) -> str:
    return str(link.get("linkinfo", {}).get("info_kind", ""))


def _details(link: Mapping[str, Any], kind: str) -> Mapping[str, Any]:
    return dict(link["linkinfo"].get("info_data", {})) if _kind(link) == kind else {}


def _is_shown(link: Mapping[str, Any]) -> bool:
    is_tunnel = link["ifname"].startswith((marks.VXLAN_PREFIX, marks.WIREGUARD_PREFIX))
    is_tap = _kind(link) == "tun" or link["ifname"].startswith("gvm")
    return not (is_tunnel or link.get("link_type") == "loopback" or is_tap)
