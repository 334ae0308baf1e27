"""Decides which devices of a host a VM may have. Pure; the real and the fake driver share it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

import msgspec

from girginosvm.core.passthrough import USB_PREFIX, DeviceKind, HostDevice, ScannedDevice
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

# Class codes of PCI.
_BRIDGE: Final = "06"
_NEVER_CARDS: Final = (_BRIDGE, "13")  # with instrumentation
# Memory controllers, system peripherals, SMBus, IPMI, other serial buses and counters. Some cards have these, too.
_CHIPSET: Final = ("05", "08", "0c05", "0c07", "0c80", "1101")
_SERIAL_BUS: Final = "0c80"
_NETWORK: Final = "02"
_DISPLAY: Final = "03"
_STUB: Final = "pci-stub"
_HARMLESS_DRIVERS: Final = ("", _STUB, "pcieport")


class Hardware(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What the kernel says about a device. ``disks``, ``used_interfaces`` and ``usb_devices`` are those behind it.

    The ``driver`` of a USB device is that of its network interface, if it has one.
    """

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
    is_onboard: bool = False  # no bridge leads to it, so it is in no slot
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


def assess(hardware: Sequence[Hardware], *, detaches: bool = False) -> tuple[ScannedDevice, ...]:
    """Return the devices that users see, each with the reason against it. See ``Passthrough`` for ``detaches``."""
    in_order = sorted(hardware, key=lambda each: each.address)
    groups: defaultdict[int | None, list[Hardware]] = defaultdict(list)
    for each in in_order:
        if each.iommu_group is not None:
            groups[each.iommu_group].append(each)
    return tuple(_describe(each, groups[each.iommu_group], detaches) for each in in_order if _is_listed(each))


def _is_listed(found: Hardware) -> bool:
    """Bridges and the hundreds of functions of a processor or chipset would hide the cards among them."""
    if _is_bound_to_vfio(found):
        return True
    return not found.pci_class.startswith(_NEVER_CARDS + (_CHIPSET if found.is_onboard else ()))


def _is_bound_to_vfio(found: Hardware) -> bool:
    """Some cards have a variant of vfio-pci, such as mlx5_vfio_pci."""
    return found.driver.replace("_", "-").endswith("vfio-pci")


def _has_host_driver(found: Hardware) -> bool:
    """The kernel gives an IOMMU group to a guest only while none of its devices has such a driver."""
    return not (found.driver in _HARMLESS_DRIVERS or _is_bound_to_vfio(found))


def _describe(found: Hardware, group: list[Hardware], detaches: bool) -> ScannedDevice:
    own = [each for each in group if _card_of(each) == _card_of(found) and _is_listed(each)]
    reason = _use_by_host(found) or _need_to_unbind(found, detaches)
    if not reason and found.kind != "usb":
        reason = _lack_of_isolation(found, group, own, detaches) or _other_owner(found, group, own)
    if found.lacks_link and not reason:
        reason = phrase("its card {address} has no link", address=found.card)
    device = HostDevice(
        address=found.address,
        kind=found.kind,
        hardware_id=found.hardware_id,
        name=found.name,
        iommu_group=found.iommu_group,
        card=found.card,
        companions=() if reason else tuple(other.address for other in own if other is not found),
        reason=reason,
    )
    return ScannedDevice(device, found.usb_number, found.is_claimed)


def _card_of(found: Hardware) -> str:
    """Return what the functions that go to a VM together have in common. A virtual function goes alone."""
    return found.address if found.card else found.address.rpartition(".")[0]


def _use_by_host(found: Hardware) -> Message | None:
    """Each disk counts: no mount and no holder shows an empty volume group, or a pool that is not mounted yet."""
    if found.disks:
        return phrase("the host has the disk {name} on it", name=found.disks[0])
    if found.used_interfaces:
        return phrase("the host uses its interface {name}", name=found.used_interfaces[0])
    if found.usb_devices:
        return phrase("the USB device {address} is plugged into it", address=found.usb_devices[0])
    if found.virtual_functions:
        return phrase("it has virtual functions; give those to VMs instead")
    if found.is_console and found.driver != _STUB and not _is_bound_to_vfio(found):
        return phrase("the host uses it for its console")
    return None


def _need_to_unbind(found: Hardware, detaches: bool) -> Message | None:
    """A look at a device does not show all its uses: a network card has no address while its switch restarts."""
    if not _has_host_driver(found) or ((detaches or found.card) and _can_be_detached(found)):
        return None
    if found.kind == "usb":
        return phrase(
            "it is bound to the host's network driver {name}; keep that driver from binding to it", name=found.driver
        )
    return phrase(
        "it is bound to the host's driver {name}; if the host does not need the device, run on the host: "
        "driverctl set-override {address} vfio-pci",
        name=found.driver,
        address=found.address,
    )


def _can_be_detached(found: Hardware) -> bool:
    """Graphics drivers and those of the chipset do not let go of a device reliably. A GPU's USB-C controller does."""
    return found.pci_class.startswith(_SERIAL_BUS) or not found.pci_class.startswith(
        (_DISPLAY, *_NEVER_CARDS, *_CHIPSET)
    )


def _lack_of_isolation(found: Hardware, group: list[Hardware], own: list[Hardware], detaches: bool) -> Message | None:
    """A guest can reach all devices of an IOMMU group. libvirt detaches only its ``own`` from their drivers."""
    if found.iommu_group is None:
        return phrase("the IOMMU of the host is off")
    for other in (each for each in group if each is not found):
        is_used = _use_by_host(other) and not other.pci_class.startswith(_BRIDGE)  # what is behind it counts itself
        if is_used or (other not in own and _has_host_driver(other)):
            return phrase("it shares its IOMMU group with {address}, which the host uses", address=other.address)
    for other in own:
        if reason := _need_to_unbind(other, detaches):
            return phrase("its function {address} is not free: {reason}", address=other.address, reason=reason)
    return None


def _other_owner(found: Hardware, group: list[Hardware], own: list[Hardware]) -> Message | None:
    """A group goes to one VM. So only one of its cards is offered, under the address of its first function."""
    chosen = min(filter(_is_listed, group), key=_precedence)
    if chosen not in own:
        return phrase("it shares its IOMMU group with another device, {address}", address=chosen.address)
    return None if own[0] is found else phrase("it is passed to a VM together with {address}", address=own[0].address)


def _precedence(found: Hardware) -> tuple[bool, bool, bool]:
    """A card that has to be detached is the only one that can be had. Otherwise the administrator's choice counts."""
    return not _has_host_driver(found), not _is_bound_to_vfio(found), found.driver == _STUB
