"""Imports the configuration of a VM without a host, and returns the notes and the definition of the new VM."""

from __future__ import annotations

import asyncio
import re
from types import SimpleNamespace
from typing import NamedTuple
from xml.etree.ElementTree import SubElement, fromstring, tostring

import msgspec

from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.source import SourceDisk
from girginosvm.core.host.host_types import Acceleration, DiskSpec, DomainSpec, Firmware, NicSpec
from girginosvm.core.parsing.units import GIB
from girginosvm.daemon.converter import esxi, libvirt_domain, proxmox
from girginosvm.features.transfer.vm_import.fields import ImportChoices
from girginosvm.features.transfer.vm_import.kept_settings import choose_kept
from girginosvm.features.transfer.vm_import.plan import plan_hardware
from girginosvm.hypervisor.libvirt.domain_xml import domain_xml
from girginosvm.hypervisor.storage.image_files.ovf_machine import parse_machine
from tests.support.import_files import envelope, item
from tests.support.import_sources import MAC, UUID


class Imported(NamedTuple):
    """``definition`` is libvirt's XML. Its element ``stored`` has what only the cluster knows of the VM."""

    definition: str
    notes: frozenset[str]


class _Host:
    """Answers the commands of the readers for one VM that is off, and whose disks have 1 GiB."""

    listed_vms = ()

    def __init__(self, config):
        self._config = config

    async def test(self, *_):
        return True

    async def python(self):
        return "python3"

    async def read_file(self, _):
        return self._config.encode()

    async def output(self, _, descriptor):
        return f'RW 1 VMFS "{descriptor}-flat"'.encode()

    async def shell(self, _, path=""):
        return "512" if path.endswith(".vmdk") else str(GIB)

    async def run(self, *argv):
        return SimpleNamespace(status=0, output=b"Name: web\nState: shut off" if "dominfo" in argv else b"")

    async def text(self, program, *argv):
        if program == "qemu-img":
            return msgspec.json.encode([{"filename": name, "virtual-size": GIB} for name in ("top", "base")]).decode()
        if program == "virsh":
            return "/volume" if "vol-path" in argv else self._config
        return "status: stopped" if program == "qm" else f"/{argv[-1]}"


def expand(text):
    """Return the words of a text. As in a shell, ``a{b,c}`` stands for ``ab`` and ``ac``; ``~`` is a blank."""
    words = []
    for word in text.split():
        found = re.search(r"\{([^{}]*)\}", word)
        parts = found[1].split(",") if found else ()
        words += [each for part in parts for each in expand(word.replace(found[0], part, 1))] or [word]
    return words


def _lines(text, template):
    return "".join(template.format(*word.replace("~", " ").split("=", 1)) for word in expand(text))


def from_proxmox(settings):
    """``settings`` has words such as ``cores=2``. ``DISK`` and ``NIC`` stand for the usual beginnings of devices."""
    text = f"ostype=l26 virtio0=DISK net0=NIC {settings}"
    text = text.replace("DISK", "local:100/a.raw").replace("NIC", f"virtio={MAC},bridge=vmbr0")
    return _import(asyncio.run(proxmox.describe(_Host(_lines(text, "{}: {}\n")), "100", DiskChoice())))


def from_esxi(settings):
    text = f"memSize=512 sata0:0.present=TRUE sata0:0.fileName=a.vmdk ethernet0.present=TRUE {settings}"
    return _import(asyncio.run(esxi.describe(_Host(_lines(text, '{} = "{}"\n')), "/a.vmx", DiskChoice())))


def from_libvirt(settings):
    """``settings`` is XML. It replaces the usual elements of the same name, except that ``devices`` are added.

    The content and the attributes of a ``disk`` or an ``interface`` at the top go to the first such device."""
    domain = fromstring(
        f"""<domain type='kvm'><name>web</name><memory>524288</memory><os><type arch='x86_64'>hvm</type></os><devices>
        <disk type='file'><source file='/a'/><target dev='vda' bus='virtio'/></disk><interface type='bridge'>
        <mac address='{MAC}'/><source bridge='br0'/><model type='virtio'/></interface></devices></domain>"""
    )
    for given in fromstring(f"<given>{settings}</given>"):
        parent = domain.find(f"devices/{given.tag}" if given.tag in ("disk", "interface") else given.tag)
        if parent is None:
            domain.append(given)
            continue
        replaced = set() if given.tag == "devices" else {each.tag for each in given}
        parent[:] = [*(each for each in parent if each.tag not in replaced), *given]
        parent.text = given.text
        parent.attrib.update(given.attrib)
    return _import(asyncio.run(libvirt_domain.describe(_Host(tostring(domain, "unicode")), "web", DiskChoice())))


def ovf_keys(text):
    """Return words such as ``firmware=efi`` as settings of VMware."""
    return _lines(text, '<vmw:Config vmw:key="{}" vmw:value="{}"/>')


def from_ovf(settings):
    """``settings`` is XML. Sections go into the VM, and all else into its hardware. It has the disks a and b."""
    is_section = re.match(r"<\w+Section", settings)
    hardware = ("" if is_section else settings) + item(4, VirtualQuantity=512)
    system = f"<VirtualHardwareSection>{hardware}</VirtualHardwareSection>{settings if is_section else ''}"
    vm, files = parse_machine(envelope(("a", "b"), system))
    disks = tuple(SourceDisk(name=file.name, path=f"/{file.name}", format="vmdk", size_bytes=GIB) for file in files)
    return _import(msgspec.structs.replace(vm, disks=disks))


def _import(source):
    kept, losses = choose_kept(source, can_keep=True, level=5)
    hardware = plan_hardware(source, ImportChoices(name="web", pool="default"))
    options, serials = hardware.options, dict(kept.disk_serials)
    disks = tuple(
        DiskSpec(disk.path, disk.format, f"vd{'abcdefgh'[n]}", options.disk_bus, serials.get(n, ""))
        for n, disk in enumerate(source.disks)
    )
    nics = tuple(
        NicSpec(nic.mac, nic.network, f"tap{n}", is_connected=kept.link(n).is_connected)
        for n, nic in enumerate(source.nics)
    )
    spec = DomainSpec(
        **dict.fromkeys(("serial_log", "serial_socket", "vnc_socket"), "/file"),
        **{name: getattr(options, name) for name in ("secure_boot", "tpm", "os", "nic_model")},
        **{name: getattr(kept, name) for name in ("limits", "smbios_uuid", "nested")},
        id=UUID.replace("5e", "00"),
        name="web",
        generation=1,
        vcpu=hardware.vcpu,
        memory_bytes=hardware.memory_bytes,
        firmware=Firmware(hardware.firmware),
        acceleration=Acceleration.KVM,
        disks=disks,
        nics=nics,
        boot_targets=tuple(disks[n].target for n in kept.boot_disks),
    )
    domain = fromstring(domain_xml(spec))
    stored = {
        "name": source.name,
        "tags": " ".join(kept.tags),
        "notes": kept.notes,
        "locked": kept.delete_protection,
        "start": kept.start_order and f"{kept.start_order.rank} {kept.start_order.delay_s}",
        "vlans": " ".join(link.vlans for link in kept.links),
        "addresses": " ".join(address for nic in source.nics for address in nic.addresses),
        "nested": kept.nested,
        "uuid": kept.smbios_uuid,
    }
    SubElement(domain, "stored", {name: str(value) for name, value in stored.items()})
    return Imported(tostring(domain, "unicode"), frozenset(note.text for note in (*hardware.remarks, *losses)))
