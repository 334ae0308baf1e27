"""Lists the pinned gateways, with the devices that have claimed their addresses."""

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, action
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.network.arpguard.records import PINS_SQL, StoredPin
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record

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


class _Violation(Record, frozen=True, kw_only=True):
    node: str
    port: str
    mac: str


def describe_port(db: Database, port: str) -> str:
    """Return the name of a port of a bridge, with the name of its VM if it has one."""
    vm = db.value("SELECT name FROM vm_nic JOIN vm ON vm.id = vm WHERE tap = ? AND network <> '' ORDER BY mac", (port,))
    return f"{port} ({vm})" if vm else port


def _to_response(reader: Reader, pin: StoredPin) -> Pin:
    sql = "SELECT * FROM pin_violation WHERE pin = ? ORDER BY pin, node, port, mac LIMIT 20"
    blocked = [
        BlockedSender(violation.mac, node_name(reader, violation.node), describe_port(reader, violation.port))
        for violation in reader.load(_Violation, sql, (pin.id,))
    ]
    return Pin(pin.id, pin.network_name, pin.bridge, pin.address, pin.macs.split(), blocked)


@action(
    "GET /v1/arpguard", cli="arpguard status", permission="arpguard.read", summary="List pinned gateways", response=Pins
)
class ListPins(ListQuery, frozen=True, kw_only=True):
    """The list also shows the devices that have claimed a pinned address in the last hour. Earlier violations are in
    the event log.
    """

    def fetch(self, reader: Reader) -> Pins:
        pins, cursor = load_page(StoredPin, reader, PINS_SQL, _COLUMNS, self)
        return Pins([_to_response(reader, pin) for pin in pins], cursor, reader.applied_index)
