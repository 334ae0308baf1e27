"""Decides which devices of a host a VM may have. Pure; the real and the fake driver share it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

import msgspec

from girginosvm.core.passthrough import USB_PREFIX, DeviceKind, HostDevice, ScannedDevice
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

# Class codes of PCI. Those of the chipset: memory controllers, bridges, system peripherals, SMBus, IPMI, other serial
# buses, counters and instrumentation.
_CHIPSET: Final = ("05", "06", "08", "0c05", "0c07", "0c80", "1101", "13")
_BRIDGE: Final = "0604"
_NETWORK: Final = "02"
_DISPLAY: Final = "03"
_STUB_DRIVERS: Final = ("vfio-pci", "pci-stub")


class Hardware(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What the kernel says about a device. ``disks``, ``used_interfaces`` and ``usb_devices`` are those behind it."""

    address: str
    hardware_id: str
    name: str = ""
    pci_class: str = ""
    driver: str = ""
    iommu_group: int | None = None
    card: str = ""
    lacks_link: bool = False  # its ``card`` is down, or has no cable
    virtual_functions: int = 0
    is_console: bool = False
    disks: tuple[str, ...] = ()
    used_interfaces: tuple[str, ...] = ()
    usb_devices: tuple[str, ...] = ()
    usb_number: int = 0
    is_claimed: bool = False

    @property
    def kind(self) -> DeviceKind:
        """Virtual functions of other cards than network cards need no MAC address, and count as PCI devices."""
        if self.address.startswith(USB_PREFIX):
            return "usb"
        return "vf" if self.card and self.pci_class.startswith(_NETWORK) else "pci"


def assess(hardware: Sequence[Hardware]) -> tuple[ScannedDevice, ...]:
    """Return the devices that users see, each with the reason against it."""
    in_order = sorted(hardware, key=lambda each: each.address)
    groups: defaultdict[int | None, list[Hardware]] = defaultdict(list)
    for each in in_order:
        if each.iommu_group is not None and not each.pci_class.startswith(_BRIDGE):  # VFIO tolerates bridges
            groups[each.iommu_group].append(each)
    return tuple(
        _describe(each, [other for other in groups[each.iommu_group] if other is not each])
        for each in in_order
        if not each.pci_class.startswith(_CHIPSET)
    )


def _describe(found: Hardware, others: list[Hardware]) -> ScannedDevice:
    reason = _use_by_host(found) or (None if found.kind == "usb" else _lack_of_isolation(found, others))
    if found.lacks_link and not reason:
        reason = phrase("its card {address} has no link", address=found.card)
    device = HostDevice(
        address=found.address,
        kind=found.kind,
        hardware_id=found.hardware_id,
        name=found.name,
        iommu_group=found.iommu_group,
        card=found.card,
        companions=() if reason else tuple(other.address for other in others),
        reason=reason,
    )
    return ScannedDevice(device, found.usb_number, found.is_claimed)


def _use_by_host(found: Hardware) -> Message | None:
    """Each disk counts: no mount and no holder shows an empty volume group, or a pool that is not mounted yet."""
    if found.disks:
        return phrase("the host has the disk {name} on it", name=found.disks[0])
    if found.used_interfaces:
        return phrase("the host uses its interface {name}", name=found.used_interfaces[0])
    if found.usb_devices:
        return phrase("the USB device {address} is plugged into it", address=found.usb_devices[0])
    if found.virtual_functions:
        return phrase("it has virtual functions, which VMs can have in its place")
    if found.driver in _STUB_DRIVERS:
        return None
    if found.is_console:
        return phrase("it shows the console of the host")
    if found.driver and found.pci_class.startswith(_DISPLAY):
        return phrase("the host's graphics driver {name} has it; bind it to vfio-pci", name=found.driver)
    return None


def _lack_of_isolation(found: Hardware, others: list[Hardware]) -> Message | None:
    """A guest can reach all devices of an IOMMU group. So a group must be one card, named by its first function."""
    if found.iommu_group is None:
        return phrase("the IOMMU of the host is off")
    for other in others:
        # Some graphics cards have a controller of the class "other serial buses" for their USB-C port.
        is_part_of_gpu = found.pci_class.startswith(_DISPLAY) and other.pci_class.startswith("0c80")
        if _use_by_host(other) or (other.pci_class.startswith(_CHIPSET) and not is_part_of_gpu):
            return phrase("it shares its IOMMU group with {address}, which the host uses", address=other.address)
    for other in others:
        if found.card or other.address.rpartition(".")[0] != found.address.rpartition(".")[0]:
            return phrase("it shares its IOMMU group with another device, {address}", address=other.address)
    if others and others[0].address < found.address:
        return phrase("it goes to a VM together with {address}", address=others[0].address)
    return None
