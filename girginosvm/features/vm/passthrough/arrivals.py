"""Gives devices to a VM that comes from a backup, or with its node from another cluster."""

from __future__ import annotations

from itertools import chain, count
from typing import Annotated

import msgspec

from girginosvm.core.errors import Problem
from girginosvm.core.fields import Name
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.passthrough import service
from girginosvm.features.vm.passthrough.allocation import nodes_without
from girginosvm.features.vm.passthrough.mappings import insert_mapping, store_places
from girginosvm.features.vm.passthrough.records import MAX_DEVICES_OF_VM, find_mapping
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.records import Database
from girginosvm.state.saved_settings import Settings
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx


class SavedDevice(msgspec.Struct, frozen=True):
    """A device in a backup. With the same number, a virtual function gets the same MAC address again."""

    n: Annotated[int, msgspec.Meta(ge=0, lt=MAX_DEVICES_OF_VM)]
    mapping: Name


def nodes_to_avoid(db: Database, plan: str, saved: Settings | None) -> frozenset[str]:
    """Return the nodes on which a restored VM would lack a device of its plan, or one that it had besides."""
    own = [str(row.get("mapping")) for row in (saved or {}).get("vm_device", [])[:MAX_DEVICES_OF_VM]]
    return frozenset(nodes_without(db, [*service.devices_of_plan(db, plan), *own]))


def restore_device(tx: Tx, vm: str, saved: SavedDevice, *, from_plan: bool = False) -> Message | None:
    """Give a restored VM a device, or return why not. A missing device must not keep a user from the data."""
    try:
        with tx.savepoint():
            service.insert_device(tx, vm, saved.mapping, from_plan=from_plan, number=saved.n)
            service.require_booked(tx, vm)
    except Problem as problem:
        return phrase("it lacks its host device {mapping}: {reason}", mapping=saved.mapping, reason=problem.cause)
    return None


def restore_devices_of_plan(tx: Tx, vm: str, plan: str) -> list[Message]:
    """Give a restored VM the devices of its plan. Returns a remark for each one that it lacks."""
    wanted = (SavedDevice(0, name) for name in service.devices_of_plan(tx, plan))
    return [remark for device in wanted if (remark := restore_device(tx, vm, device, from_plan=True))]


def _member_name(tx: Tx, node: str) -> str:
    """A node brings its VMs before it has reported itself, so only its row as a member has its name."""
    return str(tx.value("SELECT name FROM member WHERE id = ?", (node,)) or node)


def store_brought_device(tx: Tx, row: Row) -> None:
    """Insert a device of a VM that joins. Its mapping gets another name if that means other devices in this cluster."""
    wanted = str(row.get("mapping", ""))
    kind = (str(row.get("hardware_id", "")), row["network"])
    for name in chain([wanted], (f"{wanted[:58]}-{number}" for number in count(2))):
        mapping = find_mapping(tx, name)
        if mapping is None:  # it begins without devices, and gets those that the VMs of the node have
            insert_mapping(tx, name, *kind, [f"{_member_name(tx, get_vm(tx, row['vm']).node)}/none"])
        if mapping is None or (mapping.hardware_id, mapping.network) == kind:
            tx.insert("vm_device", **row | {"mapping": name})
            return


def store_brought_booking(tx: Tx, row: Row) -> None:
    """Let a VM that joins keep the device that its guest has, and add that to its mapping."""
    tx.execute("DELETE FROM device_booking WHERE node = ? AND address = ?", (row["node"], row.get("address")))
    tx.insert("device_booking", **row)
    name = tx.value("SELECT mapping FROM vm_device WHERE vm = ? AND n = ?", (row["vm"], row["n"]))
    if (mapping := find_mapping(tx, name or "")) and mapping.only:
        node = _member_name(tx, row["node"])
        store_places(tx, mapping.name, {*mapping.only, f"{node}/{row['address']}"} - {f"{node}/none"})
