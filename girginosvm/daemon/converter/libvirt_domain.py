"""Describes a domain of libvirt from its persistent definition, over a read-only connection."""

from __future__ import annotations

import math
import re
from typing import Final
from xml.etree.ElementTree import Element, ParseError, fromstring

from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.nic_places import NicPlace, libvirt_place
from girginosvm.core.converter.remote_jobs import ListedVm
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import SourceDisk, SourceNic
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.converter import values
from girginosvm.daemon.converter.disks import describe_disk
from girginosvm.daemon.converter.libvirt_settings import is_windows, read_settings, vlans_of
from girginosvm.daemon.converter.source_host import SourceHost

_VIRSH: Final = ("virsh", "--readonly", "--connect", "qemu:///system")
_OTHER_DEVICES: Final = {
    "hostdev": "devices/hostdev",
    "filesystem": "devices/filesystem",
    "cdrom": "devices/disk[@device='cdrom']/source",
    "floppy": "devices/disk[@device='floppy']/source",
    "kernel": "os/kernel",
}


async def list_vms(host: SourceHost) -> list[ListedVm]:
    """List the domains. Their names serve as IDs, since only a running one has a number."""
    names = (await host.text(*_VIRSH, "list", "--all", "--name")).split("\n")
    return [ListedVm(values.printable(name), values.printable(name), name) for name in names if name]


async def describe(host: SourceHost, name: str, choice: DiskChoice) -> DescribedVm:
    """Describe the domain with this name or UUID."""
    info = await _domain_info(host, name)
    domain = _parse(await host.text(*_VIRSH, "dumpxml", "--inactive", f"--domain={name}"))
    if (architecture := _attribute(domain, "os/type", "arch")) not in ("x86_64", "i686"):
        raise values.not_understood(f"arch = {architecture}")
    disks = [disk for disk in domain.findall("devices/disk") if disk.get("device", "disk") in ("disk", "lun")]
    disks.sort(key=lambda disk: values.number("boot order", _attribute(disk, "boot", "order") or str(2**32)))
    interfaces = domain.findall("devices/interface")
    values.check_counts(disks, interfaces)
    all_names, tried = list(map(_name, disks)), [_name(disk) for disk in disks if _has(disk, "boot")]
    disks = [disks[position] for position in choice.positions(all_names)]
    settings = read_settings(domain, {_name(disk): disk for disk in disks}, interfaces)
    settings.keep_boot_order(tried, list(map(_name, disks)))
    vcpu = values.number("vcpu", _attribute(domain, "vcpu", "current") or domain.findtext("vcpu", "1"))
    settings.note_sockets(vcpu, _vcpus_per_socket(domain), is_windows=is_windows(domain))
    bus = _attribute(disks[0], "target", "bus")
    controller = _attribute(domain, "devices/controller[@type='scsi']", "model")
    is_linux_on_scsi = not is_windows(domain) and bus == "scsi" and controller.startswith("virtio")
    is_hibernated = info.get("Managed save") == "yes"
    remarks = values.common_remarks(
        has_snapshots=bool((await host.run(*_VIRSH, "snapshot-list", "--name", f"--domain={name}")).output.strip()),
        is_hibernated=is_hibernated,
        devices=[kind for kind, path in _OTHER_DEVICES.items() if _has(domain, path)],
    )
    if is_linux_on_scsi:
        remarks.append(values.renamed_disks_remark())
    if info.get("Autostart") == "enable":
        remarks.append(values.autostart_remark())
    return DescribedVm(
        platform="libvirt",
        name=values.printable(domain.findtext("name", name)),
        identity=values.printable(domain.findtext("uuid", "")),
        vcpu=vcpu,
        memory_bytes=values.number("memory", domain.findtext("memory", "0")) * 1024,  # libvirt always prints KiB
        firmware="uefi" if _has(domain, "os[@firmware='efi']") or _has(domain, "os/loader[@type='pflash']") else "bios",
        has_secure_boot=_has_secure_boot(domain),
        has_tpm=_has(domain, "devices/tpm"),
        os="windows" if is_windows(domain) else "linux",
        has_virtio_disk=bus == "virtio" or is_linux_on_scsi,
        has_virtio_nic=any(_attribute(nic, "model", "type").startswith("virtio") for nic in interfaces),
        is_running=is_hibernated or info.get("State") != "shut off",
        disks=tuple([await _disk(host, disk) for disk in disks]),
        nics=tuple(map(_nic, interfaces)),
        remarks=(*remarks, *settings.remarks()),
        kept=settings.kept,
        disk_names=tuple(all_names),
        nic_places=tuple(map(_place, interfaces)),
        disk_storages=tuple(map(_storage, disks)),
        whole_networks=tuple(_network(each, "") if _port_group(each) else "" for each in interfaces),
    )


