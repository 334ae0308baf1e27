"""Mappings and the devices of VMs as records, and the functions that load them."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.errors import NotFound
from girginosvm.core.fields import field
from girginosvm.core.passthrough import HostDevice
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database, Record

MAX_DEVICES_OF_VM: Final = 16
MAX_DEVICES_OF_NODE: Final = 1000
MappingRef = Annotated[str, field("Name of the mapping.", resource="device-mapping", min_length=1, max_length=63)]
# The SQL condition under which the device ``h`` of ``node`` belongs to the mapping ``m``.
IS_MAPPED: Final = """h.hardware_id = m.hardware_id AND (h.kind = 'vf') = (m.network <> '') AND (m.places = '[]'
  OR EXISTS (SELECT 1 FROM json_each(m.places)
    WHERE value IN (node.name, node.name || '/' || h.address, node.name || '/' || h.card)))"""


class StoredMapping(Record, frozen=True, kw_only=True):
    """A name for equal devices. ``places`` has names of nodes, since a host that joins again gets another ID."""

    name: str
    hardware_id: str
    network: str
    places: str  # a list in JSON

    @property
    def only(self) -> tuple[str, ...]:
        """The places, each as NODE or NODE/ADDRESS. Without any, all such devices belong to the mapping."""
        return msgspec.json.decode(self.places, type=tuple[str, ...])


class WantedDevice(Record, frozen=True, kw_only=True):
    """A device of a VM. ``address`` is that of the device which is booked on one node, or empty."""

    n: int
    mapping: str
    hardware_id: str
    mac: str
    vlan: int
    network_name: str
    from_plan: bool
    address: str


def find_mapping(db: Database, name: str) -> StoredMapping | None:
    """Return the mapping with this name, or None."""
    return db.load_one(StoredMapping, "SELECT * FROM device_mapping WHERE name = ?", (name,))


def get_mapping(db: Database, name: str) -> StoredMapping:
    """Return the mapping with this name. Raises NotFound ``device-mapping-missing``."""
    if (mapping := find_mapping(db, name)) is None:
        detail = phrase("there is no device mapping {name}", name=name)
        raise NotFound("device-mapping-missing", detail, hint="girginosvm node device mapping list")
    return mapping


def devices_of(db: Database, vm: str, node: str = "") -> list[WantedDevice]:
    """Return the devices of a VM in the order of their numbers, with their addresses on ``node``."""
    if not mappings_of(db, vm):  # at feature level 1, networks have no VLAN to select
        return []
    return db.load(
        WantedDevice,
        "SELECT d.*, ifnull(vlan, 0) AS vlan, ifnull(network.name, '') AS network_name, "
        "ifnull(b.address, '') AS address FROM vm_device d LEFT JOIN network ON network.id = d.network "
        "LEFT JOIN device_booking b ON b.vm = d.vm AND b.n = d.n AND b.node = ? WHERE d.vm = ? ORDER BY d.n",
        (node, vm),
    )


def mappings_of(db: Database, vm: str) -> list[str]:
    """Return the name of the mapping of each device of a VM."""
    return db.column("SELECT mapping FROM vm_device WHERE vm = ? ORDER BY n", (vm,))


def decode_device(report: str) -> HostDevice:
    """Return the device in the column ``host_device.report``."""
    return msgspec.json.decode(report, type=HostDevice)


def reported_devices(db: Database, node: str) -> tuple[HostDevice, ...]:
    """Return the devices of a node as it has reported them last."""
    return tuple(
        map(decode_device, db.column("SELECT report FROM host_device WHERE node = ? ORDER BY address", (node,)))
    )
