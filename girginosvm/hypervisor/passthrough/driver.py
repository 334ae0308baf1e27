"""Reads the PCI and USB devices of a real host from sysfs."""

from __future__ import annotations

import asyncio
import re
from collections import defaultdict
from collections.abc import Collection, Iterable
from functools import cache
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from girginosvm.core.passthrough import USB_PREFIX, ScannedDevice
from girginosvm.hypervisor.disks.block_devices import SYSFS, read_number, read_text
from girginosvm.hypervisor.net import iproute
from girginosvm.hypervisor.passthrough.rules import Hardware, assess

_PCI_NAMES: Final = (Path("/usr/share/hwdata/pci.ids"), Path("/usr/share/misc/pci.ids"))
_USB_PORT: Final = re.compile(r"\d+-[\d.]+")
_ROOT_BUS: Final = re.compile(r"pci[0-9a-f]+:[0-9a-f]+")
_USB_HUB: Final = "09"
_MAX_NAME_LENGTH: Final = 80


class SysfsPassthrough:
    """The driver ``Passthrough``."""

    def __init__(self) -> None:
        self._with_address: set[str] = set()

    async def scan(self, uplink: str, *, detaches: bool = False) -> tuple[ScannedDevice, ...]:
        """See ``Passthrough``. NetworkManager takes the addresses from a card while that has no carrier."""
        self._with_address = {
            link["ifname"]
            for link in await iproute.show("address")
            if link.get("addr_info") or (link["ifname"] in self._with_address and "NO-CARRIER" in link["flags"])
        }
        return assess(await asyncio.to_thread(read_hardware, SYSFS, {*self._with_address, uplink}), detaches=detaches)


def read_hardware(sysfs: Path, in_use: Collection[str]) -> list[Hardware]:
    """Return all PCI devices, and the USB devices that are no hubs. ``in_use`` names network interfaces."""
    usb = [
        path
        for path in sysfs.glob("bus/usb/devices/*")
        if _USB_PORT.fullmatch(path.name) and read_text(path / "bDeviceClass") not in ("", _USB_HUB)
    ]
    plugged = _by_parent(usb)
    # With multipath, the disks of an NVMe controller are not below it, and a path that is down has none.
    disks = _by_parent(
        path for kind in ("block", "nvme", "fc_host", "sas_host") for path in sysfs.glob(f"class/{kind}/*")
    )
    # Bonds, bridges and VLANs are the upper devices of their ports.
    interfaces = _by_parent(
        path for path in sysfs.glob("class/net/*") if path.name in in_use or any(path.glob("upper_*"))
    )
    found = {path.name: _read_pci(path, plugged[path.name]) for path in sysfs.glob("bus/pci/devices/*")}
    found |= {path.name: _read_usb(path) for path in usb}
    return [
        replace(each, disks=tuple(disks[name]), used_interfaces=tuple(interfaces[name])) for name, each in found.items()
    ]


def _by_parent(links: Iterable[Path]) -> defaultdict[str, list[str]]:
    """Return the names of these devices by the name of each device through which the host reaches them."""
    names = defaultdict(list)
    for link in sorted(links):
        for parent in link.resolve().parent.parts:
            names[parent].append(link.name)
    return names


def _link_name(link: Path) -> str:
    try:
        return link.readlink().name
    except OSError:
        return ""


def _read_pci(path: Path, usb_ports: list[str]) -> Hardware:
    vendor, product, pci_class = (read_text(path / name).removeprefix("0x") for name in ("vendor", "device", "class"))
    group = _link_name(path / "iommu_group")
    ports = list(path.glob("physfn/net/*"))
    is_isolated = group and read_text(path / "iommu_group/name") != "vfio-noiommu"
    return Hardware(
        address=path.name,
        hardware_id=f"{vendor}:{product}",
        name=_pci_name(vendor, product)[:_MAX_NAME_LENGTH],
        pci_class=pci_class,
        driver=_link_name(path / "driver"),
        iommu_group=int(group) if is_isolated else None,
        card=_link_name(path / "physfn"),
        lacks_link=bool(ports) and not any(read_number(port / "carrier") for port in ports),
        virtual_functions=read_number(path / "sriov_numvfs"),
        is_console=bool(read_number(path / "boot_vga")),
        is_onboard=_ROOT_BUS.fullmatch(path.resolve().parent.name) is not None,
        usb_devices=tuple(USB_PREFIX + port for port in usb_ports),
    )


def _read_usb(path: Path) -> Hardware:
    network_drivers = (_link_name(net.parent / "driver") for net in path.glob(f"{path.name}:*/net"))
    return Hardware(
        address=USB_PREFIX + path.name,
        hardware_id=f"{read_text(path / 'idVendor')}:{read_text(path / 'idProduct')}",
        name=f"{read_text(path / 'manufacturer')} {read_text(path / 'product')}".strip()[:_MAX_NAME_LENGTH],
        driver=max(network_drivers, default=""),
        usb_number=read_number(path / "devnum"),
        is_claimed=any(_link_name(interface / "driver") == "usbfs" for interface in path.glob(f"{path.name}:*")),
    )


@cache
def _pci_name(vendor: str, product: str) -> str:
    """Return the names of vendor and product, as far as the host's copy of the PCI ID database has them."""
    text = next((path.read_text("utf-8", "replace") for path in _PCI_NAMES if path.exists()), "")
    section = re.search(rf"\n{vendor}  (.+)((?:\n[\t#].*)*)", text)
    if section is None:
        return ""
    line = re.search(rf"\n\t{product}  (.+)", section[2])
    return f"{section[1]} {line[1]}" if line else section[1]
