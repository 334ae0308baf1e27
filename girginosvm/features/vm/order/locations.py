"""Keeps a VM on the nodes of its location, which is a tag of nodes."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing.tags import normal_tag
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.placement_types import PlacementRequest
from girginosvm.features.cluster.node.tags import NodeTag, nodes_with, tags_of
from girginosvm.features.vm.order.service import contents_of
from girginosvm.features.vm.vm.options import get_options
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


class SavedLocation(msgspec.Struct, frozen=True):
    """The location of a VM, as a backup has it."""

    location: NodeTag


def location_of(db: Database, vm: str) -> str:
    """Return the location that a VM was given, or an empty text."""
    return db.value("SELECT location FROM vm_location WHERE vm = ?", (vm,)) or ""


def allowed_locations(db: Database, plan: str, location: str) -> tuple[str, ...]:
    """Return where a VM may run: in its own location, or else in any of its plan. Empty means on all nodes."""
    return (normal_tag(location),) if location else contents_of(db, plan).locations


def present_location(db: Database, vm: str, node: str) -> str:
    """Return the allowed location that the VM's node is in. It is empty if the VM has none, or runs elsewhere."""
    return _first_of_node(db, allowed_locations(db, get_options(db, vm).plan, location_of(db, vm)), node)


def within(db: Database, request: PlacementRequest, locations: Sequence[str]) -> PlacementRequest:
    """Return the request for only the nodes in these locations. One that names its node stays as it is."""
    if request.node or not locations:
        return request
    return msgspec.structs.replace(request, locations=tuple(locations), located=nodes_with(db, locations))


def within_location_of(db: Database, request: PlacementRequest, vm: str) -> PlacementRequest:
    """Return the request for an existing VM. A location that no node has, as after a join, does not hold it back."""
    located = within(db, request, allowed_locations(db, get_options(db, vm).plan, location_of(db, vm)))
    return located if located.located else request


def require_choosable(db: Database, plan: str, location: str, *, node: str = "") -> None:
    """Raise Invalid unless a VM of this plan, on this node if one is named, can be given a location."""
    if not (location := normal_tag(location)):
        return
    if (offered := contents_of(db, plan).locations) and location not in offered:
        names = ", ".join(offered)
        raise _invalid(phrase("plan {plan} has only these locations: {names}", plan=plan, names=names))
    if not offered and not nodes_with(db, (location,)):
        raise _invalid(phrase("no node has the tag {tag}", tag=location))
    if node and location not in tags_of(db, node):
        raise _invalid(phrase("the chosen node is not in location {location}", location=location))


def settle(tx: Tx, vm: str, node: str, locations: Sequence[str]) -> None:
    """Give a new VM the first of its allowed locations that its node is in, or else the only one."""
    if location := _first_of_node(tx, locations, node) or (locations[0] if len(locations) == 1 else ""):
        store_location(tx, vm, location)


def store_location(tx: Tx, vm: str, location: str) -> None:
    """Replace the location of a VM; an empty one removes it. The VM is not moved."""
    tx.execute("DELETE FROM vm_location WHERE vm = ?", (vm,))
    if location:
        tx.insert("vm_location", vm=vm, location=normal_tag(location))


def _first_of_node(db: Database, locations: Sequence[str], node: str) -> str:
    tags = tags_of(db, node) if locations else ()
    return next((location for location in locations if location in tags), "")


def _invalid(detail: Message) -> Invalid:
    return Invalid("body-invalid", detail, errors=(field_error("/location", detail),))
