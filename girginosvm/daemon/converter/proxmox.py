"""Describes a VM of Proxmox VE from its configuration file, qm.conf(5)."""

from __future__ import annotations

import contextlib
import ipaddress
import re
from typing import Final
from urllib.parse import unquote

from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.nic_places import NicPlace, proxmox_place
from girginosvm.core.converter.remote_jobs import ListedVm
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import SourceDisk, SourceNic
from girginosvm.core.errors import Conflict, NotFound, Problem
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.converter import values
from girginosvm.daemon.converter.disks import describe_disk
from girginosvm.daemon.converter.proxmox_settings import is_on, is_windows, read_settings
from girginosvm.daemon.converter.source_host import SourceHost

_BUSES: Final = ("ide", "scsi", "virtio", "sata")  # in the order in which Proxmox looks for a boot disk
_OTHER_DEVICES: Final = re.compile(r"(hostpci|usb|unused|virtiofs|parallel)[0-9]+")
_WRITING_LOCKS: Final = ("create", "clone", "rollback")
# Proxmox deactivates LVM volumes and unmaps RBD devices when their VM stops. pvesm has no command to undo that.
_STORAGE_CALL: Final = (
    "perl -MPVE::Storage -e 'PVE::Cluster::cfs_update(); PVE::Storage::{}(PVE::Storage::config(), [@ARGV])' \"$1\""
)
_ACTIVATE: Final = _STORAGE_CALL.format("activate_volumes")
_DEACTIVATE: Final = 'qm status "$2" | grep -q stopped && ' + _STORAGE_CALL.format("deactivate_volumes")
_READ_HA_RESOURCES: Final = "cat /etc/pve/ha/resources.cfg 2>/dev/null || true"
_LIST_VMS: Final = """cd /etc/pve/qemu-server || exit
for file in *.conf /etc/pve/lxc/*.conf; do
printf '%s %s\\n' "${file##*/}" "$(grep -aEsm1 '^(host)?name:' "$file")"; done"""


async def list_vms(host: SourceHost) -> list[ListedVm]:
    """List the VMs of a node of Proxmox, and its containers, so that users see what stays behind."""
    found = re.findall(r"(?m)^([1-9][0-9]{2,8})\.conf(?: \w+:(.*))?", await host.shell(_LIST_VMS))
    return [ListedVm(vmid, values.printable(name) or f"vm-{vmid}", vmid) for vmid, name in found]


