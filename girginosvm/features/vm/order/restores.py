"""Finds the location for a VM that is restored from a backup as a new one."""

from __future__ import annotations

import contextlib

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.tags import nodes_with
from girginosvm.features.vm.order import locations
from girginosvm.state.records import Database
from girginosvm.state.saved_settings import Settings

_OF_LOST_VM = "SELECT settings ->> '$.vm_location[0].location' FROM lost_settings WHERE vm = ?"


def locations_for(db: Database, vm: str, plan: str, saved: Settings | None) -> tuple[tuple[str, ...], list[Message]]:
    """Return the allowed locations and remarks. ``vm`` is the ID of the original, and ``saved`` is from the backup.

    The last location of the original comes first. One that no node has must not prevent a restore, as at a second site.
    """
    location = locations.location_of(db, vm) or db.value(_OF_LOST_VM, (vm,)) or _saved_location(saved or {})
    allowed = locations.allowed_locations(db, plan, location)
    if allowed and not nodes_with(db, allowed):
        return (), [phrase("no node is in its location {location}; it may run on any", location=", ".join(allowed))]
    return allowed, []


def _saved_location(saved: Settings) -> str:
    for row in saved.get("vm_location", ()):
        with contextlib.suppress(msgspec.ValidationError):
            return msgspec.convert(row, locations.SavedLocation).location
    return ""
