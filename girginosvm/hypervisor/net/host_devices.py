"""Describes the network devices in a listing of ip(8). Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from girginosvm.core.host.network_types import DeviceKind, NetworkDevice
from girginosvm.hypervisor.net import marks

_KINDS: Final[dict[str, DeviceKind]] = {"": "card", "bond": "bond", "team": "bond", "bridge": "bridge", "vlan": "vlan"}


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
            addresses=tuple(
                f"{each['local']}/{each['prefixlen']}"
                for each in link.get("addr_info", ())
                if each.get("scope") == "global"
            ),
            mtu=link["mtu"],
            managed=link.get("ifalias") == "girginosvm" or link["ifname"].startswith(marks.VLAN_PREFIX),
        )
        for link in shown
    )


def _kind(link: Mapping[str, Any]) -> str:
    return str(link.get("linkinfo", {}).get("info_kind", ""))


def _is_shown(link: Mapping[str, Any]) -> bool:
    is_tunnel = link["ifname"].startswith(marks.VXLAN_PREFIX)
    return not (is_tunnel or link.get("link_type") == "loopback" or _kind(link) == "tun")
