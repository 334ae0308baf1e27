"""Finds the UEFI firmware builds of this host in QEMU's descriptors (docs/interop/firmware.json), as libvirt does."""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Final

DESCRIPTOR_DIRECTORIES: Final = ("/etc/qemu/firmware", "/usr/share/qemu/firmware")  # the first overrides the second


def efi_descriptors(directories: Iterable[str], *, secure_boot: bool = False) -> tuple[str, ...]:
    """Return the descriptors of x86_64 UEFI firmware for q35 whose code file exists, the preferred one first.

    libvirt chooses among them for ``<os firmware='efi'>``. Debian and AlmaLinux keep OVMF in different directories."""
    by_name: dict[str, Path] = {}
    for directory in directories:
        for file in Path(directory).glob("*.json"):
            by_name.setdefault(file.name, file)
    return tuple(str(file) for _, file in sorted(by_name.items()) if _supports_uefi(file, secure_boot))


def _supports_uefi(descriptor: Path, secure_boot: bool) -> bool:
    try:
        firmware = json.loads(descriptor.read_bytes())
        code = firmware["mapping"]["executable"]["filename"]
        machines = [
            machine
            for target in firmware["targets"]
            if target["architecture"] == "x86_64"
            for machine in target["machines"]
        ]
        features = set(firmware["features"])
        is_plain = not features & {"secure-boot", "requires-smm"}
        return (
            (features >= {"secure-boot", "enrolled-keys"} if secure_boot else is_plain)
            and "uefi" in firmware["interface-types"]
            and any(machine.startswith("pc-q35") for machine in machines)
            and Path(code).exists()
        )
    except OSError, ValueError, KeyError, TypeError:
        return False  # libvirt reports what is wrong with it


def default_template(*, secure_boot: bool) -> str:
    """Return the file that libvirt copies for the variables of a new VM, or an empty text if there is none."""
    for descriptor in efi_descriptors(DESCRIPTOR_DIRECTORIES, secure_boot=secure_boot):
        if template := json.loads(Path(descriptor).read_bytes())["mapping"].get("nvram-template"):
            return str(template["filename"])
    return ""
