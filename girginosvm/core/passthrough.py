"""PCI and USB devices of a host that can be passed through to a VM."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from girginosvm.core.texts.messages import Message

DeviceKind = Literal["pci", "vf", "usb"]  # vf: a virtual function of a network card
USB_PREFIX: Final = "usb-"


class HostDevice(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A device. No VM may have one with a ``reason``.

    ``address`` is a PCI address, or a port such as ``usb-1-2.3``. ``hardware_id`` has the IDs of vendor and product.
    ``card`` is the physical function of a virtual one. ``companions`` are the other functions of its card in its IOMMU
    group, such as the sound of a GPU, which go to the same VM.
    """

    address: str
    kind: DeviceKind
    hardware_id: str
    name: str = ""
    iommu_group: int | None = None
    card: str = ""
    companions: tuple[str, ...] = ()
    reason: Message | None = None


class ScannedDevice(msgspec.Struct, frozen=True):
    """A device with what changes too often for the log: its number on its USB bus, and whether a program has it."""

    device: HostDevice
    usb_number: int = 0
    is_claimed: bool = False


class PassedDevice(msgspec.Struct, frozen=True):
    """A device in the definition of a domain. Only a virtual function has a ``mac``, and perhaps a ``vlan``."""

    address: str
    usb_number: int = 0
    mac: str = ""
    vlan: int = 0
    function: int = 0  # above 0, the guest sees it on the card of the device before it
