"""Looks at the devices of this host: for its report, and before a guest gets one."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.passthrough import HostDevice, PassedDevice, ScannedDevice
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.passthrough.records import WantedDevice
from girginosvm.features.vm.vm.on_host.plan import has_guest

# The VMs whose definitions others have written. Their devices are not booked.
_OTHER_VMS: Final = """SELECT id FROM vm_foreign WHERE node = ?1 UNION SELECT id FROM vm WHERE node = ?1 AND adopted
  ORDER BY id"""


async def scan_hardware(context: NodeContext) -> tuple[ScannedDevice, ...]:
    """Return the devices of this host, each with only that reason against it which lies in the host itself."""
    is_strict = await context.read(lambda reader: is_safeguard_on(reader, "device-driver"))
    return await context.host.passthrough.scan(context.settings.uplink, detaches=not is_strict)


async def scan(context: NodeContext, booked: Collection[str] = ()) -> list[ScannedDevice]:
    """Return the devices of this host. The program that has claimed one of those ``booked`` is taken for its guest."""
    others = await context.read(lambda reader: reader.column(_OTHER_VMS, (context.node,)))
    domains = await context.host.domains.observe(others) if others else ()
    owners = {address: domain.name for domain in domains for address in domain.host_devices}
    devices = []
    for found in await scan_hardware(context):
        device, reason = found.device, None
        if owner := next(filter(None, map(owners.get, (device.address, *device.companions))), ""):
            reason = phrase("it is assigned to VM {name} in libvirt", name=owner)
        elif found.is_claimed and device.address not in booked:
            reason = phrase("a program on the host is using it")
        devices.append(replace(found, device=replace(device, reason=device.reason or reason)))
    return devices


async def mark_held(context: NodeContext, devices: list[HostDevice]) -> list[HostDevice]:
    """Give a reason to each device that a guest still has although it was released while this node was cut off."""
    if not await context.read(lambda reader: reader.one("SELECT 1 FROM device_mapping LIMIT 1")):
        return devices
    guests = filter(has_guest, await context.host.domains.observe())
    sql = "SELECT address, vm FROM device_booking WHERE node = ? ORDER BY address"
    booked = await context.read(lambda reader: reader.mapping(sql, (context.node,)))
    reasons = {
        address: phrase("VM {name} is using it until that VM is stopped", name=guest.name)
        for guest in guests
        for address in guest.host_devices
        if booked.get(address) != guest.id
    }
    return [replace(device, reason=device.reason or reasons.get(device.address)) for device in devices]


async def checked_devices(context: NodeContext, wanted: Sequence[WantedDevice]) -> tuple[PassedDevice, ...]:
    """Return the booked devices for a guest that boots now. Raises HostError if one is not what was booked.

    After a change of the hardware, the address may be that of the host's own disks, which libvirt would take from it.
    """
    present = {found.device.address: found for found in await scan(context)} if wanted else {}
    passed = []
    for device in wanted:
        found = _require_usable(device, present.get(device.address), context.node_name)
        passed.append(PassedDevice(device.address, found.usb_number, device.mac, device.vlan))
        passed += (PassedDevice(address, function=n) for n, address in enumerate(found.device.companions, 1))
    return tuple(passed)


def _require_usable(wanted: WantedDevice, found: ScannedDevice | None, node: str) -> ScannedDevice:
    if not wanted.address:
        detail = phrase("node {node} has no free device {mapping}", node=node, mapping=wanted.mapping)
    elif found is None or found.device.hardware_id != wanted.hardware_id:
        detail = phrase(
            "the device {mapping} is no longer at {address}", mapping=wanted.mapping, address=wanted.address
        )
    elif reason := found.device.reason:
        detail = phrase(
            "no VM can have the device {address} of node {node}: {reason}",
            address=wanted.address,
            node=node,
            reason=reason,
        )
    else:
        return found
    raise HostError("host-device-unusable", detail, hint=f"girginosvm node list --devices --node {node}")
