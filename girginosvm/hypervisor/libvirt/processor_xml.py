"""The parts of libvirt's domain XML about the processor and the machine type.

The XML of a running domain does not say which features ``host-passthrough`` gave it. So a metadata element of its own
names them. It is written before each start, and libvirt carries it along in a migration and in saved memory.
A second element has the choice about nested virtualization, because libvirt rewrites the features of a named model.
"""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

import msgspec

from girginosvm.core.host.host_types import Acceleration, DomainSpec
from girginosvm.core.host.processor_types import HOST_MODEL, NESTING_FEATURES, GuestProcessor
from girginosvm.hypervisor.growth.size_xml import parse_headroom

ORIGIN_URI: Final = "urn:girginosvm:origin:1"
ORIGIN_KEY: Final = "girginosvm-origin"
_ORIGIN_FIELDS: Final = ("acceleration", "vendor", "features")
_NESTING_URI: Final = "urn:girginosvm:nesting:1"
_NESTING: Final = f"{{{_NESTING_URI}}}nesting"

ET.register_namespace(ORIGIN_KEY, ORIGIN_URI)
ET.register_namespace("girginosvm-nesting", _NESTING_URI)


def add_cpu(root: ET.Element, spec: DomainSpec) -> None:
    """Add the processor to a domain.

    libvirt refuses to start a named model on a host that lacks a feature of it. In a migration it then compares all
    features that the guest really has. ``check="full"`` would refuse each start: QEMU adds features of its own."""
    if spec.cpu_model not in ("", HOST_MODEL):
        cpu = ET.SubElement(root, "cpu", mode="custom", match="exact", check="partial")
        ET.SubElement(cpu, "model", fallback="forbid").text = spec.cpu_model
    elif spec.acceleration is Acceleration.KVM:
        cpu = ET.SubElement(root, "cpu", mode="host-passthrough", check="none", migratable="on")
    else:
        cpu = ET.SubElement(root, "cpu", mode="maximum", check="none")  # host-passthrough is refused without KVM
    if spec.nested is not None:
        _set_nesting(root, cpu, is_allowed=spec.nested)


def _set_nesting(root: ET.Element, cpu: ET.Element, *, is_allowed: bool) -> None:
    """The host's own processor has nested virtualization already. A named model gets the kind that the host has."""
    for metadata in root.iterfind("metadata"):
        ET.SubElement(metadata, _NESTING, allowed="yes" if is_allowed else "no")
    if not is_allowed or cpu.get("mode") == "custom":
        for name in NESTING_FEATURES:
            ET.SubElement(cpu, "feature", policy="optional" if is_allowed else "disable", name=name)


def parse_nested(root: ET.Element) -> bool | None:
    """Return whether a domain was defined with or without nested virtualization, or None if nothing was chosen."""
    nesting = root.find(f"metadata/{_NESTING}")
    return None if nesting is None else nesting.get("allowed") == "yes"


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
