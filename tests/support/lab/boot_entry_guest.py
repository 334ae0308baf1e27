"""A UEFI guest that needs its boot entry (``boot_entry_guest.c``), and another firmware build for a virtual host."""

from __future__ import annotations

import json
import re
import struct
from pathlib import Path

from tests.support.lab import debian, debian_packages, guest_image

SOURCE = Path(__file__).with_suffix(".c")
_COMPILE = ("gcc", "-O1", "-fpie", "-ffreestanding", "-fno-stack-protector", "-mno-red-zone", "-c")
_SECTIONS = (
    "SECTIONS { . = 0x1000; .text : { *(.text*) *(.rodata*) } . = ALIGN(0x1000); .reloc : { *(.reloc) } "
    "/DISCARD/ : { *(*) } }"
)


def boot_entry_disk() -> Path:
    """Return a qcow2 image. At its first boot the guest installs itself."""
    return guest_image.build_cached("boot_entry.qcow2", (Path(__file__), SOURCE), _build_disk)


def boot_numbers(serial_log: str) -> list[int]:
    """Return the number of each boot by the entry, as the guest has counted it in a variable."""
    return [int(number) for number in re.findall(r"boot number (\d)", serial_log)]


def _build_disk(work: Path) -> Path:
    (work / "sections").write_text(_SECTIONS)
    guest_image.run(*_COMPILE, "-o", "guest.o", SOURCE, cwd=work)
    guest_image.run("ld", "-T", "sections", "-e", "start", "-o", "guest.elf", "guest.o", cwd=work)
    guest_image.run("objcopy", "-O", "pei-x86-64", "--subsystem", "efi-app", "guest.elf", "guest.efi", cwd=work)
    debian_packages.unpack(work, debian_packages.DEBIAN_12, ("mtools",))
    esp, tools = debian._build_esp(work, work / "guest.efi"), work / "mtools/usr/bin"
    guest_image.run(tools / "mmd", "-i", esp, "::/EFI/guest", cwd=work)
    guest_image.run(tools / "mcopy", "-i", esp, "guest.efi", "::/EFI/guest/loader.efi", cwd=work)
    partition = struct.pack("<B3sB3sII", 0, b"", 0xEF, b"", 2048, esp.stat().st_size // 512)
    mbr = (bytes(440) + struct.pack("<I2x", 1) + partition).ljust(510, b"\0") + b"\x55\xaa"
    (work / "disk.raw").write_bytes(mbr.ljust(1 << 20, b"\0") + esp.read_bytes())
    guest_image.run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", "disk.raw", "image", cwd=work)
    return work / "image"


def write_small_firmware(directory: Path) -> None:
    """Write an older OVMF of 2 MB as qcow2 files, with its descriptor. Hosts usually have a raw one of 4 MB."""
    directory.mkdir(parents=True)
    debian_packages.unpack(directory, debian_packages.DEBIAN_12, ("ovmf",))
    mapping: dict[str, object] = {"device": "flash"}
    for role, name in (("executable", "OVMF_CODE"), ("nvram-template", "OVMF_VARS")):
        raw, converted = directory / f"ovmf/usr/share/OVMF/{name}.fd", directory / f"{name}.qcow2"
        guest_image.run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, converted, cwd=directory)
        mapping[role] = {"filename": str(converted), "format": "qcow2"}
    descriptor = {
        "description": "small",
        "interface-types": ["uefi"],
        "mapping": mapping,
        "targets": [{"architecture": "x86_64", "machines": ["pc-q35-*"]}],
        "features": [],
        "tags": [],
    }
    (directory / "60-small.json").write_text(json.dumps(descriptor))
