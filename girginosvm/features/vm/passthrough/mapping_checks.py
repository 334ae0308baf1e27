"""Checks what users enter for a mapping against the reported devices, and against those who use it."""

from __future__ import annotations

import re
from typing import Final

import msgspec

from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.records import get_network
from girginosvm.features.vm.passthrough.records import IS_MAPPED
from girginosvm.state.records import Database

_HARDWARE_ID: Final = re.compile(r"\[?(?:0x)?([0-9a-f]{4}):(?:0x)?([0-9a-f]{4})\]?")
_LEFT_OUT_VMS: Final = f"""SELECT DISTINCT vm.name FROM device_mapping m JOIN vm_device d ON d.mapping = m.name
  JOIN device_booking b USING (vm, n) JOIN host_device h ON h.node = b.node AND h.address = b.address
  JOIN node ON node.id = b.node JOIN vm ON vm.id = d.vm WHERE m.name = ? AND NOT ({IS_MAPPED}) ORDER BY 1 LIMIT 5"""
_VMS: Final = "SELECT DISTINCT name FROM vm_device d JOIN vm ON vm.id = d.vm WHERE mapping = ? ORDER BY 1 LIMIT 5"
_PLANS: Final = "SELECT plan FROM plan_content WHERE ? IN (SELECT value FROM json_each(devices)) ORDER BY 1 LIMIT 5"


def _invalid(pointer: str, detail: Message) -> Invalid:
    return Invalid(
        "body-invalid", detail, hint="girginosvm node list --devices", errors=(field_error(pointer, detail),)
    )


def find_place(db: Database, text: str, hardware_id: str) -> str:
    """Return a place as it is stored. A PCI address may lack its domain, as lspci shows it."""
    node, _, address = (part.strip() for part in text.lower().partition("/"))
    address = f"0000:{address}" if address.count(":") == 1 else address
    name = db.value(
        "SELECT min(node.name) FROM host_device h JOIN node ON node.id = h.node "
        "WHERE hardware_id = ? AND lower(node.name) = ? AND ? IN ('', h.address, h.card)",
        (hardware_id, node, address),
    )
    if name is None:
        detail = phrase("there is no device {id} at {place}; write NODE or NODE/ADDRESS", id=hardware_id, place=text)
        raise _invalid("/only", detail)
    return f"{name}/{address}" if address else str(name)


def parse_hardware_id(text: str) -> str:
    """Return the ID of a device in the form 10de:2235. It may have capitals, 0x, or the brackets of lspci."""
    if (match := _HARDWARE_ID.fullmatch(text.strip().lower())) is None:
        raise _invalid("/hardware_id", phrase("{id} is not an ID such as 10de:2235", id=repr(text)))
    return ":".join(match.groups())


def check_kind(db: Database, hardware_id: str, network: str) -> None:
    """Raise Invalid unless a node has such a device, and exactly virtual functions get a bridged network."""
    kinds = db.column("SELECT DISTINCT kind FROM host_device WHERE hardware_id = ? ORDER BY 1", (hardware_id,))
    if not kinds:
        raise _invalid("/hardware_id", phrase("no node has reported a device {id}", id=hardware_id))
    if kinds == ["vf"] and not network:
        raise _invalid("/network", phrase("virtual functions need a network, whose VLAN they get"))
    if network and "vf" not in kinds:
        raise _invalid("/network", phrase("only virtual functions of network cards get a network"))
    if network and get_network(db, network).kind != "bridge":
        detail = phrase("a virtual function sends directly to the switch, so it needs a bridged network or a VLAN")
        raise _invalid("/network", detail)


def all_unusable(db: Database, name: str) -> Conflict:
    """Return the error for a mapping without a usable device, with the reason against its first one."""
    first = db.one(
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
    return Conflict("host-device-unusable", detail, hint="girginosvm node list --devices")


def require_bookings_inside(db: Database, name: str) -> None:
    """Raise Conflict if a device that is booked under a mapping does not belong to it."""
    if names := db.column(_LEFT_OUT_VMS, (name,)):
        detail = phrase(
            "this change would exclude devices that are booked for these VMs: {names}", names=", ".join(names)
        )
        raise Conflict("device-mapping-in-use", detail, hint=f"girginosvm vm show --devices {names[0]}")


def require_unused(db: Database, name: str) -> None:
    """Raise Conflict if a VM or a plan needs a mapping."""
    if vms := db.column(_VMS, (name,)):
        detail = phrase("these VMs have a device {mapping}: {names}", mapping=name, names=", ".join(vms))
        raise Conflict("device-mapping-in-use", detail, hint=f"girginosvm vm device delete {vms[0]} {name}")
    if plans := db.column(_PLANS, (name,)):
        detail = phrase("these plans include a device {mapping}: {names}", mapping=name, names=", ".join(plans))
        raise Conflict("device-mapping-in-use", detail, hint=f'girginosvm plan set {plans[0]} --device ""')
