"""The parts of the domain XML that tell the firmware what to boot, and which UUID to show."""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

from girginosvm.core.host.host_types import DomainSpec

QEMU_URI: Final = "http://libvirt.org/schemas/domain/qemu/1.0"
_UUID_OPTION: Final = "type=1,uuid="

ET.register_namespace("qemu", QEMU_URI)


def set_boot_order(root: ET.Element, spec: DomainSpec) -> None:
    """Replace the order by kinds of devices, in which libvirt makes only the first disk bootable."""
    platform = next(root.iterfind("os"))
    kinds = {"hd": spec.boot_targets, "cdrom": tuple(drive.target for drive in spec.drives[:1])}
    targets = [target for boot in platform.iterfind("boot") for target in kinds[boot.attrib["dev"]]]
    for boot in platform.findall("boot"):
        platform.remove(boot)
    for disk in root.iterfind("devices/disk"):
        if _target(disk) in targets:
            ET.SubElement(disk, "boot", order=str(targets.index(_target(disk)) + 1))


def parse_boot_targets(root: ET.Element) -> tuple[str, ...]:
    """Return the writable disks that the firmware tries, as ``DomainSpec.boot_targets`` names them."""
    disks = [disk for disk in root.iterfind("devices/disk") if disk.find("readonly") is None]
    places = sorted((int(boot.get("order", "0")), _target(disk)) for disk in disks for boot in disk.iterfind("boot"))
    targets = tuple(target for _, target in places)
    return () if targets == ("vda",) else targets


def add_smbios_uuid(root: ET.Element, uuid: str) -> None:
    """Pass the UUID straight to QEMU, since libvirt's ``sysinfo`` accepts only that of the domain."""
    add_qemu_arguments(root, "-smbios", _UUID_OPTION + uuid)


def add_qemu_arguments(root: ET.Element, *arguments: str) -> None:
    """Append arguments to QEMU's command line."""
    line = root.find(tag := f"{{{QEMU_URI}}}commandline")
    line = ET.SubElement(root, tag) if line is None else line
    for argument in arguments:
        ET.SubElement(line, f"{{{QEMU_URI}}}arg", value=argument)


def parse_smbios_uuid(root: ET.Element) -> str:
    """Return the UUID of ``add_smbios_uuid``, or an empty text."""
    arguments = (each.get("value", "") for each in root.iterfind("commandline/arg", {"": QEMU_URI}))
    return next((text.removeprefix(_UUID_OPTION)[:36] for text in arguments if text.startswith(_UUID_OPTION)), "")


def _target(disk: ET.Element) -> str:
    return next((target.get("dev", "") for target in disk.iterfind("target")), "")
