"""Finds the networks whose guests cannot leave this host, because a network card has no link."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from typing import Any

from girginosvm.core.host.network_types import RoutingSpec
from girginosvm.hypervisor.net.iproute import Listing, find_uplink, show


class Uplinks:
    """Remembers the cards that it has found, since NetworkManager takes address and routes from one without a link."""

    def __init__(self) -> None:
        self._uplink = self._cluster_card = ""

    async def find_lost(self, kinds: Mapping[str, str], routing: RoutingSpec) -> tuple[str, ...]:
        """See ``Bridges.lost_uplinks``. Uses ip(8), which is far faster than pyroute2 on a host with many taps."""
        if not {"nat", "routed"}.isdisjoint(kinds.values()):
            self._uplink = await find_uplink(routing.uplink) or self._uplink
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


def _kind(link: dict[str, Any]) -> str:
    return str(link.get("linkinfo", {}).get("info_kind", ""))
