"""The VXLAN device over which a node passes a forwarded connection on to the node of its VM. Pure.

The first node changes only the destination, to a *transit address* that names both nodes. So the guest sees its
client, and the second node knows which way the answers have to take.
"""

from __future__ import annotations

import ipaddress
import zlib
from collections.abc import Iterator
from typing import Final

from girginosvm.core.host.network_types import LINK_GATEWAY, VXLAN_PORT, RoutingSpec
from girginosvm.hypervisor.net import marks, routing_entries
from girginosvm.hypervisor.net.routing_entries import Entry
from girginosvm.hypervisor.net.routing_links import Links

_VXLAN_ID: Final = 1 << 16  # above those of VPCs
DEVICE: Final = f"{marks.VXLAN_PREFIX}{_VXLAN_ID}"
_NODE_NUMBERS: Final = 1 << 12
_FIRST_TRANSIT_ADDRESS: Final = ipaddress.IPv4Address("240.0.0.0")  # no network may have these (RFC 1112, 4)
_ALL_OF_IPV4: Final = ("0.0.0.0/1", "128.0.0.0/1")  # ip(8) lists a default route without its family


class Tunnel:
    """This node's end. ``peers`` has the addresses of the other nodes, and is empty if no tunnel is needed."""

    def __init__(self, spec: RoutingSpec) -> None:
        self._own = spec.address
        is_needed = bool(spec.forwarding.ports and spec.address)
        self.peers = [node for node in spec.nodes if is_needed and (":" in node) == (":" in spec.address)]
        self._numbers = _node_numbers({spec.address, *self.peers})

    def address_to(self, peer: str) -> str:
        """Return the transit address of the connections that this node passes on to a peer."""
        return self._transit_address(self._own, peer)

    def address_from(self, peer: str) -> str:
        """Return the transit address of the connections that a peer passes on to this node."""
        return self._transit_address(peer, self._own)

    def return_mark(self, peer: str) -> int:
        """Return the packet mark, and the routing table, of the answers that go back through a peer."""
        return marks.RETURN | self._numbers[peer]

    def link_commands(self, links: Links) -> list[str]:
        """Return the commands of ip(8) that create or repair the device."""
        cards = (
            link for link in links.values() if any(own.get("local") == self._own for own in link.get("addr_info", ()))
        )
        mtu = min((card["mtu"] for card in cards), default=1500) - (70 if ":" in self._own else 50)
        link, mac = links.get(DEVICE, {}), self._mac(self._own)
        data = link.get("linkinfo", {}).get("info_data", {})
        settings = f"link set dev {DEVICE} address {mac} mtu {mtu} alias girginosvm up"
        if self._own in (data.get("local"), data.get("local6")):
            return [] if (link["address"], link["mtu"]) == (mac, mtu) and "UP" in link["flags"] else [settings]
        return [
            *([f"link delete dev {DEVICE}"] if link else []),
            f"link add name {DEVICE} type vxlan id {_VXLAN_ID} local {self._own} dstport {VXLAN_PORT} nolearning",
            settings,
        ]

    def entries(self) -> Iterator[Entry]:
        """Yield the way to each peer, for connections and for answers."""
        if self.peers:  # on a device without an address, even the loose reverse path filter drops all packets
            yield routing_entries.address(f"{LINK_GATEWAY}/32", DEVICE)
        for peer in self.peers:
            hop, mac, table = self.address_to(peer), self._mac(peer), str(self.return_mark(peer))
            yield routing_entries.tunnel(mac, DEVICE, peer)
            yield routing_entries.neighbour(hop, DEVICE, mac)
            yield routing_entries.route(f"{hop}/32", device=DEVICE)
            yield routing_entries.rule(table)
            yield from (routing_entries.route(half, via=hop, device=DEVICE, table=table) for half in _ALL_OF_IPV4)

    def _transit_address(self, first: str, second: str) -> str:
        return str(_FIRST_TRANSIT_ADDRESS + self._numbers[first] * _NODE_NUMBERS + self._numbers[second])

    def _mac(self, node: str) -> str:
        return f"02:67:76:01:{self._numbers[node].to_bytes(2).hex(':')}"


def _node_numbers(addresses: set[str]) -> dict[str, int]:
    """Return the same numbers on every node. They come from a hash, so that they rarely change when others join."""
    nodes: dict[int, str] = {}
    for address in sorted(addresses):
        first = zlib.crc32(address.encode())
        candidates = ((first + step) % _NODE_NUMBERS for step in range(_NODE_NUMBERS))
        nodes[next(number for number in candidates if number not in nodes)] = address
    return {address: number for number, address in nodes.items()}
