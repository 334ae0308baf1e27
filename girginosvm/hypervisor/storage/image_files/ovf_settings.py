"""Knows which devices and settings of an OVF file an import takes, and which of the others are harmless.

The names of all elements and attributes are in lower case here, and have no namespace.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final
from xml.etree.ElementTree import Element

from girginosvm.core.converter.settings import Known, Settings
from girginosvm.hypervisor.storage.image_files.ovf import number

REMOVABLE_DRIVES: Final = (14, 15, 16)
# ResourceType of the CIM schema: processor, memory, interface, disk, drives, their controllers, USB and graphics.
_KNOWN_KINDS: Final = Known(
    r"3 4 10 17 31 14 15 16 5 6 20 23 24 \d+=vmware\.(vtpm|vmci|nvdimm\.controller)",
    but=r"\d+=vmware\.(nvdimm\.device|pci\.).*",
)
_KNOWN_OF_ITEM: Final = Known(
    "resourcetype resourcesubtype instanceid parent address macaddress addressonparent hostresource connection",
    "virtualquantity virtualquantityunits allocationunits automaticallocation corespersocket config",
    "elementname caption description reservation=0 limit=(0|-1) weight=0",
)
_KNOWN_KEYS: Final = Known(
    r"firmware nvram bootOptions\.efiSecureBootEnabled uefi\.secureBoot\.enabled nestedHVEnabled \S+=false",
    r"backing\.sharing=sharing(None|MultiWriter)",
    # These are about the virtual board, or the work of VMware itself.
    r"(tools|powerOpInfo|slotInfo|svga|connectable|vmotion|migrate|pciBridge\d+|hpet0)\.\S+ \S+\.pciSlotNumber",
    r"(cpu|memory)HotAddEnabled wakeOnLanEnabled uptCompatibilityEnabled videoRamSizeInKB numDisplays=1",
    r"graphicsMemorySizeInKB use3dRenderer useAutoDetect autoConnectDevices ehciEnabled simultaneousThreads=1",
    r"\S+\.shares\.(shares|level=normal)",
    but=r"tools\.syncTimeWithHost=true",
)
_KNOWN_SECTIONS: Final = Known("(operatingsystem|virtualhardware|annotation|product|storage|storagegroup)section")


def is_left_behind(item: Element) -> bool:
    """Return whether an item of the hardware is a device that the VM does not get, or a drive with a medium."""
    kind, subtype = (item.findtext(name, "").strip() for name in ("resourcetype", "resourcesubtype"))
    has_medium = number(kind) in REMOVABLE_DRIVES and bool(item.findtext("hostresource", "").strip())
    return has_medium or not _KNOWN_KINDS.has(str(number(kind)), subtype[:100])


def lose_unknown_details(settings: Settings, item: Element, name: str) -> None:
    """Name what a device that the VM gets has beside the known settings, such as a reservation."""
    details = {each.tag: text for each in item if (text := (each.text or "").strip()) or each.tag == "config"}
    settings.lose_unknown(details, _KNOWN_OF_ITEM, f"{name}/")


def has_setting(item: Element, key: str, value: str) -> bool:
    """Return whether a device has a setting of VMware. ``key`` and ``value`` are in lower case."""
    return any((each.get("key", "").lower(), each.get("value", "").lower()) == (key, value) for each in item)


def read_settings(system: Element, connected: Sequence[bool]) -> Settings:
    """Sort the settings of a VM. ``connected`` has the state of each interface."""
    settings = Settings()
    settings.keep_labels(notes=system.findtext("annotationsection/annotation", ""))
    settings.lose_unknown({each.tag: "" for each in system if each.tag.endswith("section")}, _KNOWN_SECTIONS)
    for each in system.iter():
        if each.tag in ("config", "extraconfig"):
            settings.lose_unknown({each.get("key", ""): each.get("value", "")}, _KNOWN_KEYS)
            if each.get("key", "").lower() == "nestedhvenabled":
                settings.keep_nesting(each.get("value", "").lower() == "true")
        elif each.tag == "property" and "key" in each.attrib:  # an appliance asks its hypervisor for these
            settings.lose(f"Property {each.attrib['key']}")
    for is_connected in connected:
        settings.keep_link(is_connected=is_connected)
    return settings
