"""The part of libvirt's domain XML that names the firmware build of a VM and the file of its UEFI variables."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree as ET

from girginosvm.hypervisor.firmware.descriptors import default_template
from girginosvm.hypervisor.firmware.state_files import VARIABLES_DIRECTORY


class VariableFile(NamedTuple):
    """The file with the UEFI variables of a VM, and the one that libvirt copies if it is missing at a start."""

    path: Path
    template: Path


def has_secure_boot(text: str) -> bool:
    """Whether a definition of ours asks for it. One that a migration has written names the firmware's file instead."""
    paths = ("os/firmware/feature[@name='enrolled-keys'][@enabled='yes']", "os/loader[@secure='yes']")
    return any(ET.fromstring(text).find(path) is not None for path in paths)


def find_variable_file(definition: str) -> VariableFile | None:
    """Return the file of a VM with UEFI, else None. Before 9.2, libvirt names it only in the XML of a running VM."""
    root = ET.fromstring(definition)
    nvram = root.find("os/nvram")
    if nvram is None and root.find("os[@firmware='efi']") is None:
        return None
    path = root.findtext("os/nvram") or VARIABLES_DIRECTORY / f"{root.findtext('name')}_VARS.fd"
    template = "" if nvram is None else nvram.get("template")
    return VariableFile(Path(path), Path(template or default_template(secure_boot=has_secure_boot(definition))))


def keep_firmware(definition: str, previous: str) -> str:
    """Return a definition for UEFI with the firmware build and the variables of the previous one, while it exists.

    Otherwise libvirt would choose again. After a migration or an update of the host that can be a build of another size
    or format, which does not read the variables."""
    root, old = ET.fromstring(definition), ET.fromstring(previous)
    platform, loader, nvram = root.find("os[@firmware='efi']"), old.find("os/loader"), old.find("os/nvram")
    if platform is None or loader is None or nvram is None or not Path(loader.text or "").is_file():
        return definition
    del platform.attrib["firmware"]
    platform[:] = [*(child for child in platform if child.tag != "firmware"), loader, nvram]
    return ET.tostring(root, encoding="unicode")
