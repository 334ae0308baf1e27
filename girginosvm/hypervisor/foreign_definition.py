"""Compares the XML of a domain that girginosvm has not created with what ``domain_xml`` would write in its place."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.firmware.state_files import VARIABLES_DIRECTORY
from girginosvm.hypervisor.windows.platform_xml import parse_os

# What an ordinary VM has too, or what is compared in detail below. Every other element is named as lost.
_KEPT: Final = (
    *("name", "uuid", "title", "metadata", "memory", "currentMemory", "vcpu", "os", "features", "cpu", "clock", "pm"),
    *("on_poweroff", "on_reboot", "on_crash", "resource", "devices", "cpu/model", "iothreads"),
    *(f"features/{tag}" for tag in ("acpi", "apic", "pae", "smm", "vmport")),
    *(f"devices/{tag}" for tag in ("emulator", "controller", "interface", "console", "memballoon", "rng", "panic")),
    *(f"devices/input[@type='{kind}']" for kind in ("tablet", "mouse", "keyboard")),
    *(f"devices/interface/{tag}" for tag in ("mac", "source", "target", "model", "address", "alias")),
    "devices/interface/driver[@queues]",
    "devices/disk",
    "features/hyperv",
    "devices/tpm",
    "devices/serial[1]",
    "devices/audio[@type='none']",
    "devices/video/model[@type='vga']/..",
    "devices/watchdog[@model='itco']",
    "devices/channel/target[@name='org.qemu.guest_agent.0']/..",
)
_COMPARED: Final = ("*", "features/*", "cpu/*", "devices/*", "devices/interface/*", "devices/interface/driver/*")
_DISK_SETTINGS: Final = ("serial", "wwn", "iotune", "blockio")
# A copy of the disk would not have the same data, or the guest could not boot or would lose its keys.
_UNSUPPORTED: Final = (
    "os/kernel",
    "os/type[@arch!='x86_64']",
    "os/loader[@type='rom']",
    "devices/tpm/backend[@type!='emulator']",
    "devices/tpm/backend[@version='1.2']",
    "devices/tpm/backend/encryption",
    "devices/tpm/backend/source",
    "devices/disk[@device='lun']",
    "devices/disk[@device='disk'][@type!='file'][@type!='block']",
    *(f"devices/disk//{tag}" for tag in ("encryption", "shareable", "transient", "slices")),
)


def _attribute(parent: ET.Element, path: str, name: str) -> str:
    return next((element.get(name, "") for element in parent.iterfind(path)), "")


def _label(element: ET.Element) -> str:
    """Return the start tag of an element, with only the attributes that say what it is. Others can be secret."""
    names = ("type", "device", "model", "arch", "version", "name")
    attributes = "".join(f" {name}='{element.get(name)}'" for name in names if element.get(name))
    return f"<{element.tag.rpartition('}')[2]}{attributes}>"


def _data_disks(root: ET.Element) -> list[ET.Element]:
    disks = [disk for disk in root.iterfind("devices/disk[@device='disk']") if disk.find("readonly") is None]
    bootable = [disk for disk in disks if _attribute(disk, "boot", "order")]
    first = min(bootable, key=lambda disk: int(_attribute(disk, "boot", "order")), default=None)
    return sorted(disks, key=lambda disk: disk is not first)


def data_targets(root: ET.Element) -> tuple[str, ...]:
    """Return the device names of the writable hard disks, the one that boots first."""
    return tuple(_attribute(disk, "target", "dev") for disk in _data_disks(root))


def find_losses(root: ET.Element) -> Iterator[Message]:
    """Yield what the guest would lose, or get in another form."""
    if "q35" not in (machine := _attribute(root, "os/type", "machine")):
        yield phrase("the machine type {type} becomes q35", type=machine)
    if is_windows := parse_os(root) == "windows":
        yield phrase(
            "it gets the settings for Windows; disks and interfaces become SATA and e1000e unless all are virtio"
        )
    elif _attribute(root, "clock", "offset") not in ("", "utc"):
        yield phrase("the hardware clock is set to UTC")
    data_disks = _data_disks(root)
    for disk in root.iterfind("devices/disk"):
        target, bus = _attribute(disk, "target", "dev"), _attribute(disk, "target", "bus")
        if disk not in data_disks:
            yield phrase("the drive {target} is removed, and its medium is not copied", target=target)
        elif bus != "virtio" and not is_windows:
            yield _to_virtio(target, bus)
    for nic in root.iterfind("devices/interface"):
        if not (model := _attribute(nic, "model", "type")).startswith("virtio") and not is_windows:
            yield _to_virtio(_attribute(nic, "mac", "address"), model)
    kept = {element for path in _KEPT for element in root.iterfind(path)}
    lost = [element for path in _COMPARED for element in root.iterfind(path) if element not in kept]
    lost += [element for disk in data_disks for element in disk if element.tag in _DISK_SETTINGS]
    for label in dict.fromkeys(map(_label, lost)):
        yield phrase("{element} is removed", element=label)


def _to_virtio(device: str, model: str) -> Message:
    return phrase("{device} changes from {model} to virtio; the guest needs that driver", device=device, model=model)


def find_obstacles(
    root: ET.Element, *, has_autostart: bool, has_saved_memory: bool, has_snapshots: bool
) -> Iterator[Message]:
    """Yield what has to be changed with virsh before girginosvm can define the domain."""
    name = root.findtext("name", "")
    if has_autostart:
        yield phrase("libvirt starts it by itself (virsh autostart {name} --disable)", name=name)
    if has_saved_memory:
        yield phrase("libvirt has saved its memory (start it, and shut it down)")
    if has_snapshots:
        yield phrase("libvirt has snapshots of it (virsh snapshot-delete {name} SNAPSHOT --metadata)", name=name)
    for label in dict.fromkeys(_label(element) for path in _UNSUPPORTED for element in root.iterfind(path)):
        yield phrase("it has {element} (virsh edit {name})", element=label, name=name)
    for nvram in root.iterfind("os/nvram"):
        expected = VARIABLES_DIRECTORY / f"{name}_VARS.{'qcow2' if nvram.get('format') == 'qcow2' else 'fd'}"
        if nvram.text and Path(nvram.text) != expected:
            yield phrase(
                "its UEFI variables are not in {path} (copy them there, then virsh edit {name})",
                path=expected,
                name=name,
            )
