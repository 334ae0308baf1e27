"""Commands that create, change and delete the names under which VMs ask for devices."""

import re
from collections.abc import Iterable
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.records import get_network
from girginosvm.features.vm.passthrough.queries import DeviceMapping, describe_mapping
from girginosvm.features.vm.passthrough.records import IS_MAPPED, MappingRef, find_mapping, get_mapping
from girginosvm.state.tx import Tx

MAX_MAPPINGS: Final = 1000
_HARDWARE_ID: Final = re.compile(r"\[?(?:0x)?([0-9a-f]{4}):(?:0x)?([0-9a-f]{4})\]?")
_Places = Annotated[
    tuple[Annotated[str, msgspec.Meta(max_length=300)], ...],
    field(
        'Only these devices, each as NODE or NODE/ADDRESS; a card stands for its virtual functions. "": all.',
        max_length=256,
        separated=True,
    ),
]
_LEFT_OUT_VMS: Final = f"""SELECT DISTINCT vm.name FROM device_mapping m JOIN vm_device d ON d.mapping = m.name
  JOIN device_booking b USING (vm, n) JOIN host_device h ON h.node = b.node AND h.address = b.address
  JOIN node ON node.id = b.node JOIN vm ON vm.id = d.vm WHERE m.name = ? AND NOT ({IS_MAPPED}) ORDER BY 1 LIMIT 5"""
_VMS: Final = "SELECT DISTINCT name FROM vm_device d JOIN vm ON vm.id = d.vm WHERE mapping = ? ORDER BY 1 LIMIT 5"
_PLANS: Final = "SELECT plan FROM plan_content WHERE ? IN (SELECT value FROM json_each(devices)) ORDER BY 1 LIMIT 5"


def insert_mapping(tx: Tx, name: str, hardware_id: str, network: str, places: Iterable[str]) -> None:
    """Insert a mapping, and write its event."""
    tx.insert("device_mapping", name=name, created_index=tx.index, hardware_id=hardware_id, network=network, places="")
    store_places(tx, name, places)
    text = event_text("device-mapping.created", name=name, id=hardware_id)
    tx.event("device-mapping.created", "device-mapping", name, text)


def store_places(tx: Tx, name: str, places: Iterable[str]) -> None:
    """Replace the places of a mapping. Its VMs that lack a device may then get one."""
    text = msgspec.json.encode(sorted(set(places))).decode()
    tx.execute("UPDATE device_mapping SET places = ? WHERE name = ?", (text, name))
    tx.execute("INSERT OR IGNORE INTO device_check SELECT vm FROM vm_device WHERE mapping = ?", (name,))


def _invalid(pointer: str, detail: Message) -> Invalid:
    return Invalid("body-invalid", detail, hint="girginosvm device list", errors=(field_error(pointer, detail),))


def _find_place(tx: Tx, text: str, hardware_id: str) -> str:
    """Return a place as it is stored. A PCI address may lack its domain, as lspci shows it."""
    node, _, address = (part.strip() for part in text.lower().partition("/"))
    address = f"0000:{address}" if address.count(":") == 1 else address
    name = tx.value(
        "SELECT min(node.name) FROM host_device h JOIN node ON node.id = h.node "
        "WHERE hardware_id = ? AND lower(node.name) = ? AND ? IN ('', h.address, h.card)",
        (hardware_id, node, address),
    )
    if name is None:
        detail = phrase("there is no device {id} at {place}; write NODE or NODE/ADDRESS", id=hardware_id, place=text)
        raise _invalid("/only", detail)
    return f"{name}/{address}" if address else str(name)


