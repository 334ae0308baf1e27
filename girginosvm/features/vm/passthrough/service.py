"""Gives devices to VMs and takes them away, and refuses what a guest with a device of its host cannot do."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from girginosvm.core.errors import Conflict, Invalid, ResourceExhausted
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.network.network.leases import macs
from girginosvm.features.vm.order.service import contents_of
from girginosvm.features.vm.passthrough import bookings
from girginosvm.features.vm.passthrough.allocation import missing_device
from girginosvm.features.vm.passthrough.records import MAX_DEVICES_OF_VM, devices_of, get_mapping, mappings_of
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


def insert_device(tx: Tx, vm: str, name: str, *, from_plan: bool = False, number: int = 0) -> int:
    """Let a VM ask for a further device, and return its number: ``number`` if that is free, or else the lowest one."""
    row, mapping, taken = get_vm(tx, vm), get_mapping(tx, name), {device.n for device in devices_of(tx, vm)}
    if len(taken) >= MAX_DEVICES_OF_VM:
        detail = phrase("VM {name} has {count} host devices, which is the limit", name=row.name, count=len(taken))
        raise Conflict("too-many-devices", detail)
    number = next(each for each in (number, *range(MAX_DEVICES_OF_VM)) if each not in taken)
    tx.insert(
        "vm_device",
        vm=vm,
        n=number,
        mapping=name,
        hardware_id=mapping.hardware_id,
        network=mapping.network,
        mac=mapping.network and macs.generate(tx, f"{vm}/device", number),
        from_plan=int(from_plan),
    )
    require_networks_in(tx, vm, row.project)
    if tx.actor.is_confined and any(each.n == number and each.mac and not each.vlan for each in devices_of(tx, vm)):
        detail = phrase("only an operator of the cluster gives the virtual function {name}: it has no VLAN", name=name)
        raise Invalid("network-invalid", detail)
    return number


def delete_device(tx: Tx, vm: str, number: int) -> None:
    """Take a device from a VM, and release it on all nodes."""
    tx.execute("DELETE FROM device_booking WHERE vm = ? AND n = ?", (vm, number))
    tx.execute("DELETE FROM vm_device WHERE vm = ? AND n = ?", (vm, number))


def require_networks_in(db: Database, vm: str, project: str) -> None:
    """Raise Invalid ``network-invalid`` if a virtual function of a VM is in a network that the project may not use."""
    sql = "SELECT name, project FROM vm_device d JOIN network ON network.id = d.network WHERE d.vm = ?"
    if network := db.one(f"{sql} AND project NOT IN ('', ?) ORDER BY d.n", (vm, project)):
        detail = phrase(
            "network {network} belongs to project {project}, and the VM to {other_project}",
            network=network["name"],
            project=network["project"],
            other_project=project,
        )
        raise Invalid("network-invalid", detail)
    bookings.require_vlans(db, vm, project)


def require_booked(tx: Tx, vm: str) -> None:
    """Book all devices of a VM on its node and its standby node. Raises ResourceExhausted ``host-device-short``."""
    for node in bookings.nodes_of(tx, vm):
        if reason := missing_device(tx, vm, node):
            detail = phrase("node {node} {reason}", node=nodes.node_name(tx, node), reason=reason.message)
            raise ResourceExhausted("host-device-short", detail, hint="girginosvm node list --devices")
        bookings.book(tx, vm, node)


def require_off(tx: Tx, vm: Vm) -> None:
    """Raise Conflict ``vm-running`` unless a VM is off. A guest can refuse to give a device back."""
    if tasks.has_guest(tx, vm.id) or tasks.kept_power(tx, vm) == "on":
        detail = phrase("cannot change the host devices of VM {name}: it is not off", name=vm.name)
        raise Conflict("vm-running", detail, hint=phrase("shut it down first: girginosvm vm stop {name}", name=vm.name))


def devices_of_plan(db: Database, plan: str) -> Sequence[str]:
    """Return the name of the mapping of each device that a plan includes."""
    return contents_of(db, plan).devices


def give_devices_of_plan(tx: Tx, vm: str, plan: str) -> None:
    """Let a new VM ask for the devices of its plan. Placement has checked that they are free."""
    for name in devices_of_plan(tx, plan):
        insert_device(tx, vm, name, from_plan=True)


def change_plan(tx: Tx, vm: Vm, plan: str) -> bool:
    """Replace the devices that a VM has from its plan by those of this one. Returns whether they differ."""
    missing, surplus = Counter(devices_of_plan(tx, plan)), []
    for device in devices_of(tx, vm.id):
        if device.from_plan and missing[device.mapping]:
            missing[device.mapping] -= 1
        elif device.from_plan:
            surplus.append(device.n)
    if not (surplus or missing.total()):
        return False
    require_off(tx, vm)
    for number in surplus:
        delete_device(tx, vm.id, number)
    for name in missing.elements():
        insert_device(tx, vm.id, name, from_plan=True)
    require_booked(tx, vm.id)
    return True


def refuse_live_migration(db: Database, vm: Vm) -> None:
    """Raise Conflict ``host-device-attached`` if a VM has a device, whose state QEMU cannot take along."""
    if names := mappings_of(db, vm.id):
        detail = phrase(
            "VM {name} moves only while it is off: it has the host device {mapping}", name=vm.name, mapping=names[0]
        )
        hint = phrase("shut it down first: girginosvm vm stop {name}", name=vm.name)
        raise Conflict("host-device-attached", detail, hint=hint)


def refuse_saved_memory(db: Database, vm: Vm, hint: Message) -> None:
    """Raise Conflict ``snapshot-unsupported`` if a VM has a device, whose state QEMU cannot save."""
    if names := mappings_of(db, vm.id):
        detail = phrase(
            "cannot save the memory of VM {name}: it has the host device {mapping}", name=vm.name, mapping=names[0]
        )
        raise Conflict("snapshot-unsupported", detail, hint=hint)


def failover_obstacles(db: Database, vm: str) -> tuple[Message, ...]:
    """Return why no node may take a VM over by itself: no lease closes a virtual function."""
    functions = dict.fromkeys(device.mapping for device in devices_of(db, vm) if device.mac)
    return tuple(
        phrase(
            "cannot close the virtual function {mapping} of the old guest; if its host is off, use `vm recover`",
            mapping=name,
        )
        for name in functions
    )
