"""Reads the hardware of the VM in an OVF file (DMTF DSP0243), with the additions of VMware and VirtualBox."""

from __future__ import annotations

import re
from typing import Final
from xml.etree.ElementTree import Element, TreeBuilder

from girginosvm.core.converter.settings import DescribedVm, Settings
from girginosvm.core.converter.source import SourceNic
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.storage.image_files import ovf
from girginosvm.hypervisor.storage.image_files.ovf import OvfDisk, local_name, number
from girginosvm.hypervisor.storage.image_files.ovf_settings import (
    REMOVABLE_DRIVES,
    has_setting,
    is_left_behind,
    lose_unknown_details,
    read_settings,
)
from girginosvm.hypervisor.storage.qcow2 import MAX_VIRTUAL, unsafe_image_error

# Values of ResourceType and of OSType in the CIM schema.
_PROCESSOR, _MEMORY, _ETHERNET, _DISK = 3, 4, 10, 17
_ITEMS: Final = ("item", "storageitem", "ethernetportitem")
# The bus of a controller. 20 is any other controller, and its subtype says which.
_BUSES: Final = {5: "ide", 6: "scsi", 20: "sata"}
_WINDOWS_TYPES: Final = frozenset({58, 67, *range(69, 78), 103, 105})
_MAX_DEVICES: Final = 256
_MAX_ITEMS: Final = 4 * _MAX_DEVICES  # of all sizes together
_MAX_NAMED_SIZES: Final = 12
_MAX_NAME_CHARS: Final = 200
_TRUE: Final = ("true", "1")
_SECURE_BOOT_KEYS: Final = ("bootoptions.efisecurebootenabled", "uefi.secureboot.enabled")


def parse_machine(data: bytes) -> tuple[DescribedVm, tuple[OvfDisk, ...]]:
    """Return the VM, and apart from it its disks in their order. An empty disk has no name.

    Raises Invalid ``image-unsafe``."""
    root = _parse(data)
    systems = list(root.iter("virtualsystem")) or root.findall("content")  # the second is OVF 0.9, as oVirt writes it
    if len(systems) != 1:
        raise unsafe_image_error(f"the OVF describes {len(systems)} VMs instead of one; export each VM by itself")
    system = systems[0]
    all_disks = list(root.iter("disk"))
    items = _choose_size(root, system)
    if max(len(items), len(list(root.iter("disk")))) > _MAX_DEVICES:
        raise unsafe_image_error(f"the OVF has more than {_MAX_DEVICES} devices")
    keys = {each.get("key", "").lower(): each.get("value", "").lower() for each in system.iter()}
    is_uefi = ovf.parse_ovf(data).firmware == "uefi"
    adapters = [each for each in system.findall("machine/hardware/network/adapter") if each.get("enabled") in _TRUE]
    adapters, cards = adapters[:_MAX_DEVICES], [each for each in items if _kind(each) == _ETHERNET]
    links = [each.get("cable", "") for each in adapters] or list(map(_link, cards))
    settings = read_settings(system, [link.lower() not in ("false", "0") for link in links])
    _note_items(settings, items, is_windows=_is_windows(system))
    vm = DescribedVm(
        platform="ovf",
        name=_printable(_text(system, "name") or system.get("id", "")),
        vcpu=next((number(_text(each, "virtualquantity")) for each in items if _kind(each) == _PROCESSOR), 0),
        memory_bytes=next((_memory_bytes(each) for each in items if _kind(each) == _MEMORY), 0),
        firmware="uefi" if is_uefi else "bios",
        has_secure_boot=is_uefi and any(keys.get(key) in _TRUE for key in _SECURE_BOOT_KEYS),
        has_tpm=_has_tpm(system, items),
        os="windows" if _is_windows(system) else "linux",
        disks=(),
        disks_of_other_sizes=_files_of_removed(root, all_disks),
        nics=_virtualbox_nics(adapters) or tuple(map(_nic, cards)),
        remarks=(
            *_size_remarks(root),
            *(phrase("the device {name} is not imported", name=_name(each)) for each in items if is_left_behind(each)),
            *settings.remarks(),
        ),
        kept=settings.kept,
    )
    return vm, _disks(root, items)


def _parse(data: bytes) -> Element:
    tree = TreeBuilder()

    def start(tag: str, attributes: dict[str, str]) -> None:
        tree.start(local_name(tag), {local_name(key): value.strip() for key, value in attributes.items()})

    try:
        ovf.read_xml(data, start, tree.data, lambda tag: tree.end(local_name(tag)))
    except ValueError as error:
        raise unsafe_image_error(
            f"the OVF cannot be read ({str(error)[:200]}); export it again, or import only its disks"
        ) from error
    root = tree.close()
    for section in list(root.iter("section")):  # OVF 0.9 has their kinds in an attribute
        section.tag = local_name(section.get("type", "section")).removesuffix("_type")
    return root


