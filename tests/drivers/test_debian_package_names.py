"""Debian 13 has the packages and services that messages and the manual name. It runs in the target system."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from girginosvm.core.host.platform import NAMES

pytestmark = pytest.mark.host

ROOT = Path(__file__).parents[2]
DEBIAN = NAMES["debian"]
PACKAGES = (
    *(DEBIAN.qemu, DEBIAN.qemu_img, DEBIAN.libnbd, DEBIAN.libguestfs, DEBIAN.ldap_client, DEBIAN.nfs_client),
    *(DEBIAN.ceph_client, DEBIAN.secret_driver, DEBIAN.network_manager, DEBIAN.drbd, DEBIAN.time_service),
    "restic rclone lvm2 smartmontools virt-v2v wireguard-tools",  # they have the same names on AlmaLinux
)


def test_named_packages_are_in_the_lists_of_apt() -> None:
    lists = b"".join(file.read_bytes() for file in Path("/var/lib/apt/lists").glob("*_trixie_main_*_Packages"))
    available = {name.decode() for name in re.findall(rb"\nPackage: (\S+)", lists)}
    pages = (*ROOT.glob("docs/**/*.md"), *ROOT.glob("girginosvm/assets/problems/*.md"))
    text = "\n".join(page.read_text(encoding="utf-8").replace("\\\n", " ") for page in pages)
    advised = re.findall(r"\bapt(?:-get)? install((?: +[a-z][a-z0-9+.-]*[a-z0-9])+)", text)
    assert len(advised) > 5
    assert set(" ".join((*PACKAGES, *advised)).split()) - available - {"girginosvm"} == set()


def test_named_units_exist() -> None:
    names = f"{DEBIAN.libvirt_daemon} {DEBIAN.libvirt_sockets} {DEBIAN.secret_services}".split()
    units = [name if "." in name else f"{name}.service" for name in names]
    assert [unit for unit in units if not Path("/usr/lib/systemd/system", unit).exists()] == []