@action(
    "POST /v1/device-mappings",
    cli="device mapping create",
    permission="passthrough.change",
    summary="Give equal devices of all nodes one name",
    audit="create device mapping {name}",
    response=DeviceMapping,
    status=201,
    levels=(4,),
    positionals=("name",),
    examples=(
        "girginosvm device mapping create gpu --id 10de:2235",
        "girginosvm device mapping create fast --id 8086:10ca --network vlan20 --only h1/0000:01:00.0",
    ),
)
class CreateDeviceMapping(Command, frozen=True, kw_only=True):
    """VMs and plans ask for a device by this name, and get any free one on their node. Devices that a host uses are
    left out. Several mappings may have the same devices, such as virtual functions for different networks."""

    name: Annotated[Name, field("Name of the mapping.")]
    hardware_id: Annotated[str, field("Vendor and product, such as 10de:2235.", flag="id", max_length=32)]
    network: Annotated[
        str, field("For virtual functions: the network whose VLAN they get.", resource="network", max_length=63)
    ] = ""
    only: _Places = ()

    def apply(self, tx: Tx) -> DeviceMapping:
        if find_mapping(tx, self.name):
            raise Conflict("device-mapping-exists", phrase("there is already a device mapping {name}", name=self.name))
        if tx.one("SELECT 1 FROM device_mapping LIMIT 1 OFFSET ?", (MAX_MAPPINGS - 1,)):
            raise Invalid("body-invalid", phrase("there are {count} mappings, which is the limit", count=MAX_MAPPINGS))
        if (match := _HARDWARE_ID.fullmatch(self.hardware_id.strip().lower())) is None:
            raise _invalid("/hardware_id", phrase("{id} is not an ID such as 10de:2235", id=repr(self.hardware_id)))
        hardware_id = ":".join(match.groups())
        self._check_kind(tx, hardware_id)
        places = [_find_place(tx, text, hardware_id) for text in self.only]
        insert_mapping(tx, self.name, hardware_id, self.network, places)
        mapping = describe_mapping(tx, get_mapping(tx, self.name))
        if not mapping.devices:
            raise _all_unusable(tx, self.name)
        return mapping

    def _check_kind(self, tx: Tx, hardware_id: str) -> None:
        kinds = tx.column("SELECT DISTINCT kind FROM host_device WHERE hardware_id = ? ORDER BY 1", (hardware_id,))
        if not kinds:
            raise _invalid("/hardware_id", phrase("no node has reported a device {id}", id=hardware_id))
        if kinds == ["vf"] and not self.network:
            raise _invalid("/network", phrase("virtual functions need a network, whose VLAN they get"))
        if self.network and "vf" not in kinds:
            raise _invalid("/network", phrase("only virtual functions of network cards get a network"))
        if self.network and get_network(tx, self.network).kind != "bridge":
            detail = phrase("a virtual function sends directly to the switch, so it needs a bridged network or a VLAN")
            raise _invalid("/network", detail)


def _all_unusable(tx: Tx, name: str) -> Conflict:
    first = tx.one(
        "SELECT node.name, h.address, h.report -> 'reason' AS reason FROM host_device h JOIN node ON node.id = h.node "
        f"JOIN device_mapping m ON {IS_MAPPED} WHERE m.name = ? ORDER BY 1, 2",
        (name,),
    )
    if first is None:
        return Conflict("host-device-unusable", phrase("only virtual functions of network cards get a network"))
    detail = phrase(
        "no VM can have the device {address} of node {node}: {reason}",
        address=first["address"],
        node=first["name"],
        reason=msgspec.json.decode(first["reason"], type=Message),
    )
    return Conflict("host-device-unusable", detail, hint="girginosvm device list")


@action(
    "POST /v1/device-mappings/{mapping}/settings",
    cli="device mapping set",
    permission="passthrough.change",
    summary="Choose which devices belong to a mapping",
    audit="change device mapping {mapping}",
    response=DeviceMapping,
    levels=(4,),
    examples=("girginosvm device mapping set gpu --only h1,h2/0000:41:00.0",),
)
class ChangeDeviceMapping(Command, frozen=True, kw_only=True):
    """A device that is booked for a VM cannot be left out. For another ID or network, create another mapping."""

    mapping: MappingRef
    only: _Places

    def apply(self, tx: Tx) -> DeviceMapping:
        before = get_mapping(tx, self.mapping)
        places = [text if text in before.only else _find_place(tx, text, before.hardware_id) for text in self.only]
        store_places(tx, self.mapping, places)
        if names := tx.column(_LEFT_OUT_VMS, (self.mapping,)):
            detail = phrase("that leaves out devices that are booked for these VMs: {names}", names=", ".join(names))
            raise Conflict("device-mapping-in-use", detail, hint=f"girginosvm vm device list {names[0]}")
        text = event_text("device-mapping.changed", name=self.mapping)
        tx.event("device-mapping.changed", "device-mapping", self.mapping, text, only=", ".join(places))
        return describe_mapping(tx, get_mapping(tx, self.mapping))


@action(
    "DELETE /v1/device-mappings/{mapping}",
    cli="device mapping rm",
    permission="passthrough.change",
    summary="Delete a device mapping",
    audit="delete device mapping {mapping}",
    response=dict[str, str],
    levels=(4,),
)
class RemoveDeviceMapping(Command, frozen=True, kw_only=True):
    """No VM and no plan may use it."""

    mapping: MappingRef

    def apply(self, tx: Tx) -> dict[str, str]:
        name = get_mapping(tx, self.mapping).name
        if vms := tx.column(_VMS, (name,)):
            detail = phrase("these VMs have a device {mapping}: {names}", mapping=name, names=", ".join(vms))
            raise Conflict("device-mapping-in-use", detail, hint=f"girginosvm vm device rm {vms[0]} {name}")
        if plans := tx.column(_PLANS, (name,)):
            detail = phrase("these plans include a device {mapping}: {names}", mapping=name, names=", ".join(plans))
            raise Conflict("device-mapping-in-use", detail, hint=f'girginosvm plan contents set {plans[0]} --device ""')
        tx.execute("DELETE FROM device_mapping WHERE name = ?", (name,))
        tx.event("device-mapping.removed", "device-mapping", name, event_text("device-mapping.removed", name=name))
        return {"mapping": name}
