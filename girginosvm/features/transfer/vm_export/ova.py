"""Makes all of an OVA except its disks: the OVF 1.1 (DMTF DSP0243), the manifest, and the headers of the tar file.

The OVF names devices that other hypervisors have, and not virtio: an LSI Logic controller and E1000 interfaces.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Final
from xml.etree import ElementTree as ET

from girginosvm.core.host.host_types import ImageFacts
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.backup.vm_backup.manifest import VmSpec

_OVF: Final = "http://schemas.dmtf.org/ovf/envelope/1"
_CIM: Final = "http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2"
_NAMESPACES: Final = {
    "xmlns": _OVF,
    "xmlns:ovf": _OVF,
    "xmlns:rasd": f"{_CIM}/CIM_ResourceAllocationSettingData",
    "xmlns:vssd": f"{_CIM}/CIM_VirtualSystemSettingData",
    "xmlns:vmw": "http://www.vmware.com/schema/ovf",
}
_VMDK: Final = "http://www.vmware.com/interfaces/specifications/vmdk.html#streamOptimized"
# Values of ResourceType and of OSType in the CIM schema.
_OTHER, _PROCESSOR, _MEMORY, _SCSI_CONTROLLER, _ETHERNET, _DISK = 1, 3, 4, 6, 10, 17
_OTHER_64_BIT: Final = 102
_SCSI_UNITS: Final = (*range(7), *range(8, 16))  # 7 is the controller itself
_BLOCK_BYTES: Final = 512  # of tar
_USTAR_LIMIT_BYTES: Final = 8 * GIB


def frame(vm: VmSpec, disks: Sequence[ImageFacts], time_s: int) -> list[bytes]:
    """Return the bytes that an OVA has before each of these VMDK files, and last those after all of them."""
    files = {f"{vm.name}-disk{number}.vmdk": disk for number, disk in enumerate(disks)}
    ovf = _descriptor(vm, files)
    checksums = {f"{vm.name}.ovf": hashlib.sha256(ovf).hexdigest()} | {name: f.sha256 for name, f in files.items()}
    manifest = "".join(f"SHA256({name})= {checksum}\n" for name, checksum in checksums.items()).encode()
    parts = [b""]
    for name, content in ((f"{vm.name}.ovf", ovf), (f"{vm.name}.mf", manifest)):
        parts[-1] += _header(name, len(content), time_s) + content + _padding(len(content))
    for name, disk in files.items():
        parts[-1] += _header(name, disk.file_bytes, time_s)
        parts.append(_padding(disk.file_bytes))
    parts[-1] += bytes(2 * _BLOCK_BYTES)
    return parts


def _header(name: str, size_bytes: int, time_s: int) -> bytes:
    """The standard asks for ustar. For a file that is too large for it, vSphere reads GNU's format, but not pax."""
    import tarfile  # most nodes never export a VM

    member = tarfile.TarInfo(name)
    member.size, member.mtime = size_bytes, time_s
    return member.tobuf(tarfile.USTAR_FORMAT if size_bytes < _USTAR_LIMIT_BYTES else tarfile.GNU_FORMAT)


def _padding(size_bytes: int) -> bytes:
    return bytes(-size_bytes % _BLOCK_BYTES)


def _descriptor(vm: VmSpec, files: dict[str, ImageFacts]) -> bytes:
    envelope = ET.Element("Envelope", _NAMESPACES)
    references, disks = _add(envelope, "References"), _section(envelope, "DiskSection", "Disks")
    for number, (name, file) in enumerate(files.items()):
        _add(references, "File", id=f"file{number}", href=name, size=file.file_bytes)
        capacity = {"capacity": file.virtual_bytes, "capacityAllocationUnits": "byte"}
        _add(disks, "Disk", diskId=f"disk{number}", fileRef=f"file{number}", format=_VMDK, **capacity)
    networks = _section(envelope, "NetworkSection", "Networks")
    for name in dict.fromkeys(nic.network for nic in vm.nics):
        _add(_add(networks, "Network", name=name), "Description").text = name
    system = _section(envelope, "VirtualSystem", "A virtual machine", id=vm.name)
    _add(system, "Name").text = vm.name
    os_type = "windows9Server64Guest" if vm.options.os == "windows" else "otherGuest64"
    _section(system, "OperatingSystemSection", "The guest", id=_OTHER_64_BIT).set("vmw:osType", os_type)
    _add_hardware(_section(system, "VirtualHardwareSection", "Hardware"), vm, len(files))
    ET.indent(envelope)
    return f'<?xml version="1.0" encoding="UTF-8"?>\n{ET.tostring(envelope, encoding="unicode")}\n'.encode()


def _add_hardware(section: ET.Element, vm: VmSpec, disk_count: int) -> None:
    def item(kind: int, name: str, **values: object) -> int:
        instance = len(section.findall("Item")) + 1
        _add_values(_add(section, "Item"), "rasd", ResourceType=kind, ElementName=name, InstanceID=instance, **values)
        return instance

    family = {"VirtualSystemIdentifier": vm.name, "VirtualSystemType": "vmx-14" if vm.options.tpm else "vmx-13"}
    _add_values(_add(section, "System"), "vssd", ElementName="Virtual hardware", InstanceID=0, **family)
    item(_PROCESSOR, "Processors", AllocationUnits="hertz * 10^6", VirtualQuantity=vm.vcpu)
    item(_MEMORY, "Memory", AllocationUnits="byte * 2^20", VirtualQuantity=vm.memory_bytes // MIB)
    for bus, first in enumerate(range(0, disk_count, len(_SCSI_UNITS))):
        parent = item(_SCSI_CONTROLLER, f"SCSI controller {bus}", Address=bus, ResourceSubType="lsilogic")
        for number, unit in zip(range(first, disk_count), _SCSI_UNITS, strict=False):
            item(_DISK, f"Disk {number}", AddressOnParent=unit, HostResource=f"ovf:/disk/disk{number}", Parent=parent)
    for nic in vm.nics:
        name, is_connected = f"Ethernet {nic.number}", str(vm.options.link(nic.number).is_connected).lower()
        item(_ETHERNET, name, AutomaticAllocation=is_connected, Connection=nic.network, ResourceSubType="E1000")
    if vm.options.tpm:
        item(_OTHER, "Virtual TPM", ResourceSubType="vmware.vtpm")
        section[-1].set("ovf:required", "false")
    settings = {"firmware": "efi" if vm.firmware == "uefi" else "bios"}
    if vm.options.secure_boot:
        settings["bootOptions.efiSecureBootEnabled"] = "true"
    if vm.options.nested:
        settings["nestedHVEnabled"] = "true"
    for key, value in settings.items():
        ET.SubElement(section, "vmw:Config", {"ovf:required": "false", "vmw:key": key, "vmw:value": value})


def _add(parent: ET.Element, tag: str, **attributes: object) -> ET.Element:
    return ET.SubElement(parent, tag, {f"ovf:{name}": str(value) for name, value in attributes.items()})


def _section(parent: ET.Element, tag: str, info: str, **attributes: object) -> ET.Element:
    section = _add(parent, tag, **attributes)
    _add(section, "Info").text = info
    return section


def _add_values(parent: ET.Element, prefix: str, **values: object) -> None:
    """The CIM schemas require the alphabetical order."""
    for name in sorted(values):
        _add(parent, f"{prefix}:{name}").text = str(values[name])
