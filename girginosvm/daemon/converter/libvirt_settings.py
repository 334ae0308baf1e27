"""Knows which elements of libvirt's domain XML an import takes, and which of the others are harmless."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final
from xml.etree.ElementTree import Element

from girginosvm.core.converter.settings import Known, Settings
from girginosvm.core.host.processor_types import NESTING_FEATURES
from girginosvm.core.parsing.units import MIB

# The children of these elements count as settings of their own.
_GROUPS: Final = ("os", "features", "devices", "iotune", "bandwidth")
# The value of an element is the first of these attributes that it has, or else its text.
_VALUES: Final = ("type", "offset", "dev", "model", "size")
# These are read by themselves, or are data of other programs.
_WITHOUT_DETAILS: Final = ("devices/disk", "devices/interface", "metadata")
_MAX_DEPTH: Final = 8
# In each list, ``path@attribute`` and longer paths are the details of a known setting.
_KNOWN: Final = Known(
    # These are taken.
    "name uuid hwuuid title description (memory|currentMemory) (memory|currentMemory)@unit vcpu vcpu@current",
    r"os@firmware os/type os/type@arch os/loader os/loader@(type=pflash|readonly|secure|format) os/firmware\S*",
    "os/boot=(hd|cdrom|fd) os/boot@dev devices/(disk|interface) features/smm features/smm@state",
    "features/hyperv features/hyperv@mode=custom features/hyperv/stimer/direct@state=on",
    "features/hyperv/(relaxed|vapic|vpindex|runtime|synic|tlbflush|ipi|spinlocks|stimer)@state=on",
    "features/hyperv/spinlocks@retries clock=(utc|localtime) clock@offset",
    # These have remarks of their own.
    r"os/(nvram|kernel|initrd|cmdline)\S* devices/(hostdev|filesystem)\S*",
    r"devices/tpm devices/tpm@model=tpm-crb devices/tpm/backend@(type=emulator|version=2\.0)",
    # Our VMs have the same.
    r"os/type@machine=\S*q35\S* vcpu@placement=static on_poweroff=destroy on_reboot=restart on_crash=(destroy|restart)",
    "clock/timer/(rtc@tickpolicy=catchup|pit@tickpolicy=delay|hpet@present=no|hypervclock@present=yes)",
    "pm pm/suspend-to-(mem|disk)@enabled=no os/bootmenu os/bootmenu@enable=no features/(acpi|apic|pae)",
    "features/vmport features/vmport@state=off devices/audio=none devices/audio@(id|type)",
    "devices/(serial|console)=pty devices/(serial|console)@type devices/(serial|console)/target@port=0",
    "devices/serial/target@type=isa-serial devices/serial/target/model@name=isa-serial",
    "devices/console/target@type=serial devices/channel=unix devices/channel@type",
    r"devices/channel/target@(type=virtio|name=org\.qemu\.guest_agent\.0) devices/channel/source@(mode|path)",
    r"devices/graphics=vnc devices/graphics@(type|port|autoport|listen) devices/graphics/listen@\S+",
    "devices/video devices/video/model@(type=vga|vram|heads=1|primary)",
    "devices/memballoon=virtio devices/memballoon@(model|freePageReporting) devices/memballoon/stats@period",
    "devices/rng=virtio devices/rng@model devices/rng/backend=/dev/u?random devices/rng/backend@model=random",
    "devices/panic=isa devices/panic@model devices/input=(mouse|keyboard|tablet) devices/input@(type|bus)",
    "devices/watchdog=itco devices/watchdog@(model|action=reset)",
    # These are about the virtual board, or the work of the host.
    r"metadata resource resource/partition seclabel\S* iothreads genid memory@dumpCore devices/emulator",
    r"devices/controller\S* devices/\w+/(address|alias)@\S+",
)
_KNOWN_OF_DISK: Final = Known(
    r"@(type|device=disk) driver driver@(name|type) source source@(file|dev|pool|volume|index) backingStore\S*",
    "target target@(dev|bus) boot boot@order serial iotune/total_(iops|bytes)_sec shareable",
    r"driver@(io|discard|detect_zeroes|iothread|queues) driver@cache=(default|none|writeback|unsafe)",
    r"source/seclabel\S* (address|alias)\S*",
)
_KNOWN_OF_INTERFACE: Final = Known(
    "@type=(network|bridge) mac mac@address source source@(network|bridge|dev|portgroup|portid) model model@type",
    "vlan vlan@trunk vlan/tag@(id|nativeMode=untagged) link link@state",
    "bandwidth/(in|out)bound bandwidth/(in|out)bound@average",
    r"target target@dev driver driver@(name|queues) (address|alias)\S* rom rom@(bar|enabled) mtu=1500 mtu@size",
)


def is_windows(domain: Element) -> bool:
    """Return whether the guest is Windows."""
    systems = domain.iterfind("metadata//{*}os")
    return any("microsoft.com" in each.get("id", "") for each in systems) or domain.find("features/hyperv") is not None


def read_settings(domain: Element, disks: Mapping[str, Element], interfaces: Sequence[Element]) -> Settings:
    """Sort the settings of a domain and of the devices that it takes along."""
    settings = Settings()
    _lose_unknown(settings, domain, _KNOWN, "")
    for name, disk in disks.items():
        _lose_unknown(settings, disk, _KNOWN_OF_DISK, f"{name}/")
    for number, interface in enumerate(interfaces):
        _lose_unknown(settings, interface, _KNOWN_OF_INTERFACE, f"interface{number}/")
    _compare_with_system(settings, domain)
    settings.note_shared_disks([name for name, disk in disks.items() if disk.find("shareable") is not None])
    settings.note_devices(
        (target.get("bus", "") for disk in disks.values() for target in disk.iterfind("target")),
        (model.get("type", "") for interface in interfaces for model in interface.iterfind("model")),
    )
    settings.keep_labels(notes=f"{domain.findtext('title', '')}\n{domain.findtext('description', '')}")
    for field, path, factor in (("disk_iops", "total_iops_sec", 1), ("disk_mib_s", "total_bytes_sec", 1 / MIB)):
        limits = {f"{name}/iotune/{path}": disk.findtext(f"iotune/{path}", "") for name, disk in disks.items()}
        settings.keep_limit(field, limits, factor)
    settings.keep_serials({f"{name}/serial": disk.findtext("serial", "") for name, disk in disks.items()})
    settings.keep_uuid(domain.findtext("hwuuid", domain.findtext("uuid", "")))
    given = (each for each in domain.iterfind("cpu/feature") if each.get("policy") not in ("disable", "forbid"))
    settings.keep_nesting(any(feature.get("name") in NESTING_FEATURES for feature in given))
    rates = {}
    for number, interface in enumerate(interfaces):
        is_connected = interface.find("link[@state='down']") is None
        settings.keep_link(is_connected=is_connected, vlans=vlans_of(interface)[1], name=f"interface{number}/vlan")
        for path in ("bandwidth/inbound", "bandwidth/outbound"):
            rate = interface.find(path)
            rates[f"interface{number}/{path}"] = "" if rate is None else rate.get("average", "")
    settings.keep_limit("network_mbit_s", rates, 8 / 1000)
    return settings


def vlans_of(interface: Element) -> tuple[str, str]:
    """Return the VLAN whose frames the guest sees without a tag, if any, and the list of those with a tag."""
    tags = interface.findall("vlan/tag")
    is_trunk = interface.find("vlan[@trunk='yes']") is not None or len(tags) > 1
    native = next((tag for tag in tags if not is_trunk or tag.get("nativeMode") == "untagged"), None)
    tagged = ",".join(tag.get("id", "") for tag in tags if tag is not native)
    return "" if native is None else native.get("id", ""), tagged


def _compare_with_system(settings: Settings, domain: Element) -> None:
    """Name the known settings whose fate depends on the guest's system, or on another setting."""
    if domain.find(f"clock[@offset='{'utc' if is_windows(domain) else 'localtime'}']") is not None:
        settings.lose("clock")
    if is_windows(domain) and domain.find("genid") is not None:  # Windows learns from it that it was restored
        settings.lose("genid")
    if domain.findtext("currentMemory") not in (None, domain.findtext("memory")):
        settings.lose("currentMemory")


