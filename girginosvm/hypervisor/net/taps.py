"""Compares taps with what libvirt has made of them when their VM started. Pure."""

from __future__ import annotations

from typing import Final

from girginosvm.core.host.network_types import TapSpec
from girginosvm.hypervisor.net.routing_links import Links

_DEFAULT_MTU: Final = 1500
# The kernel's defaults for a port of a bridge (ip-link(8), bridge_slave). Other values lose or duplicate frames.
_PORT_SETTINGS: Final = {
    "learning": True,
    "flood": True,
    "mcast_flood": True,
    "bcast_flood": True,
    "hairpin": False,
    "isolated": False,
    "locked": False,
}


def fault_of(spec: TapSpec, links: Links) -> str:
    """Return what is wrong with a tap. Empty if it is right, or if it or its bridge does not exist."""
    if spec.tap not in links or spec.bridge not in links:
        return ""
    link = links[spec.tap]
    if link.get("master") != spec.bridge:
        return f"it is in {link.get('master', 'no bridge')} instead of {spec.bridge}"
    if "UP" not in link["flags"]:
        return "it is down"
    if link["mtu"] != _mtu(spec, links):
        return f"its MTU is {link['mtu']} instead of {_mtu(spec, links)}"
    changed = _changed_settings(spec, links)
    return f"its port settings were changed: {', '.join(changed)}" if changed else ""


def repair_commands(spec: TapSpec, links: Links) -> list[str]:
    """Return the commands of ip(8) that a tap needs."""
    if not fault_of(spec, links):
        return []
    settings = " ".join(f"{name} {'on' if _PORT_SETTINGS[name] else 'off'}" for name in _changed_settings(spec, links))
    connect = f"link set dev {spec.tap} mtu {_mtu(spec, links)} master {spec.bridge} up"
    return [connect, f"link set dev {spec.tap} type bridge_slave {settings}"] if settings else [connect]


def _mtu(spec: TapSpec, links: Links) -> int:
    """Unless the network has an MTU of its own, libvirt gives a tap that of its bridge. A smaller one may come from the
    tap itself, since a bridge takes the smallest MTU of its ports."""
    return max(spec.mtu, int(links[spec.bridge]["mtu"])) if spec.mtu == _DEFAULT_MTU else spec.mtu


def _changed_settings(spec: TapSpec, links: Links) -> list[str]:
    present = links[spec.tap].get("linkinfo", {}).get("info_slave_data", {})
    return [name for name, value in _PORT_SETTINGS.items() if present.get(name, value) != value]
