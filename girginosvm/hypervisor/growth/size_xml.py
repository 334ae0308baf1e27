"""The parts of libvirt's domain XML about the number of vCPUs, the memory, and the room to add more of them."""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

from girginosvm.core.headroom import Headroom

_UNITS: Final = {"b": 1, "bytes": 1, "KiB": 1 << 10, "k": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40}


def add_headroom(root: ET.Element, headroom: Headroom) -> None:
    """Add empty sockets and memory slots to a domain. Slots have to belong to a NUMA node."""
    for vcpu in root.iterfind("vcpu"):
        vcpu.set("current", vcpu.text or "")
        vcpu.text = str(headroom.max_vcpu)
    if not headroom.free_slots:
        return
    maximum = ET.SubElement(root, "maxMemory", slots=str(headroom.free_slots), unit="KiB")
    maximum.text = str(headroom.max_memory_bytes >> 10)
    cpus, memory = f"0-{headroom.max_vcpu - 1}", str(headroom.boot_memory_bytes >> 10)
    for cpu in root.iterfind("cpu"):
        ET.SubElement(ET.SubElement(cpu, "numa"), "cell", id="0", cpus=cpus, memory=memory, unit="KiB")


def first_free_slot(root: ET.Element) -> int:
    """Return the lowest number of a memory slot that is empty."""
    used = {int(address.get("slot", "0")) for address in root.iterfind("devices/memory/address")}
    return min(set(range(len(used) + 1)) - used)


def memory_module_xml(size_bytes: int, *, slot: int) -> str:
    """Return the element of a DIMM. It names its slot, so that a call that hangs and its repetition add only one."""
    module = ET.Element("memory", model="dimm")
    target = ET.SubElement(module, "target")
    ET.SubElement(target, "size", unit="KiB").text = str(size_bytes >> 10)
    ET.SubElement(target, "node").text = "0"
    ET.SubElement(module, "address", type="dimm", slot=str(slot))
    return ET.tostring(module, encoding="unicode")


def parse_vcpu(root: ET.Element) -> int:
    """Return the number of vCPUs that a domain has, without its empty sockets."""
    vcpu = root.find("vcpu")
    return 0 if vcpu is None else int(vcpu.get("current") or vcpu.text or 0)


def parse_memory(root: ET.Element) -> int:
    """Return the bytes of memory that a domain has, with all that was added."""
    return _parse_bytes(root.find("memory"))


def parse_headroom(root: ET.Element) -> Headroom | None:
    """Return how far a domain can grow, or None if it has neither empty sockets nor memory slots."""
    max_vcpu, maximum = int(root.findtext("vcpu", "0")), root.find("maxMemory")
    if maximum is None and max_vcpu == parse_vcpu(root):
        return None
    modules = [_parse_bytes(size) for size in root.iterfind("devices/memory/target/size")]
    return Headroom(
        max_vcpu=max_vcpu,
        max_memory_bytes=_parse_bytes(maximum) or parse_memory(root),
        boot_memory_bytes=parse_memory(root) - sum(modules),
        free_slots=0 if maximum is None else max(0, int(maximum.get("slots", "0")) - len(modules)),
    )


def _parse_bytes(element: ET.Element | None) -> int:
    if element is None or element.text is None:
        return 0
    return int(element.text) * _UNITS.get(element.get("unit", "KiB"), 1 << 10)