def _lose_unknown(settings: Settings, parent: Element, known: Known, prefix: str) -> None:
    """Name each unknown setting, and the unknown details of the known ones."""
    details = list(_attributes(parent, "")) if prefix else []  # those of a domain are about its host
    for child in parent:
        is_group = child.tag in _GROUPS
        details += _attributes(child, child.tag) if is_group else ()
        for each in list(child) if is_group else [child]:
            path = (f"{child.tag}/" if is_group else "") + _tag(each)
            value = next((each.attrib[key] for key in _VALUES if key in each.attrib), (each.text or "").strip())
            if not known.has(path, value):
                settings.lose(prefix + path)
            elif path not in _WITHOUT_DETAILS:
                details += _details(each, path)
    for path, value in details:
        settings.lose_unknown({path: value}, known, prefix)


def _details(element: Element, path: str, depth: int = 0) -> Iterator[tuple[str, str]]:
    """Return the path and the value of each attribute, and of each inner element that has a text or is empty."""
    yield from _attributes(element, path)
    for child in element if depth < _MAX_DEPTH else ():
        inner = f"{path}/{_tag(child)}" + (f"/{child.get('name')}" if child.tag == "timer" else "")
        if (text := (child.text or "").strip()) or not (child.attrib or len(child)):
            yield inner, text
        yield from _details(child, inner, depth + 1)


def _attributes(element: Element, path: str) -> Iterator[tuple[str, str]]:
    """The name of a timer is a part of its path."""
    return ((f"{path}@{key}", value) for key, value in element.items() if (element.tag, key) != ("timer", "name"))


def _tag(element: Element) -> str:
    return element.tag.rpartition("}")[2]
