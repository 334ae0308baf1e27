"""Keeps the bookings and the quotas of devices right after every command, so that no way to move a VM can forget them.

A VM has devices on its node, on the target of its move and on its standby node. A device that is not free stays
unbooked until one is. That refuses no command here: placement has refused the node before, where that is right.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from girginosvm.core.action import Command
from girginosvm.core.errors import Invalid
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import customer_of_project
from girginosvm.features.access.quota.records import Owner, Resource
from girginosvm.features.access.quota.service import change_use, is_held_by_quotas
from girginosvm.features.replication.protection.service import NODES
from girginosvm.features.vm.passthrough.allocation import choose, is_unusable
from girginosvm.features.vm.passthrough.records import devices_of
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_NODES_OF_VM: Final = f"""SELECT node FROM vm WHERE id = ?1 UNION SELECT target FROM vm_migration WHERE vm = ?1
  UNION SELECT node FROM {NODES} WHERE vm = ?1 UNION SELECT target FROM clone_target WHERE vm = ?1"""
_HAS_GUEST: Final = """SELECT 1 FROM vm JOIN vm_found f ON f.vm = vm.id
  WHERE vm.id = ? AND vm.node = ? AND f.state IN ('running', 'paused')"""
_VANISHED: Final = """SELECT b.vm, b.n, b.address, d.mapping, vm.name FROM device_booking b
  JOIN vm_device d USING (vm, n) JOIN vm ON vm.id = b.vm WHERE b.node = ? AND NOT EXISTS (SELECT 1 FROM host_device h
    WHERE h.node = b.node AND h.address = b.address AND h.hardware_id = d.hardware_id) ORDER BY b.vm, b.n"""
_WITH_NEW_CUSTOMER: Final = """SELECT u.id, u.project FROM device_check CROSS JOIN device_use u USING (id)
  JOIN project p ON p.name = u.project WHERE p.customer <> u.customer ORDER BY u.id"""
_COUNT_USE: Final = """INSERT INTO device_use SELECT vm.id, ifnull(p.customer, ''), vm.project, count(*)
  FROM device_check c CROSS JOIN vm ON vm.id = c.id CROSS JOIN vm_device d ON d.vm = vm.id
  LEFT JOIN project p ON p.name = vm.project GROUP BY vm.id"""
# An owner that was deleted has no quota any more.
_COUNTED_USE: Final = """SELECT (SELECT id FROM customer WHERE id = u.customer) AS customer, project, devices
  FROM device_check CROSS JOIN device_use u USING (id) ORDER BY id"""


def nodes_of(db: Database, vm: str) -> list[str]:
    """Return the nodes on which a VM needs its devices."""
    return db.column(f"{_NODES_OF_VM} ORDER BY 1", (vm,))


def update_changed_vms(tx: Tx, command: Command) -> None:
    """Release and book the devices of the VMs that a command has changed. Raises ``quota-exceeded``."""
    changed = "SELECT id FROM device_check ORDER BY id"
    for vm in tx.column(changed):
        tx.execute(f"DELETE FROM device_booking WHERE vm = ?1 AND node NOT IN ({_NODES_OF_VM})", (vm,))
    # A VM that is on a node comes before those that may fail over to it.
    for vm, node in tx.mapping("SELECT id, node FROM device_check CROSS JOIN vm USING (id) ORDER BY id").items():
        book(tx, vm, node)
    for vm in tx.column(changed):
        for node in nodes_of(tx, vm):
            book(tx, vm, node)
    for vm, project in tx.mapping(_WITH_NEW_CUSTOMER).items() if is_held_by_quotas(type(command)) else ():
        require_vlans(tx, vm, project)
    _update_quotas(tx, command)
    tx.execute("DELETE FROM device_check WHERE true")


def require_vlans(db: Database, vm: str, project: str) -> None:
    """Raise Invalid ``network-invalid`` if a customer would get a virtual function on which it can set any VLAN tag."""
    untagged = [device.mapping for device in devices_of(db, vm) if device.mac and not device.vlan]
    if untagged and customer_of_project(db, project):
        detail = phrase(
            "a customer cannot have the virtual function {mapping}: its network has no VLAN to confine it",
            mapping=untagged[0],
        )
        raise Invalid("network-invalid", detail)


def book(tx: Tx, vm: str, node: str) -> None:
    """Book the free devices that a VM lacks on a node. They also replace unusable ones that no guest has."""
    needed = [
        device
        for device in devices_of(tx, vm, node)
        if not device.address or (is_unusable(tx, node, device.address) and not tx.one(_HAS_GUEST, (vm, node)))
    ]
    for device, address in zip(needed, choose(tx, node, [device.mapping for device in needed]), strict=True):
        if address:
            tx.execute(
                "INSERT INTO device_booking VALUES (?, ?, ?, ?) "
                "ON CONFLICT (vm, n, node) DO UPDATE SET address = excluded.address",
                (vm, device.n, node, address),
            )


def release_vanished(tx: Tx, node: str, node_name: str) -> None:
    """Release the addresses at which a node has reported no device, or another one, and write an event for each."""
    for row in tx.all(_VANISHED, (node,)):
        tx.execute("DELETE FROM device_booking WHERE node = ? AND address = ?", (node, row["address"]))
        text = event_text(
            "vm.host-device-lost", node=node_name, name=row["name"], mapping=row["mapping"], address=row["address"]
        )
        tx.event("vm.host-device-lost", "vm", row["vm"], text)


def check_vms_of(tx: Tx, node: str) -> None:
    """Have the bookings on a node checked at the end of this command."""
    tx.execute(
        "INSERT OR IGNORE INTO device_check SELECT vm FROM vm_device WHERE vm IN (SELECT id FROM vm WHERE node = ?1 "
        f"UNION SELECT vm FROM {NODES} WHERE node = ?1)",
        (node,),
    )


def _update_quotas(tx: Tx, command: Command) -> None:
    before = _counted_use(tx)
    tx.execute("DELETE FROM device_use WHERE id IN (SELECT id FROM device_check)")
    tx.execute(_COUNT_USE)
    changes = _counted_use(tx)
    changes.subtract(before)
    change_use(tx, command, changes)


def _counted_use(tx: Tx) -> Counter[tuple[Owner, Resource]]:
    use = Counter[tuple[Owner, Resource]]()
    for row in tx.all(_COUNTED_USE):
        use[Owner(project=row["project"]), "devices"] += row["devices"]
        if row["customer"]:
            use[Owner(customer=row["customer"]), "devices"] += row["devices"]
    return use
