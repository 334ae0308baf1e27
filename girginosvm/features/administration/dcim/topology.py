"""Follows power and network cables to find what fails together with some devices.

Only recorded cables count: a device without a power cable never loses power, and one without a network cable is never
cut off.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Literal

from girginosvm.features.administration.dcim.records import StoredCable, StoredDevice
from girginosvm.state.records import Database

Loss = Literal["fails", "no-power", "no-network"]


class Topology:
    """All devices by their IDs, and the cables between them. Servers forward no traffic; all other devices do."""

    def __init__(self, db: Database) -> None:
        self.devices = {device.id: device for device in db.load(StoredDevice, "SELECT * FROM device ORDER BY id")}
        self._supplies: defaultdict[str, set[str]] = defaultdict(set)
        self._consumers: defaultdict[str, set[str]] = defaultdict(set)
        self._switches: defaultdict[str, set[str]] = defaultdict(set)
        self._servers: defaultdict[str, set[str]] = defaultdict(set)
        for cable in db.load(StoredCable, "SELECT * FROM cable ORDER BY id"):
            if cable.kind == "power":
                self._supplies[cable.a_device].add(cable.b_device)
                self._consumers[cable.b_device].add(cable.a_device)
            elif cable.kind == "network":
                for near, far in ((cable.a_device, cable.b_device), (cable.b_device, cable.a_device)):
                    (self._servers if self._is_server(far) else self._switches)[near].add(far)
        self._networks = self._connected_groups({device for device in self.devices if not self._is_server(device)})

    def losses(self, failed: Iterable[str]) -> dict[str, Loss]:
        """Return these devices, and all that lose their last power supply or their network with them."""
        losses: dict[str, Loss] = dict.fromkeys(failed, "fails")
        waiting = list(losses)
        while waiting:
            for consumer in self._consumers[waiting.pop()]:
                if consumer not in losses and self._supplies[consumer] <= losses.keys():
                    losses[consumer] = "no-power"
                    waiting.append(consumer)
        for device in self._cut_off(set(losses)):
            losses.setdefault(device, "no-network")
        return losses

    def dependencies(self, device: str) -> set[str]:
        """Return the switches of a device, and everything that feeds it or them."""
        return _reachable({device, *self._switches[device]}, self._supplies) - {device}

    def _cut_off(self, dead: set[str]) -> set[str]:
        """Return the devices that lose their network. Of one that is split, the part with the most nodes keeps it."""
        lost: set[str] = set()
        for network in self._networks:
            if not network.isdisjoint(dead):
                parts = self._connected_groups(network - dead) or [set()]
                surviving = max(parts, key=lambda part: (self._count_nodes(part, dead), len(part)))
                lost |= network - surviving
        return lost | {server for switch in lost for server in self._servers[switch] if self._switches[server] <= lost}

    def _count_nodes(self, switches: set[str], dead: set[str]) -> int:
        servers = {server for switch in switches for server in self._servers[switch]} - dead
        return sum(bool(self.devices[server].node) for server in servers)

    def _connected_groups(self, switches: set[str]) -> list[set[str]]:
        links = {switch: self._switches[switch] & switches for switch in switches}
        groups: list[set[str]] = []
        seen: set[str] = set()
        for switch in sorted(switches):
            if switch not in seen:
                groups.append(_reachable({switch}, links))
                seen |= groups[-1]
        return groups

    def _is_server(self, device: str) -> bool:
        return self.devices[device].kind == "server"


def _reachable(start: set[str], links: Mapping[str, set[str]]) -> set[str]:
    found, latest = set(start), start
    while latest := {other for device in latest for other in links[device]} - found:
        found |= latest
    return found