def _text(parent: Element, path: str) -> str:
    return parent.findtext(path, "").strip()


def _printable(text: str) -> str:
    return "".join(filter(str.isprintable, text[:_MAX_NAME_CHARS]))


def _kind(item: Element) -> int:
    return number(_text(item, "resourcetype"))


def _default_size(root: Element) -> str | None:
    sizes = sorted(root.findall(".//configuration[@id]"), key=lambda each: each.get("default") not in _TRUE)
    return sizes[0].get("id") if sizes else None


def _size_remarks(root: Element) -> list[Message]:
    chosen = _default_size(root)
    others = [
        _printable(each.get("id", "")) for each in root.findall(".//configuration[@id]") if each.get("id") != chosen
    ]
    remark = phrase(
        "the VM gets the size {name} of the OVF, and not: {names}",
        name=_printable(chosen or ""),
        names=", ".join(others[:_MAX_NAMED_SIZES]),
    )
    return [remark] if others else []


def _choose_size(root: Element, system: Element) -> list[Element]:
    """Remove the devices and disks that only other sizes have from the document, and return the remaining devices.

    An appliance may offer hardware for several hypervisors, and several sizes. This takes the default ones."""
    size, section = _default_size(root), next(system.iter("virtualhardwaresection"), system)
    items = [each for each in section.iter() if each.tag in _ITEMS]
    if len(items) > _MAX_ITEMS:
        raise unsafe_image_error(f"the OVF has more than {_MAX_DEVICES} devices")
    normal = [each for each in items if each.get("bound", "normal") == "normal"]
    chosen = [each for each in normal if not each.get("configuration")]
    for item in (each for each in normal if size in each.get("configuration", "").split()):
        if (general := next((each for each in chosen if _is_same_device(each, item)), None)) is None:
            chosen.append(item)
        else:
            own = {(each.tag, each.get("key")) for each in item}
            general[:] = [*(each for each in general if (each.tag, each.get("key")) not in own), *item]
    unused = set(items).difference(chosen)
    unused_disks = set(map(_disk_id, unused)).difference(map(_disk_id, chosen), [""])
    unused.update(disk for disk in root.iter("disk") if disk.get("diskid") in unused_disks)
    for parent in [each for each in root.iter() if not unused.isdisjoint(each)]:
        parent[:] = [each for each in parent if each not in unused]
    return [each for each in items if each not in unused]


def _files_of_removed(root: Element, disks: list[Element]) -> tuple[str, ...]:
    """Return the file names of those disks that the document no longer has."""
    files, left = {each.get("id"): each.get("href", "") for each in root.iter("file")}, set(root.iter("disk"))
    references = [disk.get("fileref", "") for disk in disks if disk not in left][:_MAX_DEVICES]
    return tuple(_printable(reference and files.get(reference, reference)) for reference in references)


def _is_same_device(general: Element, item: Element) -> bool:
    """Items with one InstanceID are one device. Some programs repeat an ID for devices of other kinds."""
    instance = _text(item, "instanceid")
    return bool(instance) and instance == _text(general, "instanceid") and _kind(item) in (0, _kind(general))


def _disk_id(item: Element) -> str:
    return _text(item, "hostresource").rpartition("/")[2]


def _name(item: Element) -> str:
    return _printable(_text(item, "elementname") or _text(item, "caption")) or "?"


def _link(card: Element) -> str:
    is_off = has_setting(card, "connectable.startconnected", "false")
    return "false" if is_off else _text(card, "automaticallocation")


def _note_items(settings: Settings, items: list[Element], *, is_windows: bool) -> None:
    """Say what changes for the devices that the VM gets."""
    by_instance = {_text(each, "instanceid"): each for each in items}
    for item in (each for each in items if not is_left_behind(each)):
        lose_unknown_details(settings, item, _name(item))
    for item in [each for each in items if _kind(each) == _PROCESSOR][:1]:
        vcpu, cores = (number(_text(item, name)) for name in ("virtualquantity", "corespersocket"))
        if cores:
            settings.note_sockets(vcpu, cores, is_windows=is_windows)
    disks = [each for each in items if _kind(each) == _DISK]
    shared = (each for each in disks if has_setting(each, "backing.sharing", "sharingmultiwriter"))
    settings.note_shared_disks(list(map(_name, shared)))
    settings.note_devices(
        (_bus(by_instance.get(_text(each, "parent"), each)) for each in disks),
        (_text(each, "resourcesubtype") for each in items if _kind(each) == _ETHERNET),
    )


