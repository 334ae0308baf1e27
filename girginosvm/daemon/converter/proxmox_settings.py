"""Knows which settings of qm.conf(5) an import takes, and which of the others are harmless."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import unquote

from msgspec.structs import replace

from girginosvm.core.converter.settings import Known, Settings, StartPlace
from girginosvm.core.parsing.units import MIB

Devices = Mapping[str, Mapping[str, str]]  # the options of each device

_MAX_DELAY_S: Final = 3000  # below the longest wait of our start order
_KNOWN: Final = Known(
    # These are taken.
    r"name arch bios boot bootdisk cores sockets vcpus memory ostype scsihw description tags protection startup",
    r"(ide|sata|scsi|virtio|net|ipconfig)\d+ efidisk0 smbios1=uuid=[^,]*",
    # These have remarks of their own. The second line is the content of the cloud-init drive.
    r"(hostpci|usb|unused|virtiofs|parallel)\d+ tpmstate0=\S*version=v2\.0\S* onboot parent vmstate running\S*",
    r"ci(user|password|type|custom|upgrade) sshkeys nameserver searchdomain",
    # Our VMs have the same, or the setting is only about the work of Proxmox itself.
    r"agent rng0=\S*/dev/u?random tablet=1 serial0=socket vga=std acpi=1 kvm=1 numa=0 balloon=0 template=0 freeze=0",
    r"reboot=1 hotplug keyboard=en-us meta digest lock vmgenid vmstatestorage migrate_speed migrate_downtime autostart",
    # An old boot order has a letter for each kind of device, and n is the network.
    but=r"boot=(legacy=)?[ad]*n\w* rng0=\S*(max_bytes|period)\S* "
    r"agent=\S*(type=isa|freeze-fs[\w-]*=(0|no|off|false))\S*",
)
_KNOWN_OF_DISK: Final = Known(
    "file volume format size media iops mbps serial",
    "aio cache=(none|writeback|unsafe) discard detect_zeroes iothread queues replicate",
    "ssd=0 backup=1 ro=0 shared=0 snapshot=0",
)
_KNOWN_OF_INTERFACE: Final = Known(
    r"model [\w-]+=([0-9a-f]{2}:){5}[0-9a-f]{2} bridge tag rate link_down trunks", "queues firewall=0 mtu=1500"
)


def is_on(value: str | None) -> bool:
    """Return whether a switch is on, in any spelling that Proxmox accepts."""
    return (value or "").lower() in ("1", "on", "yes", "true")


def is_windows(config: Mapping[str, str]) -> bool:
    """Return whether the guest is Windows."""
    return config.get("ostype", "").startswith("w")


def read_settings(config: Mapping[str, str], disks: Devices, interfaces: Devices) -> Settings:
    """Sort the settings of a VM and of the devices that it takes along. A megabyte of Proxmox is one MiB."""
    settings = Settings()
    settings.lose_unknown(config, _KNOWN)
    if is_windows(config) and config.get("vmgenid", "0") != "0":  # Windows learns from it that it was restored
        settings.lose("vmgenid")
    settings.keep_nesting(bool(re.search(r"[=;]\+(nested-virt|svm|vmx)([;,]|$)", config.get("cpu", ""))))
    settings.keep_labels(
        notes=config.get("description", ""),
        tags=re.findall(r"[^;,\s]+", config.get("tags", "")),
        delete_protection=is_on(config.get("protection")),
    )
    for name, options in disks.items():
        settings.lose_unknown(options, _KNOWN_OF_DISK, f"{name}.")
    for name, options in interfaces.items():
        settings.lose_unknown(options, _KNOWN_OF_INTERFACE, f"{name}.")
        is_connected = not is_on(options.get("link_down"))
        settings.keep_link(is_connected=is_connected, vlans=options.get("trunks", ""), name=f"{name}.trunks")
    settings.keep_serials({name: unquote(serial) for name, serial in _of_each(disks, "serial").items()})
    settings.keep_limit("disk_iops", _of_each(disks, "iops"))
    settings.keep_limit("disk_mib_s", _of_each(disks, "mbps"))
    settings.keep_limit("network_mbit_s", _of_each(interfaces, "rate"), 8 * MIB / 10**6)
    _keep_start_order(settings, config)
    return settings


def _keep_start_order(settings: Settings, config: Mapping[str, str]) -> None:
    """Proxmox starts the VMs that have no order after all others."""
    found: dict[str, int] = {}
    for part in filter(None, config.get("startup", "").replace(" ", "").split(",")):
        if option := re.fullmatch(r"(?:(order|up)=)?([0-9]{1,9})", part):
            found[option[1] or "order"] = int(option[2])
        else:
            settings.lose(f"startup.{part.partition('=')[0]}")
    if found.get("up", 0) > (_MAX_DELAY_S if "order" in found else 0):
        del found["up"]
        settings.lose("startup.up")
    if "order" in found or is_on(config.get("onboot")):
        settings.kept = replace(settings.kept, start_order=StartPlace(found.get("order"), found.get("up", 0)))


def _of_each(devices: Devices, option: str) -> dict[str, str]:
    return {f"{name}.{option}": options.get(option, "") for name, options in devices.items()}
