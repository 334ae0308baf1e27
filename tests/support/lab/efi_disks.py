"""Disks with nothing but one EFI program, to see whether the firmware starts it."""

from __future__ import annotations

import struct
from functools import partial
from pathlib import Path

from tests.support.lab import debian, debian_packages, guest_image

# The package, the program in it, and what the program prints when it runs.
PROGRAMS = {
    "unsigned": ("systemd-boot-efi", "usr/lib/systemd/boot/efi/systemd-bootx64.efi", "Reboot Into Firmware Interface"),
    "signed": ("shim-signed", "usr/lib/shim/shimx64.efi.signed", "grubx64.efi"),
}


def efi_disk(kind: str) -> Path:
    """``signed``: with Microsoft's key for other systems than Windows."""
    return guest_image.build_cached(f"efi_{kind}.qcow2", (Path(__file__),), partial(_build, kind))


def _build(kind: str, work: Path) -> Path:
    package, program, _ = PROGRAMS[kind]
    debian_packages.unpack(work, debian_packages.DEBIAN_12, ("mtools", package))
    esp = debian._build_esp(work, work / package / program).read_bytes()
    partition = struct.pack("<B3sB3sII", 0, b"", 0xEF, b"", 2048, len(esp) // 512)
    mbr = (bytes(446) + partition).ljust(510, b"\0") + b"\x55\xaa"
    (work / "disk.raw").write_bytes(mbr.ljust(1 << 20, b"\0") + esp)
    guest_image.run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", "disk.raw", "image", cwd=work)
    return work / "image"
