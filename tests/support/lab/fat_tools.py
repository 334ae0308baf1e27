"""Runs mtools, which change a FAT file system without mounting it."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.support.lab import debian_packages, guest_image
from tests.support.lab.efi_disks import efi_disk


def _unpack(work: Path) -> Path:
    debian_packages.unpack(work, debian_packages.DEBIAN_12, ("mtools",))
    return work / "mtools/usr/bin/mtools"


def mtools(command: str, disk: Path, *arguments: str | Path) -> None:
    """The partition begins 1 MiB into the raw disk."""
    program = guest_image.build_cached("mtools.bin", (Path(__file__),), _unpack)
    subprocess.run((command, "-i", f"{disk}@@1M", *arguments), executable=program, check=True)


def debian_like_disk(kind: str, disk: Path) -> Path:
    """Write ``efi_disk`` as a raw disk that has its program only at EFI/debian/shimx64.efi."""
    guest_image.run("qemu-img", "convert", "-O", "raw", efi_disk(kind), disk, cwd=disk.parent)
    mtools("mren", disk, "::EFI/BOOT/BOOTX64.EFI", "shimx64.efi")
    mtools("mmove", disk, "::EFI/BOOT", "::EFI/debian")
    return disk
