"""The parts of libvirt's domain XML that give devices of the host to a guest."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final
from xml.etree import ElementTree as ET

from girginosvm.core.passthrough import USB_PREFIX, PassedDevice
from girginosvm.hypervisor.guest_probe.isolated_xml import is_isolated

_ALIAS: Final = "ua-host-"  # libvirt keeps aliases that begin with ua-
_PCI_PARTS: Final = ("domain", "bus", "slot", "function")


def add_host_devices(devices: ET.Element, passed: Iterable[PassedDevice]) -> None:
    """Give each card a port after all others, so that the guest's disks and interfaces keep addresses and names."""
    port = len(devices.findall("controller[@model='pcie-root-port']"))
    for device in passed:
        element = _add_device(devices, device)
        if device.address.startswith(USB_PREFIX):
            continue
        if not device.function:
            port += 1
            ET.SubElement(devices, "controller", type="pci", index=str(port), model="pcie-root-port")
        ET.SubElement(element, "address", type="pci", bus=hex(port), slot="0x00", function=hex(device.function))


def _add_device(devices: ET.Element, device: PassedDevice) -> ET.Element:
    """Add one device. libvirt gives a virtual function its MAC address and VLAN, and takes them back afterwards."""
    if device.address.startswith(USB_PREFIX):
        element = ET.SubElement(devices, "hostdev", mode="subsystem", type="usb")
        source = {"bus": device.address.split("-")[1], "device": str(device.usb_number)}
    else:
        source = {name: f"0x{part}" for name, part in zip(_PCI_PARTS, re.split("[:.]", device.address), strict=True)}
        if device.mac:
            element, source = _add_function(devices, device), source | {"type": "pci"}
        else:
            element = ET.SubElement(devices, "hostdev", mode="subsystem", type="pci", managed="yes")
    ET.SubElement(ET.SubElement(element, "source"), "address", source)
    ET.SubElement(element, "alias", name=_ALIAS + re.sub("[:.]", "_", device.address))
    return element


def _add_function(devices: ET.Element, device: PassedDevice) -> ET.Element:
    element = ET.SubElement(devices, "interface", type="hostdev", managed="yes")
    ET.SubElement(element, "mac", address=device.mac)
    if device.vlan:
        ET.SubElement(ET.SubElement(element, "vlan"), "tag", id=str(device.vlan))
    return element


def _own_alias(element: ET.Element) -> str:
    names = (alias.get("name", "") for alias in element.iterfind("alias"))
    return next((name.removeprefix(_ALIAS) for name in names if name.startswith(_ALIAS)), "")


def ordinary_interfaces(root: ET.Element) -> list[ET.Element]:
    """Return the interfaces of a domain without the virtual functions of ``add_host_devices``, and isolated ones."""
    return [nic for nic in root.iterfind("devices/interface") if not (_own_alias(nic) or is_isolated(nic))]


def parse_host_devices(root: ET.Element) -> tuple[str, ...]:
    """Return the addresses of a domain's PCI devices, and of those USB devices that ``add_host_devices`` has added."""
    pci = [
        "{:04x}:{:02x}:{:02x}.{:x}".format(*(int(address.get(name, "0"), 16) for name in _PCI_PARTS))
        for tag in ("hostdev", "interface")
        for address in root.iterfind(f"devices/{tag}/source/address[@slot]")
    ]
    usb = (_own_alias(each).replace("_", ".") for each in root.iterfind("devices/hostdev[@type='usb']"))
    return tuple(sorted([*pci, *filter(None, usb)]))
