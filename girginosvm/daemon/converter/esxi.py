"""Describes a VM of ESXi from its vmx file and the descriptors of its disks."""

from __future__ import annotations

import codecs
import posixpath
import re
from typing import Final

from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.nic_places import NicPlace, esxi_place
from girginosvm.core.converter.remote_jobs import ListedVm
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import SourceDisk, SourceNic
from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.converter import values
from girginosvm.daemon.converter.disks import describe_disk, write_stamp
from girginosvm.daemon.converter.esxi_settings import is_windows, read_settings
from girginosvm.daemon.converter.source_host import SourceHost

_BUSES: Final = ("scsi", "sata", "nvme", "ide")
_OTHER_DEVICES: Final = re.compile(r"(pcipassthru|serial|parallel|nvdimm)[0-9:]+")
_EXTENT: Final = re.compile(r'^(?:RW|RDONLY|NOACCESS) +([0-9]+) +(\w+)(?: +"([^"\n]*)" *([0-9]*))?', re.MULTILINE)
_NETWORK_KEYS: Final = ("dvs.portgroupid", "networkname", "opaquenetwork.id")  # the last is a segment of NSX
_MAX_DESCRIPTOR_BYTES: Final = 65536
_SECTOR_BYTES: Final = 512
# Columns are at least three blanks apart. Names and paths can have brackets, blanks and ".vmx" in them.
_LISTED_VM: Final = re.compile(r"([0-9]+) +(\S.*?|)  \[([^\[\]]+)\] (\S(?:(?!   \[).)*?\.vmx)(?:  | *$)")
# The name of a datastore is a link to the directory with its UUID.
_LIST_VMS: Final = 'for store in /vmfs/volumes/*; do test -L "$store" && ls "$store"/*/*.vmx; done; true'
_NAME_STORE: Final = """for store in /vmfs/volumes/*; do
if test -L "$store" && test "$store" -ef "/vmfs/volumes/$1"; then printf %s "${store##*/}"; break; fi; done"""


async def list_vms(host: SourceHost) -> list[ListedVm]:
    """Ask ESXi, which lists a VM as ``7  web  [datastore] web/web.vmx``. An invalid one has no path."""
    if host.listed_vms is not None:
        return host.listed_vms
    text = await host.shell("vim-cmd vmsvc/getallvms 2>&1")
    rows = (_LISTED_VM.match(line[:1000]) for line in text.split("\n"))
    found = [ListedVm(row[1], values.printable(row[2]), f"/vmfs/volumes/{row[3]}/{row[4]}") for row in rows if row]
    return [*found, *(ListedVm(vmid, f"vm-{vmid}", "") for vmid in re.findall(r"invalid VM '([0-9]{1,9})'", text))]


async def describe(host: SourceHost, path: str, choice: DiskChoice) -> DescribedVm:
    """Describe the VM with this vmx file."""
    if not await host.test("-f", path):
        raise values.missing(path, (await host.shell(_LIST_VMS)).splitlines())
    config = _settings(await host.read_file(path))
    present = (key for key, value in config.items() if key.endswith(".present") and value.lower() == "true")
    devices = sorted((key.removesuffix(".present") for key in present), key=values.natural_order)
    drives = [name for bus in _BUSES for name in devices if re.fullmatch(bus + "[0-9]+:[0-9]+", name)]
    others = {name: None for name in drives if not config.get(f"{name}.filename", "").lower().endswith(".vmdk")}
    tried = config.get("bios.hddorder", "").lower().replace(" ", "").split(",")
    all_names = sorted((name for name in drives if name not in others), key=lambda name: name != tried[0])
    interfaces = [name for name in devices if re.fullmatch("ethernet[0-9]+", name)]
    values.check_counts(all_names, interfaces)
    names = [all_names[position] for position in choice.positions(all_names)]
    settings = read_settings(config, names, interfaces)
    disks = [await _disk(host, name, _beside(path, config[f"{name}.filename"])) for name in names]
    is_hibernated = bool(config.get("checkpoint.vmstate"))
    is_uefi = config.get("firmware", "").lower() == "efi"
    settings.keep_boot_order([*tried, *names], names)  # its firmware also tries the disks that it does not name
    vcpu, cores = values.number("numvcpus", config.get("numvcpus", "1")), config.get("cpuid.corespersocket", "1")
    if re.fullmatch("[1-9][0-9]{0,3}", cores):  # with 0, ESXi chooses at each start
        settings.note_sockets(vcpu, int(cores), is_windows=is_windows(config))
    left_behind = [*others, *filter(_OTHER_DEVICES.fullmatch, devices)]
    return DescribedVm(
        platform="esxi",
        name=values.printable(config.get("displayname") or posixpath.basename(path)[:-4]),
        identity=values.printable(config.get("uuid.bios", "")),
        vcpu=vcpu,
        memory_bytes=values.number("memSize", config.get("memsize", "0"), 2**30) * MIB,
        firmware="uefi" if is_uefi else "bios",
        has_secure_boot=is_uefi and config.get("uefi.secureboot.enabled", "").lower() == "true",
        has_tpm="vtpm" in devices,
        os="windows" if is_windows(config) else "linux",
        is_running=is_hibernated or await _is_powered_on(host, path) or await _is_locked(host, disks[0]),
        disks=tuple(disks),
        nics=tuple(_nic(config, name) for name in interfaces),
        remarks=(
            *values.common_remarks(has_snapshots=False, is_hibernated=is_hibernated, devices=left_behind),
            *settings.remarks(),
        ),
        kept=settings.kept,
        disk_names=tuple(all_names),
        nic_names=tuple(interfaces),
        nic_places=tuple(_place(config, name) for name in interfaces),
        disk_storages=tuple([await _datastore(host, disk) for disk in disks]),
    )