async def _missing(host: SourceHost, name: str) -> NotFound:
    listing = await host.run(*_VIRSH, "list", "--all", "--name")
    return values.missing(f"VM {name}", listing.output.decode(errors="replace").splitlines())


async def _domain_info(host: SourceHost, name: str) -> dict[str, str]:
    answer = await host.run(*_VIRSH, "dominfo", f"--domain={name}")
    if answer.status:
        raise await _missing(host, name) if "failed to get domain" in answer.errors else answer.failure("virsh")
    lines = (line.partition(":") for line in answer.output.decode(errors="replace").split("\n"))
    info = {key: value.strip() for key, _, value in lines}
    if name not in (info.get("Name"), info.get("UUID")):  # virsh takes a number for the ID of a running domain
        raise await _missing(host, name)
    if info.get("Persistent") == "no":
        raise Conflict(
            "import-unsupported",
            phrase("libvirt forgets the transient domain {name} when it is shut down", name=name),
            hint=phrase("make it persistent with virsh dumpxml and virsh define"),
        )
    return info


def _parse(text: str) -> Element:
    # Entities can only be declared before the root element.
    if not text.startswith("<domain"):
        raise values.not_understood(text)
    try:
        return fromstring(text)
    except ParseError as error:
        raise values.not_understood(f"XML: {error}") from error


def _has(element: Element, path: str) -> bool:
    return element.find(path) is not None


def _attribute(element: Element, path: str, *names: str) -> str:
    """Return the first of these attributes that the element at ``path`` has, or nothing."""
    found = element.find(path)
    return "" if found is None else next((found.attrib[name] for name in names if name in found.attrib), "")


def _has_secure_boot(domain: Element) -> bool:
    """A loader that is "secure" checks signatures only if its variables have keys."""
    if enrolled := _attribute(domain, "os/firmware/feature[@name='enrolled-keys']", "enabled"):
        return enrolled == "yes"
    return bool(re.search(r"\.(ms|secboot)\.", _attribute(domain, "os/nvram", "template")))


def _vcpus_per_socket(domain: Element) -> int:
    counts = (_attribute(domain, "cpu/topology", name) or "1" for name in ("dies", "clusters", "cores", "threads"))
    return math.prod(values.number("topology", count) for count in counts)


def _name(disk: Element) -> str:
    return values.printable(_attribute(disk, "target", "dev"))


def _storage(disk: Element) -> str:
    directory = _attribute(disk, "source", "file", "dev").rpartition("/")[0]
    return values.printable(_attribute(disk, "source", "pool") or directory)


async def _disk(host: SourceHost, disk: Element) -> SourceDisk:
    name, kind = _name(disk), disk.get("type", "")
    for feature in ("encryption", "slices"):
        if _has(disk, f".//{feature}"):
            raise values.unsupported_disk(name, feature)
    if kind == "volume":
        pool, volume = _attribute(disk, "source", "pool"), _attribute(disk, "source", "volume")
        path = await host.text(*_VIRSH, "vol-path", f"--pool={pool}", f"--vol={volume}")
    elif kind in ("file", "block"):
        path = _attribute(disk, "source", "file", "dev")
    else:
        raise values.unsupported_disk(name, _attribute(disk, "source", "protocol") or kind)
    backing_files = [_attribute(file, ".", "file", "dev") for file in disk.findall(".//backingStore/source")]
    return await describe_disk(host, name, path, _attribute(disk, "driver", "type") or "raw", backing_files)


def _place(interface: Element) -> NicPlace:
    model = values.printable(_attribute(interface, "model", "type"))
    address = [_attribute(interface, "address[@type='pci']", name) for name in ("bus", "slot", "function")]
    if not all(re.fullmatch("0x[0-9a-f]{1,2}", part) for part in address):
        return NicPlace(model=model)
    bus, slot, function = (int(part, 16) for part in address)
    return libvirt_place(bus, slot, function, model)


def _port_group(interface: Element) -> str:
    return _attribute(interface, "source", "portgroup")


def _network(interface: Element, port_group: str) -> str:
    """Each port group and each VLAN is a network of its own, as in ``trunk.dmz`` or ``br0.20``."""
    network = _attribute(interface, "source", "network", "bridge", "dev") or interface.get("type", "")
    return values.printable(".".join(filter(None, (network, port_group, vlans_of(interface)[0]))))


def _nic(interface: Element) -> SourceNic:
    mac = values.mac_address(_attribute(interface, "mac", "address"))
    return SourceNic(network=_network(interface, _port_group(interface)), mac=mac)