async def describe(host: SourceHost, vmid: str, choice: DiskChoice) -> DescribedVm:
    """Describe the VM with this ID. Its volumes stay active until the connection ends."""
    try:
        config, sections = _parse(await host.read_file(f"/etc/pve/qemu-server/{vmid}.conf"))
    except NotFound:
        raise await _not_here(host, vmid) from None
    if config.get("arch", "x86_64") != "x86_64":
        raise values.not_understood(f"arch: {config['arch']}")
    if config.get("lock") in _WRITING_LOCKS:
        raise Conflict(
            "import-source-running",
            phrase("Proxmox is working on the disks of VM {id} ({lock})", id=vmid, lock=config["lock"]),
            hint=phrase("wait until that task has ended"),
        )
    drives = {key: _options(config[key], "file") for bus in _BUSES for key in _numbered(config, bus)}
    present, interfaces = [key for key, drive in drives.items() if _is_disk(drive)], _numbered(config, "net")
    values.check_counts(present, interfaces)
    tried = _boot_order(config, present, interfaces)
    first = next((name for name in tried if name in present), None)
    present.sort(key=lambda name: name != first)
    names = [present[position] for position in choice.positions(present)]
    settings = read_settings(
        config, {name: drives[name] for name in names}, {key: _options(config[key], "model") for key in interfaces}
    )
    settings.keep_boot_order(tried, names)
    settings.keep_uuid(uuid := _options(config.get("smbios1", "")).get("uuid", ""))
    if tried and tried[0] in interfaces:
        settings.lose(f"boot.{tried[0]}")
    vcpu = _count(config, "vcpus") if "vcpus" in config else _count(config, "sockets") * _count(config, "cores")
    places = tuple(_place(config, key) for key in interfaces)
    settings.note_sockets(vcpu, _count(config, "cores"), is_windows=is_windows(config))
    settings.note_devices((name.rstrip("0123456789") for name in names), (place.model for place in places))
    is_uefi = config.get("bios") == "ovmf"
    # Linux has the drivers of all virtio disks at hand. Windows loads only the one that it has booted from.
    is_linux_on_scsi = (
        config.get("ostype") == "l26" and names[0].startswith("scsi") and "virtio" in config.get("scsihw", "")
    )
    return DescribedVm(
        platform="proxmox",
        name=values.printable(config.get("name", f"vm-{vmid}")),
        identity=values.printable(uuid),
        vcpu=vcpu,
        memory_bytes=_count(_options(config.get("memory", "512"), "current"), "current") * MIB,
        firmware="uefi" if is_uefi else "bios",
        has_secure_boot=is_uefi and is_on(_options(config.get("efidisk0", "")).get("pre-enrolled-keys")),
        has_tpm="tpmstate0" in config,
        os="windows" if is_windows(config) else "linux",
        has_virtio_disk=names[0].startswith("virtio") or is_linux_on_scsi,
        has_virtio_nic=any(re.search(r"(^|,|model=)virtio\b", config[key]) for key in interfaces),
        disks=tuple([await _disk(host, vmid, name, drives[name]) for name in names]),
        is_running="vmstate" in config or await host.text("qm", "status", vmid) != "status: stopped",
        nics=tuple(_nic(config, key) for key in interfaces),
        remarks=(
            *_remarks(config, sections, drives),
            *_ha_remarks(await host.shell(_READ_HA_RESOURCES), vmid),
            *([values.renamed_disks_remark()] if is_linux_on_scsi else []),
            *settings.remarks(),
        ),
        kept=settings.kept,
        disk_names=tuple(present),
        nic_places=places,
        disk_storages=tuple(values.first_match(r"([a-zA-Z][\w.-]*):", drives[name].get("file", "")) for name in names),
    )


def _parse(data: bytes) -> tuple[dict[str, str], list[str]]:
    """Return the present settings, and the names of the sections that follow them. Comments are the notes."""
    config: dict[str, str] = {}
    sections, notes = [], []
    for line in map(str.strip, data.decode("utf-8-sig", errors="replace").split("\n")):
        if line.startswith("["):
            sections.append(line.strip("[]").lower())
        elif not sections and line.startswith("#"):
            notes.append(line[1:])
        elif not sections and (setting := re.fullmatch(r"([a-z][\w-]*):(.+)", line)):
            config[setting[1]] = setting[2].strip()
    config["description"] = unquote("\n".join((*notes, config.get("description", ""))))
    return config, sections


def _options(text: str, default_key: str = "") -> dict[str, str]:
    """Parse ``value,key=value``."""
    parts = (part.strip().partition("=") for part in text.split(",") if part)
    options = dict((key, value) if sign else (default_key, key) for key, sign, value in parts)
    if "volume" in options:  # another name of the same option
        options["file"] = options["volume"]
    return options


def _count(config: dict[str, str], key: str) -> int:
    return values.number(key, config.get(key, "1"), 2**30)


def _numbered(config: dict[str, str], prefix: str) -> list[str]:
    return sorted((key for key in config if re.fullmatch(prefix + "[0-9]+", key)), key=values.natural_order)


def _is_cloud_init(drive: dict[str, str]) -> bool:
    return bool(re.search(r"[:/](vm-[0-9]+-)?cloudinit(\.\w+)?$", drive.get("file", "")))


def _is_disk(drive: dict[str, str]) -> bool:
    return drive.get("media") != "cdrom" and drive.get("file") not in ("none", "cdrom") and not _is_cloud_init(drive)


def _boot_order(config: dict[str, str], disks: list[str], interfaces: list[str]) -> list[str]:
    """Return the disks and interfaces that the firmware tries, in their order."""
    order = _options(config.get("boot", "")).get("order", config.get("bootdisk", "")).split(";")
    return [name for name in order if name in disks or name in interfaces]


