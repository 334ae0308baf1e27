"""Pinned gateways and their violations as records, and the functions that load them."""

from __future__ import annotations

from typing import Final

from girginosvm.core.host.network_types import PinViolation
from girginosvm.state.records import Database, Record

PINS_SQL: Final = "SELECT pin.*, name, bridge FROM pin JOIN network ON network.id = pin.network"


class StoredPin(Record, frozen=True, kw_only=True, rename={"network_name": "name"}):
    """The MAC addresses that alone may claim the address of a gateway."""

    id: str
    network: str
    network_name: str
    bridge: str
    address: str
    macs: str  # separated by spaces


def all_pins(db: Database) -> list[StoredPin]:
    """Return the pins of all networks."""
    return db.load(StoredPin, f"{PINS_SQL} ORDER BY pin.id")


def find_pin(db: Database, pin: str) -> StoredPin | None:
    """Return the pin with this ID, or None."""
    return db.load_one(StoredPin, f"{PINS_SQL} WHERE pin.id = ?", (pin,))


def reported_violations(db: Database, node: str) -> set[PinViolation]:
    """Return the violations that a node has reported last."""
    rows = db.all("SELECT pin, port, mac FROM pin_violation WHERE node = ? ORDER BY pin, node, port, mac", (node,))
    return {PinViolation(**row) for row in rows}
