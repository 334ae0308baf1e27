"""The parts of libvirt's domain XML about the processor and the machine type.

The XML of a running domain does not say which features ``host-passthrough`` gave it. So a metadata element of its own
names them. It is written before each start, and libvirt carries it along in a migration and in saved memory.
"""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

import msgspec

from girginosvm.core.host.host_types import Acceleration, DomainSpec
from girginosvm.core.host.processor_types import HOST_MODEL, GuestProcessor
from girginosvm.hypervisor.growth.size_xml import parse_headroom

ORIGIN_URI: Final = "urn:girginosvm:origin:1"
ORIGIN_KEY: Final = "girginosvm-origin"
_ORIGIN_FIELDS: Final = ("acceleration", "vendor", "features")

ET.register_namespace(ORIGIN_KEY, ORIGIN_URI)


def add_cpu(root: ET.Element, spec: DomainSpec) -> None:
    """Add the processor to a domain.

    libvirt refuses to start a named model on a host that lacks a feature of it. In a migration it then compares all
    features that the guest really has. ``check="full"`` would refuse each start: QEMU adds features of its own."""
    if spec.cpu_model not in ("", HOST_MODEL):
        cpu = ET.SubElement(root, "cpu", mode="custom", match="exact", check="partial")
        ET.SubElement(cpu, "model", fallback="forbid").text = spec.cpu_model
    elif spec.acceleration is Acceleration.KVM:
        ET.SubElement(root, "cpu", mode="host-passthrough", check="none", migratable="on")
    else:
        ET.SubElement(root, "cpu", mode="maximum", check="none")  # host-passthrough is refused without KVM


def parse_processor(root: ET.Element, *, has_guest: bool) -> GuestProcessor:
    """Return the processor of a domain. Without a guest, the origin in its metadata is that of an earlier one."""
    os_type, origin = root.find("os/type"), root.find(f"metadata/{{{ORIGIN_URI}}}origin")
    return GuestProcessor(
        model=root.findtext("cpu[@mode='custom']/model") or HOST_MODEL,
        machine_type="" if os_type is None else os_type.get("machine", ""),
        headroom=parse_headroom(root),
        **{name: origin.get(name, "") for name in _ORIGIN_FIELDS if has_guest and origin is not None},
    )


def origin_text(guest: GuestProcessor) -> str:
    """Return the metadata element that names the host's part of a guest's processor, for virDomainSetMetadata."""
    element = ET.Element("origin", {name: getattr(guest, name) for name in _ORIGIN_FIELDS})
    return ET.tostring(element, encoding="unicode")


def keep_processor(spec: DomainSpec, definition: str) -> DomainSpec:
    """Return ``spec`` with the CPU model and the machine type of an existing definition, where it names none."""
    defined = parse_processor(ET.fromstring(definition), has_guest=False)
    return msgspec.structs.replace(
        spec, cpu_model=spec.cpu_model or defined.model, machine_type=spec.machine_type or defined.machine_type
    )
