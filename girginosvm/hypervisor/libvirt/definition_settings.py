"""Reads from the definition of a domain what girginosvm needs to define it again in the same way."""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

from girginosvm.core.host.host_types import Limits
from girginosvm.core.host.vm_types import Definition
from girginosvm.hypervisor.firmware.firmware_xml import has_secure_boot
from girginosvm.hypervisor.libvirt.domain_xml import parse_domain

# The devices that ``domain_xml`` writes, and those that libvirt adds.
_DEVICES: Final = frozenset(
    {"disk", "controller", "interface", "serial", "channel", "input", "graphics", "video", "memballoon", "rng", "panic"}
    | {"tpm", "emulator", "console", "audio", "watchdog"}
)
_TUNING: Final = ("cputune", "numatune", "memoryBacking", "{http://libvirt.org/schemas/domain/qemu/1.0}commandline")


def read_definition(text: str) -> Definition:
    """Parse the persistent XML of a domain."""
    root, domain = ET.fromstring(text), parse_domain(text)
    rate = root.find("devices/interface/bandwidth/inbound")
    limits = Limits(
        disk_iops=int(root.findtext("devices/disk/iotune/total_iops_sec", "0")),
        disk_mib_s=int(root.findtext("devices/disk/iotune/total_bytes_sec", "0")) >> 20,
        network_mbit_s=0 if rate is None else int(rate.get("average", "0")) // 125,
    )
    has_other_devices = any(device.tag not in _DEVICES for device in root.iterfind("devices/*"))
    return Definition(
        disks=domain.disks,
        macs=tuple(nic.mac for nic in domain.nics),
        limits=limits,
        secure_boot=has_secure_boot(text),
        tpm=root.find("devices/tpm") is not None,
        os=domain.os,
        disk_bus="virtio" if all(disk.read_only or disk.bus == "virtio" for disk in domain.disks) else "sata",
        nic_model="e1000e" if domain.emulated_nics else "virtio",
        has_extras=has_other_devices
        or bool(domain.boot_targets or domain.disconnected_nics)
        or any(root.find(tag) is not None for tag in _TUNING),
    )
