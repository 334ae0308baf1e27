"""Knows which devices and settings of an OVF file an import takes, and which of the others are harmless.

The names of all elements and attributes are in lower case here, and have no namespace.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final
from xml.etree.ElementTree import Element

from girginosvm.core.converter.settings import Settings, one_of
from girginosvm.hypervisor.storage.image_files.ovf import number

# ResourceType of the CIM schema: processor, memory, interface, disk, drives, their controllers, USB and graphics.
_KNOWN_KINDS: Final = (3, 4, 10, 17, 31, 14, 15, 16, 5, 6, 20, 23, 24)
_KNOWN_SUBTYPES: Final = ("vmware.vtpm", "vmware.vmci", "vmware.nvdimm.controller")
_KNOWN_KEYS: Final = one_of(
    r"firmware nvram bootOptions\.efiSecureBootEnabled uefi\.secureBoot\.enabled nestedHVEnabled \S+=false",
    # These are about the virtual board, or the work of VMware itself.
    r"(tools|powerOpInfo|slotInfo|svga|connectable|vmotion|migrate|pciBridge\d+|hpet0)\.\S+ \S+\.pciSlotNumber",
    r"(cpu|memory)Hot(Add|Remove)Enabled wakeOnLanEnabled uptCompatibilityEnabled videoRamSizeInKB numDisplays",
    r"graphicsMemorySizeInKB use3dRenderer useAutoDetect autoConnectDevices ehciEnabled simultaneousThreads=1",
    r"\S+\.shares\.(shares|level=normal)",
)
_KNOWN_SECTIONS: Final = one_of("(operatingsystem|virtualhardware|annotation|product|eula|storage|storagegroup)section")


def is_left_behind(item: Element) -> bool:
    """Return whether an item of the hardware is a device that the VM does not get."""
    subtype = item.findtext("resourcesubtype", "").strip().lower()
    is_known = number(item.findtext("resourcetype", "").strip()) in _KNOWN_KINDS or subtype in _KNOWN_SUBTYPES
    return not is_known or subtype.startswith(("vmware.nvdimm.device", "vmware.pci."))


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
