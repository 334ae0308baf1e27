"""Commands that give a device to a VM and take it away, and the one with which a node reports its devices."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import NotFound
from girginosvm.core.fields import ReportNumber, VmRef, field
from girginosvm.core.passthrough import HostDevice
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.vm.passthrough import bookings, service
from girginosvm.features.vm.passthrough.records import MAX_DEVICES_OF_NODE, MappingRef, devices_of, get_mapping
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm, require_not_migrating
from girginosvm.state.tx import Tx

_UNFILTERED: Final = (
    "A virtual function bypasses the host: the VM's firewall, the protection against spoofed IP addresses, speed "
    "limits and traffic counts do not apply to it, and the VM does not fail over automatically."
)
_MAY_STILL_RUN: Final = (
    "Its node is unreachable. If the guest still runs there, it keeps the device until it is stopped."
)


class VmDeviceChanged(msgspec.Struct, frozen=True):
    """The change takes effect at the next start of the VM."""

    vm: str
    number: int
    mapping: str
    warnings: tuple[str, ...] = ()


def _record(tx: Tx, kind: str, vm: Vm, mapping: str) -> None:
    tx.event(kind, "vm", vm.id, event_text(kind, name=vm.name, mapping=mapping))


@action(
    "POST /v1/vms/{vm}/devices",
    cli="vm device add",
    permission="passthrough.assign",
    summary="Give a VM a PCI or USB device of its host",
    audit="add a device {mapping} to VM {vm}",
    response=VmDeviceChanged,
    status=201,
    levels=(4,),
    positionals=("mapping",),
    examples=("girginosvm vm device create render01 gpu",),
)
class AddVmDevice(Command, frozen=True, kw_only=True):
    """The VM has to be off, and afterwards can migrate only while it is off. A free device of the mapping is booked on
    its node and on its standby node. A virtual function bypasses the VM's firewall."""

    vm: VmRef
    mapping: MappingRef

    def apply(self, tx: Tx) -> VmDeviceChanged:
        row = tasks.get_own_vm(tx, self.vm)
        service.require_off(tx, row)
        number = service.insert_device(tx, row.id, self.mapping)
        service.require_booked(tx, row.id)
        _record(tx, "vm.host-device-added", row, self.mapping)
        warnings = (_UNFILTERED,) if get_mapping(tx, self.mapping).network else ()
        return VmDeviceChanged(row.id, number, self.mapping, warnings)


@action(
    "DELETE /v1/vms/{vm}/devices/{device}",
    cli="vm device rm",
    permission="passthrough.assign",
    summary="Remove a host device from a VM",
    audit="remove device {device} from VM {vm}",
    response=VmDeviceChanged,
    levels=(4,),
    examples=("girginosvm vm device delete render01 gpu",),
)
class RemoveVmDevice(Command, frozen=True, kw_only=True):
    """The VM has to be off, unless its node is unreachable: it can then fail over, or be recovered, to a node that has
    no such device."""

    vm: VmRef
    device: Annotated[
        str,
        field(
            "Number of the device, or the name of a mapping to remove the VM's last device of that mapping.",
            min_length=1,
            max_length=63,
        ),
    ]

    def apply(self, tx: Tx) -> VmDeviceChanged:
        row, text = get_vm(tx, self.vm, allow_deleting=False), self.device.strip().lower()
        devices = devices_of(tx, row.id)
        device = ({each.mapping: each for each in devices} | {str(each.n): each for each in devices}).get(text)
        if device is None:
            detail = phrase("VM {name} has no host device {device}", name=row.name, device=self.device)
            raise NotFound("host-device-missing", detail, hint=f"girginosvm vm show --devices {row.name}")
        is_unreachable = bool(nodes.unreachable_name(tx, row.node))
        if is_unreachable:
            require_not_migrating(tx, row)
        else:
            service.require_off(tx, tasks.get_idle_vm(tx, row.id))
        service.delete_device(tx, row.id, device.n)
        _record(tx, "vm.host-device-removed", row, device.mapping)
        return VmDeviceChanged(row.id, device.n, device.mapping, (_MAY_STILL_RUN,) if is_unreachable else ())


@action(
    "POST /v1/nodes/devices",
    permission="passthrough.report",
    summary="Report the PCI and USB devices of a node",
    audit="report the devices of node {node}",
    response=dict[str, str],
    levels=(4,),
)
class ReportHostDevices(Command, frozen=True, kw_only=True):
    """Each node reports this for itself after a change. A VM whose device has vanished gets another one, if it can."""

    node: Annotated[str, field("Member ID of the node.", max_length=64)]
    devices: Annotated[tuple[HostDevice, ...], field("All its devices.", max_length=MAX_DEVICES_OF_NODE)]
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        name = nodes.get_node(tx, self.node).name
        nodes.reject_stale_report(tx, self.node, "devices", self.sequence)
        tx.execute("DELETE FROM host_device WHERE node = ?", (self.node,))
        for each in self.devices:
            columns = (self.node, each.address, each.kind, each.hardware_id, each.card, int(each.reason is None))
            report = msgspec.json.encode(each).decode()
            tx.execute("INSERT OR REPLACE INTO host_device VALUES (?, ?, ?, ?, ?, ?, ?)", (*columns, report))
        bookings.release_vanished(tx, self.node, name)
        bookings.check_vms_of(tx, self.node)
        return {"node": self.node}
