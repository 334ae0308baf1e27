"""The domain XML of a warm standby: that of its VM without the writable disks, and with a metadata element."""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

import msgspec

from girginosvm.core.host.warm_standbys import WARM_STANDBY_URI

MARK_KEY: Final = "girginosvm-warm-standby"
_TAG: Final = "standby"

ET.register_namespace(MARK_KEY, WARM_STANDBY_URI)


class Mark(msgspec.Struct, frozen=True):
    """The content of the metadata element. It is empty until QEMU runs, and always in the persistent definition.

    ``disks`` are the elements of the disks to attach, and ``files`` the versions of the files that QEMU has opened."""

    fingerprint: str = ""
    disks: tuple[str, ...] = ()
    files: dict[str, str] = {}


def mark_text(mark: Mark) -> str:
    """Return the element for virDomainSetMetadata."""
    element = ET.Element(_TAG)
    element.text = msgspec.json.encode(mark).decode()
    return ET.tostring(element, encoding="unicode")


def read_mark(text: str) -> Mark:
    """Parse the element. One that cannot be read counts as empty, so that its warm standby is replaced."""
    try:
        return msgspec.json.decode(ET.fromstring(text).text or "", type=Mark)
    except ET.ParseError, msgspec.MsgspecError:
        return Mark()


def with_mark(definition: str) -> str:
    """Return the definition of a VM with the element that makes it a warm standby."""
    root = ET.fromstring(definition)
    for metadata in root.iterfind("metadata"):
        ET.SubElement(metadata, f"{{{WARM_STANDBY_URI}}}{_TAG}").text = "{}"
    return ET.tostring(root, encoding="unicode")


def split_disks(definition: str) -> tuple[str, tuple[str, ...]]:
    """Return a definition that libvirt has completed without its writable disks, and the elements of these disks.

    All devices keep their PCI addresses. A disk that is attached later boots only with a boot order of its own, and
    libvirt accepts that only if another device had one at the start. So the seed gets the last place."""
    root = ET.fromstring(definition)
    platform, devices = root.find("os"), root.find("devices")
    assert platform is not None
    assert devices is not None
    writable = [disk for disk in devices.iterfind("disk") if disk.find("readonly") is None]
    drives = devices.findall("disk[@device='cdrom']")
    seeds = devices.findall("disk[@device='disk'][readonly]")
    in_order = [
        disk for boot in platform.iterfind("boot") for disk in (writable if boot.get("dev") == "hd" else drives)[:1]
    ]
    for order, disk in enumerate((*in_order, *seeds), len(devices.findall("disk/boot")) + 1):
        ET.SubElement(disk, "boot", order=str(order))
    for boot in platform.findall("boot"):
        platform.remove(boot)
    for disk in writable:
        devices.remove(disk)
    return ET.tostring(root, encoding="unicode"), tuple(ET.tostring(disk, encoding="unicode") for disk in writable)


def opened_files(live_definition: str) -> list[str]:
    """Return the files of which a QEMU keeps the content that they had at its start, and QEMU's own program."""
    root = ET.fromstring(live_definition)
    programs = (root.findtext(path) for path in ("devices/emulator", "os/loader", "os/nvram"))
    disks = (source.get("file") for source in root.iterfind("devices/disk/source"))
    return [path for path in (*programs, *disks) if path]
