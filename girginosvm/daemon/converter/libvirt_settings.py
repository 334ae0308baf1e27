"""Knows which elements of libvirt's domain XML an import takes, and which of the others are harmless."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final
from xml.etree.ElementTree import Element

from girginosvm.core.converter.settings import Settings, one_of
from girginosvm.core.host.processor_types import NESTING_FEATURES
from girginosvm.core.parsing.units import MIB

# The children of these elements count as settings of their own.
_GROUPS: Final = ("os", "features", "devices", "iotune", "bandwidth")
# The value of an element is the first of these attributes that it has, or else its text.
_VALUES: Final = ("type", "offset", "dev", "model", "size")
_KNOWN: Final = one_of(
    # These are taken.
    "name uuid hwuuid title description memory currentMemory vcpu os/(type|loader|firmware) os/boot=(hd|cdrom|fd)",
    "devices/(disk|interface) features/(hyperv|smm)",
    # These have remarks of their own.
    "os/(nvram|kernel|initrd|cmdline) devices/(hostdev|filesystem|tpm)",
    # Our VMs have the same, or the element is only about the work of the host.
    "metadata resource seclabel iothreads pm genid clock=utc on_poweroff=destroy on_reboot=restart on_crash",
    "os/bootmenu features/(acpi|apic|pae|vmport) devices/(serial|console)=pty devices/channel=(unix|spicevmc)",
    "devices/(emulator|controller|graphics|video|memballoon|rng|panic) devices/input=(mouse|keyboard|tablet)",
    "devices/watchdog=itco devices/audio=none",
)
_KNOWN_OF_DISK: Final = one_of(
    "driver source backingStore target boot serial address alias iotune/total_(iops|bytes)_sec"
)
_KNOWN_OF_INTERFACE: Final = one_of(
    "mac source model vlan link bandwidth/(in|out)bound target driver address alias rom mtu=1500"
)


def read_settings(domain: Element, disks: Mapping[str, Element], interfaces: Sequence[Element]) -> Settings:
    """Sort the settings of a domain and of the devices that it takes along."""
    settings = Settings()
    parts = [("", domain, _KNOWN), *((f"{name}/", disk, _KNOWN_OF_DISK) for name, disk in disks.items())]
    parts += [(f"interface{number}/", each, _KNOWN_OF_INTERFACE) for number, each in enumerate(interfaces)]
    for prefix, element, known in parts:
        for name, value in _children(element):
            settings.lose_unknown({name: value}, known, prefix)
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


def _children(element: Element) -> list[tuple[str, str]]:
    """Return the path and the value of each setting, without namespaces."""
    return [
        (
            (f"{child.tag}/" if each is not child else "") + each.tag.rpartition("}")[2],
            next((each.attrib[key] for key in _VALUES if key in each.attrib), (each.text or "").strip()),
        )
        for child in element
        for each in (list(child) if child.tag in _GROUPS else [child])
    ]