async def _disk(host: SourceHost, vmid: str, name: str, drive: dict[str, str]) -> SourceDisk:
    path = volume = drive.get("file", "")
    disk_format = "raw"
    if not volume.startswith("/"):
        if not re.match(r"[a-zA-Z][\w.-]*:.", volume):
            raise values.not_understood(f"{name}: {volume}")
        path = await host.text("pvesm", "path", volume)
        if path.startswith("/dev/") and not await host.test("-e", path):
            host.clean_up.append(("sh", "-c", _DEACTIVATE, "sh", volume, vmid))
            await host.shell(_ACTIVATE, volume)
    if volume.endswith((".qcow2", ".vmdk")):
        disk_format = volume.rpartition(".")[2]
    return await describe_disk(host, name, path, drive.get("format", disk_format))


def _place(config: dict[str, str], key: str) -> NicPlace:
    options = _options(config[key], "model")
    model = options.get("model") or next((name for name, value in options.items() if values.mac_address(value)), "")
    index = values.number(key, key.removeprefix("net"))
    return proxmox_place(index, values.printable(model), is_q35="q35" in config.get("machine", ""))


def _nic(config: dict[str, str], key: str) -> SourceNic:
    options, ip_config = _options(config[key]), _options(config.get(key.replace("net", "ipconfig"), ""))
    addresses = []
    for family in ("ip", "ip6"):
        with contextlib.suppress(ValueError):  # "dhcp" or "auto"
            addresses.append(str(ipaddress.ip_interface(ip_config.get(family, "")).ip))
    network = options.get("bridge", "user") + (f".{options['tag']}" if "tag" in options else "")
    mac = next(filter(None, map(values.mac_address, options.values())), "")  # its key is the model, or "macaddr"
    return SourceNic(network=values.printable(network), mac=mac, addresses=tuple(addresses))


def _remarks(config: dict[str, str], sections: list[str], drives: dict[str, dict[str, str]]) -> list[Message]:
    media = [key for key, drive in drives.items() if not _is_disk(drive) and drive.get("file") != "none"]
    remarks = values.common_remarks(
        has_snapshots=any(name != "pending" and not name.startswith("special:") for name in sections),
        is_hibernated="vmstate" in config,
        devices=[*media, *filter(_OTHER_DEVICES.fullmatch, config)],
    )
    if "pending" in sections:
        remarks.append(phrase("pending changes of the configuration are not imported"))
    if any(map(_is_cloud_init, drives.values())):
        remarks.append(
            phrase("the cloud-init drive is not imported; disable cloud-init in the guest to keep the guest's settings")
        )
    if is_on(config.get("onboot")):
        remarks.append(values.autostart_remark())
    return remarks


def _ha_remarks(resources: str, vmid: str) -> list[Message]:
    """Warn of a VM that the HA manager starts. A resource is the line ``vm: ID``, and indented options."""
    found = re.search(rf"(?m)^vm:[ \t]*{re.escape(vmid)}[ \t\r]*$((?:\n[ \t].*)*)", resources)
    if found is None or re.search(r"(?m)^[ \t]+state[ \t]+ignored\b", found[1]):
        return []
    return [
        phrase(
            "the source is an HA resource, so Proxmox starts it again after a shutdown from within the guest; remove "
            "it from HA before the shutdown. The new VM is protected only by --protect or the defaults"
        )
    ]


async def _not_here(host: SourceHost, vmid: str) -> Problem:
    found = await host.shell('ls /etc/pve/nodes/*/*/"$1".conf || true', vmid)
    if place := re.match(r"/etc/pve/nodes/([\w.-]{1,64})/qemu-server/", found):
        return NotFound(
            "import-source-missing",
            phrase("VM {id} is on the Proxmox node {node}", id=vmid, node=place[1]),
            hint=phrase("import it from that node"),
        )
    if "/lxc/" in found:
        return Conflict(
            "import-unsupported",
            phrase("{id} is a container, which has no kernel to boot", id=vmid),
            hint=phrase("create a VM, and copy the data of the container into it"),
        )
    files = await host.shell("ls /etc/pve/qemu-server/ || true")
    return values.missing(f"VM {vmid}", re.findall(r"(?m)^([0-9]+)\.conf$", files))
