"""A later release of QEMU than the target system's, from Debian's backports, for a host with its own files."""

from __future__ import annotations

import tarfile
from pathlib import Path
from typing import Final

from tests.support.lab import debian_packages
from tests.support.lab.guest_image import build_cached

_PACKAGES: Final = ("qemu-system-x86", "qemu-system-common", "qemu-system-data")
# As a package manager does, it renames the new program over the old one, which running guests keep.
_INSTALL: Final = """
mkdir /var/later-qemu && cd /var/later-qemu && tar -xf "$1"
cp -a --update=none usr/share/qemu/. /usr/share/qemu/
mount --bind usr/lib/x86_64-linux-gnu/qemu /usr/lib/x86_64-linux-gnu/qemu
mv usr/bin/qemu-system-x86_64 /usr/bin/qemu.new
mv /usr/bin/qemu.new /usr/bin/qemu-system-x86_64
"""
_PARTS: Final = ("usr/bin/qemu-system-x86_64", "usr/lib/x86_64-linux-gnu/qemu", "usr/share/qemu")
_MAX_DATA_BYTES: Final = 1 << 20  # larger files are firmware of other architectures


def install_command() -> tuple[str, ...]:
    """The command that replaces the QEMU of an emulated host. Never run it on the machine of the tests."""
    return ("sh", "-ec", _INSTALL, "sh", str(build_cached("later-qemu.tar", (Path(__file__),), _pack)))


def _pack(work: Path) -> Path:
    debian_packages.unpack(work, f"{debian_packages.DEBIAN_13}-backports", _PACKAGES)
    with tarfile.open(work / "qemu.tar", "w") as archive:
        for package in _PACKAGES:
            for part in (part for part in _PARTS if (work / package / part).exists()):
                archive.add(work / package / part, part, filter=_without_large_data)
    return work / "qemu.tar"


def _without_large_data(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    return None if entry.name.startswith("usr/share/") and entry.size > _MAX_DATA_BYTES else entry
