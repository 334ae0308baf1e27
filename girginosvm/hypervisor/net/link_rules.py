"""The nftables rules for an interface that is disconnected or carries VLANs (ADR 0107). Pure."""

from __future__ import annotations

import re
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Link

IS_TAGGED: Final = "ether type vlan vlan id != 0"  # the VLAN 0 only gives a frame a priority


def from_guest(link: Link) -> list[str]:
    """Return the rules that follow the check of the MAC address. A second tag could lead into any VLAN."""
    if not link.is_connected:
        return ["drop"]
    if not link.vlans:
        return []
    return [f"ether type vlan vlan id {{ {_vlans(link)} }} vlan type != {{ 0x8100, 0x88a8, 0x9100 }} accept"]


def to_guest(link: Link) -> list[str]:
    """Return the rules that come before a firewall."""
    if not link.is_connected:
        return ["drop"]
    if not link.vlans:
        return []
    return [f"ether type vlan vlan id != {{ 0,{_vlans(link)} }} drop", "ether type 0x88a8 drop"]


def _vlans(link: Link) -> str:
    if not re.fullmatch(r"[0-9,-]+", link.vlans):
        raise HostError("guard-invalid", f"cannot create a filter for the VLANs {link.vlans[:80]!r}")
    return link.vlans
