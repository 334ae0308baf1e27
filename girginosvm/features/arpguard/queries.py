"""The pins, and who has violated them."""

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, action
from girginosvm.core.host.network_types import PinViolation
from girginosvm.features.node.service import node_name
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx

PINS_SQL: Final = "SELECT pin.*, name, bridge FROM pin JOIN network ON network.id = pin.network"
_COLUMNS: Final = {"id": "id", "network": "name", "bridge": "bridge", "ip": "address"}


class BlockedSender(msgspec.Struct, frozen=True):
    """A device that has claimed a pinned address. ``port`` of the bridge has the name of its VM, if it is one."""

    mac: str
    node: str
    port: str


class Pin(msgspec.Struct, frozen=True):
    """A pinned gateway. ``blocked``: at most 20 senders of the last hour."""

    id: str
    network: str
    bridge: str
    ip: str
    macs: list[str]
    blocked: list[BlockedSender]


class Pins(msgspec.Struct, frozen=True):
    """A page of pins."""

    items: list[Pin]
    next: str
    applied_index: int


def reported_violations(db: Reader | Tx, node: str) -> set[PinViolation]:
    """What a node has reported last."""
    rows = db.all("SELECT pin, port, mac FROM pin_violation WHERE node = ? ORDER BY pin, node, port, mac", (node,))
    return {PinViolation(**row) for row in rows}


def describe_port(db: Reader | Tx, port: str) -> str:
    """A port with the name of its VM."""
    row = db.one("SELECT name FROM vm_nic JOIN vm ON vm.id = vm WHERE tap = ? AND network <> '' ORDER BY mac", (port,))
    return f"{port} ({row['name']})" if row else port


def _to_response(reader: Reader, row: Row) -> Pin:
    senders = reader.all(
        "SELECT * FROM pin_violation WHERE pin = ? ORDER BY pin, node, port, mac LIMIT 20", (row["id"],)
    )
    blocked = [
        BlockedSender(item["mac"], node_name(reader, item["node"]), describe_port(reader, item["port"]))
        for item in senders
    ]
    return Pin(row["id"], row["name"], row["bridge"], row["address"], row["macs"].split(), blocked)


@action(
    "GET /v1/arpguard", cli="arpguard status", permission="arpguard.read", summary="List pinned gateways", response=Pins
)
class ListPins(ListQuery, frozen=True, kw_only=True):
    """With the devices that have claimed their addresses in the last hour. The event log has earlier ones."""

    def fetch(self, reader: Reader) -> Pins:
        rows, cursor = fetch_page(reader, PINS_SQL, _COLUMNS, self) if reader.level > 1 else ([], "")
        return Pins([_to_response(reader, row) for row in rows], cursor, reader.applied_index)