def _bus(controller: Element) -> str:
    return "nvme" if "nvme" in _text(controller, "resourcesubtype").lower() else _BUSES.get(_kind(controller), "")


def _memory_bytes(item: Element) -> int:
    unit, quantity = _text(item, "allocationunits") or "MB", _text(item, "virtualquantity")
    if not 0 < (size_bytes := number(quantity) * ovf.unit_bytes(unit)) <= MAX_VIRTUAL:
        raise unsafe_image_error(f"the memory size {quantity[:30]!r} in {unit[:30]!r} is not understood; correct it")
    return size_bytes


def _has_tpm(system: Element, items: list[Element]) -> bool:
    return any(_text(each, "resourcesubtype").lower() == "vmware.vtpm" for each in items) or any(
        each.get("type", "none").lower() != "none" for each in system.iter("trustedplatformmodule")
    )


def _is_windows(system: Element) -> bool:
    """CIM has no numbers for newer systems, so the name that the hypervisor uses comes first."""
    section = next(system.iter("operatingsystemsection"), system)
    if name := section.get("ostype") or _text(section, "ostype"):
        return name.lower().startswith("win")
    return number(section.get("id", "")) in _WINDOWS_TYPES or "windows" in _text(section, "description").lower()


def _nic(item: Element) -> SourceNic:
    mac = _mac(_text(item, "address") or _text(item, "macaddress"))
    return SourceNic(network=_printable(_text(item, "connection")) or "none", mac=mac)


def _virtualbox_nics(adapters: list[Element]) -> tuple[SourceNic, ...]:
    """Only VirtualBox's own section has MAC addresses, and tells two networks of one kind from each other."""
    return tuple(
        SourceNic(
            network=next((_printable(to.get("name", "NAT")) for to in adapter if to.tag != "disabledmodes"), "none"),
            mac=_mac(adapter.get("macaddress", "")),
        )
        for adapter in adapters
    )


def _mac(text: str) -> str:
    digits = re.sub("[-:.]", "", text.lower())
    return bytes.fromhex(digits).hex(":") if re.fullmatch("[0-9a-f]{12}", digits) else ""


def _disks(root: Element, items: list[Element]) -> tuple[OvfDisk, ...]:
    """The order is by the kind of controller, its number, and the place on it. Unattached disks come last."""
    files = {each.get("id", ""): each.attrib for each in root.iter("file") if each.get("href")}
    disks = list(root.iter("disk"))
    drives = {_disk_id(each): each for each in items if _text(each, "hostresource")}
    known = {disk.get("diskid") for disk in disks}
    for name, drive in drives.items():
        if name not in known and _kind(drive) == _DISK:
            raise unsafe_image_error(f"the OVF attaches the disk {name[:100]!r}, but does not list it; export it again")
    controllers = {_text(each, "instanceid"): each for each in items}
    kinds: list[int] = []
    places = []
    for disk in disks:
        if (item := drives.get(disk.get("diskid", ""))) is None:
            places.append(((_MAX_DEVICES, 0, 0), disk))
        elif _kind(item) not in REMOVABLE_DRIVES and "nvdimm" not in _text(item, "resourcesubtype").lower():
            controller = controllers.get(_text(item, "parent"), item)
            kinds.append(_kind(controller))
            bus, unit = number(_text(controller, "address")), number(_text(item, "addressonparent"))
            places.append(((kinds.index(kinds[-1]), bus, unit), disk))
    places.sort(key=lambda each: each[0])
    defaults = _property_defaults(root)
    return tuple(
        ovf.disk_of({"fileref": ""} | {key: defaults.get(text, text) for key, text in disk.items()}, files)
        for _, disk in places
    )


def _property_defaults(root: Element) -> dict[str, str]:
    """Return the value of each reference such as ``${size}``, which an appliance leaves to its deployment."""
    size, defaults = _default_size(root), {}
    for section in root.iter("productsection"):
        for each in section.findall("property"):
            sized = (value for value in each.findall("value") if size in value.get("configuration", "").split())
            value = next(sized, each).get("value", "")
            whole = ".".join(filter(None, (section.get("class"), each.get("key"), section.get("instance"))))
            defaults[f"${{{whole}}}"] = value
            defaults.setdefault(f"${{{each.get('key')}}}", value)
    return defaults
