"""The part of the domain XML for interfaces that are in no network (ADR 0145).

Their backend is a Unix socket on which QEMU listens, so the host has no device for them. libvirt cannot describe that
backend. It still defines the card, which thus gets the PCI address of an ordinary interface, and so its name in the
guest. The backend that libvirt requires for the card stays connected to nothing.
"""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

from girginosvm.core.host.probe_types import IsolatedNic
from girginosvm.hypervisor.firmware.boot_xml import QEMU_URI, add_qemu_arguments

_ALIAS: Final = "ua-isolated"


def add_isolated_nics(root: ET.Element, nics: tuple[IsolatedNic, ...], model: str) -> None:
    """Add the interfaces to a domain whose other devices are complete."""
    devices, override = next(root.iterfind("devices")), ET.SubElement(root, f"{{{QEMU_URI}}}override")
    for index, spec in enumerate(nics):
        alias, backend = f"{_ALIAS}{index}", f"isolated{index}"
        nic = ET.SubElement(devices, "interface", type="server")
        ET.SubElement(nic, "mac", address=spec.mac)
        ET.SubElement(nic, "source", address="127.0.0.1", port="0")
        ET.SubElement(nic, "model", type=model)
        ET.SubElement(nic, "alias", name=alias)
        if not spec.is_connected:
            ET.SubElement(nic, "link", state="down")
        path = spec.socket.replace(",", ",,")
        add_qemu_arguments(root, "-netdev", f"stream,id={backend},server=on,addr.type=unix,addr.path={path}")
        card = ET.SubElement(ET.SubElement(override, f"{{{QEMU_URI}}}device", alias=alias), f"{{{QEMU_URI}}}frontend")
        ET.SubElement(card, f"{{{QEMU_URI}}}property", name="netdev", type="string", value=backend)


def is_isolated(nic: ET.Element) -> bool:
    """Return whether ``add_isolated_nics`` has added an interface."""
    return any(alias.get("name", "").startswith(_ALIAS) for alias in nic.iterfind("alias"))