async def _datastore(host: SourceHost, disk: SourceDisk) -> str:
    """A vmx file names other datastores by their UUIDs."""
    store = values.first_match(r"/vmfs/volumes/([^/]+)/", disk.path)
    return values.printable(await host.shell(_NAME_STORE, store)) or store


def _encoding(data: bytes) -> str:
    declared = re.search(rb'(?im)^\.?encoding *= *"([\w-]{1,40})"', data)
    name = declared[1].decode() if declared else "utf-8"
    try:
        b"\xff".decode(name, errors="replace")
    except LookupError, UnicodeError:
        raise values.not_understood(f"encoding = {name}") from None
    return name


def _settings(data: bytes) -> dict[str, str]:
    """Return the settings with keys in lower case. ``|22`` in a value is a byte in hexadecimal."""
    encoding, settings = _encoding(data), {}
    # Escapes are resolved after decoding, because a character of Shift JIS or GBK can end in the byte of "|".
    for line in data.removeprefix(codecs.BOM_UTF8).decode(encoding, errors="replace").split("\n"):
        if found := re.match(r'([\w.:-]+)\s*=\s*(?:"([^"]*)"|([^\s#]*))', line.strip()):
            settings[found[1].lower()] = re.sub(
                r"(?:\|[0-9a-fA-F]{2})+",
                lambda escapes: bytes.fromhex(escapes[0].replace("|", "")).decode(encoding, errors="replace"),
                found[2] or found[3] or "",
            )
    return settings


def _beside(file: str, name: str) -> str:
    return posixpath.join(posixpath.dirname(file), name)


async def _disk(host: SourceHost, name: str, descriptor: str) -> SourceDisk:
    if values.number(descriptor, (await write_stamp(host, descriptor)).split()[0]) > _MAX_DESCRIPTOR_BYTES:
        raise values.unsupported_disk(name, "SPARSE")  # descriptor and data in one file
    data = await host.output("cat", descriptor)
    settings, extents = _settings(data), _EXTENT.findall(data.decode(_encoding(data), errors="replace"))
    if settings.get("parentfilenamehint") or settings.get("parentcid", "ffffffff").lower() != "ffffffff":
        raise Conflict(
            "import-unsupported",
            phrase("disk {name} has snapshots, which only ESXi can read", name=values.printable(name)),
            hint=phrase(
                "delete all snapshots of the VM and consolidate its disks, or export it as OVF and import that"
            ),
        )
    if not extents:
        raise values.not_understood(descriptor)
    if any(key.startswith("encryption") for key in settings) or "crypt" in settings.get("ddb.iofilters", ""):
        raise values.unsupported_disk(name, "VM Encryption")
    sectors, kind, file, offset = extents[0]
    if len(extents) > 1 or kind not in ("VMFS", "FLAT") or offset not in ("", "0") or "://" in file:
        raise values.unsupported_disk(name, f"{settings.get('createtype', kind)}: {file}")
    disk = await describe_disk(host, name, _beside(descriptor, file), "raw")
    if disk.size_bytes < values.number(descriptor, sectors) * _SECTOR_BYTES:
        raise Invalid(
            "import-source-invalid",
            phrase("{path} is shorter than its descriptor says", path=disk.path),
            hint=phrase("check that the VM starts on its own platform"),
        )
    return disk


async def _is_powered_on(host: SourceHost, path: str) -> bool:
    """A datastore has a name and a UUID, so two paths can lead to the same file."""
    for vm in [vm for vm in await list_vms(host) if vm.path.endswith(posixpath.basename(path))][: values.MAX_DEVICES]:
        if await host.test(path, "-ef", vm.path):
            return not (await host.text("vim-cmd", "vmsvc/power.getstate", vm.id)).endswith("Powered off")
    return False


async def _is_locked(host: SourceHost, disk: SourceDisk) -> bool:
    """Return whether a disk is in use, which also shows a VM that runs on another host with the same datastore."""
    read = await host.run("dd", f"if={disk.path}", "count=1")
    return bool(read.status) and "resource busy" in read.errors


def _place(config: dict[str, str], name: str) -> NicPlace:
    slot = config.get(f"{name}.pcislotnumber", "")
    model = values.printable(config.get(f"{name}.virtualdev", "").lower())
    return esxi_place(int(slot) if re.fullmatch("[0-9]{1,4}", slot) else None, model)


def _nic(config: dict[str, str], name: str) -> SourceNic:
    is_static = config.get(f"{name}.addresstype", "").lower() == "static"
    mac = ("" if is_static else config.get(f"{name}.generatedaddress")) or config.get(f"{name}.address", "")
    network = next(filter(None, (config.get(f"{name}.{key}") for key in _NETWORK_KEYS)), name)
    return SourceNic(network=values.printable(network), mac=values.mac_address(mac))
