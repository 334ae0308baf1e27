"""Chooses the devices that a VM gets on a node. Placement and the bookings both ask here, so they agree."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from types import MappingProxyType
from typing import Final

from msgspec.structs import replace

from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.placement_types import PlacementRequest
from girginosvm.features.vm.passthrough.records import IS_MAPPED, devices_of, mappings_of
from girginosvm.state.records import Database

# The node that a preview has given to each earlier VM; empty for one that goes wherever the present VM goes.
Planned = Mapping[str, str]
_NOTHING: Final[Planned] = MappingProxyType({})
_FREE: Final = f"""SELECT h.address FROM device_mapping m JOIN node ON node.id = ?1
  JOIN host_device h ON h.node = ?1 AND h.is_usable AND {IS_MAPPED} WHERE m.name = ?2
  AND NOT EXISTS (SELECT 1 FROM device_booking b WHERE b.node = ?1 AND b.address = h.address) ORDER BY h.address"""


def choose(db: Database, node: str, mappings: Sequence[str], taken: Collection[str] = ()) -> list[str]:
    """Return the address of a free device for each of these mappings, or an empty text where none is left.

    Mappings may overlap, so the one with the fewest free devices chooses first.
    """
    free = {name: db.column(_FREE, (node, name)) for name in dict.fromkeys(mappings)}
    chosen = [""] * len(mappings)
    for position, name in sorted(enumerate(mappings), key=lambda pair: len(free[pair[1]])):
        chosen[position] = next((each for each in free[name] if each not in chosen and each not in taken), "")
    return chosen


def is_unusable(db: Database, node: str, address: str) -> bool:
    """Return whether a node has reported a reason against one of its devices."""
    return bool(db.one("SELECT 1 FROM host_device WHERE node = ? AND address = ? AND NOT is_usable", (node, address)))


def still_needed(db: Database, vm: str, node: str) -> list[str]:
    """Return the mappings of those devices of a VM for which no usable one is booked on a node."""
    wanted = devices_of(db, vm, node)
    return [each.mapping for each in wanted if not each.address or is_unusable(db, node, each.address)]


def _shortage(db: Database, node: str, mappings: Sequence[str], taken: Collection[str] = ()) -> PlacementMessage | None:
    chosen = choose(db, node, mappings, taken)
    return PlacementMessage("host-device", {"mapping": mappings[chosen.index("")]}) if "" in chosen else None


def missing_device(db: Database, vm: str, node: str) -> PlacementMessage | None:
    """Return why a node cannot give a VM its devices, or None."""
    return _shortage(db, node, still_needed(db, vm, node))


def nodes_without(db: Database, mappings: Sequence[str]) -> dict[str, PlacementMessage]:
    """Return the nodes that cannot give these devices to a new VM, each with the reason."""
    nodes = db.column("SELECT id FROM node ORDER BY id") if mappings else []
    return {node: reason for node in nodes if (reason := _shortage(db, node, mappings))}


def with_new_devices(db: Database, request: PlacementRequest, mappings: Sequence[str]) -> PlacementRequest:
    """Return the request with all nodes excluded that cannot give these devices to a new VM."""
    return _excluding(request, nodes_without(db, mappings))


def with_devices(db: Database, request: PlacementRequest, vm: str, planned: Planned = _NOTHING) -> PlacementRequest:
    """Return the request with all nodes excluded that cannot give an existing VM its devices."""
    reasons = {}
    for node in db.column("SELECT id FROM node ORDER BY id") if mappings_of(db, vm) else ():
        taken: list[str] = []
        for other in (other for other, target in planned.items() if target in ("", node) and other != vm):
            taken += choose(db, node, still_needed(db, other, node), taken)
        if reason := _shortage(db, node, still_needed(db, vm, node), taken):
            reasons[node] = reason
    return _excluding(request, reasons)


def _excluding(request: PlacementRequest, reasons: Mapping[str, PlacementMessage]) -> PlacementRequest:
    excluded = {node: ("host-device-short", reason) for node, reason in reasons.items()}
    return replace(request, excluded={**excluded, **request.excluded})
