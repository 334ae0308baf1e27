"""Builds Debian servers as an administrator has installed them on another platform, for tests of imports.

Each is the image of ``debian`` with cloud-init switched off, an SSH server that accepts ``login_key`` for root, and a
fixed address on the name that its interface had on that platform. Here udev gives the interface another name, so a
plain copy has no address. The servers boot with UEFI from a virtio disk.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.support.lab import debian, debian_packages, guest_image

ESXI_ADDRESS, PROXMOX_ADDRESS, GATEWAY = "10.78.0.192", "10.78.0.118", "10.78.0.1"
INTERFACES = f"""\
source /etc/network/interfaces.d/*

auto lo
iface lo inet loopback

allow-hotplug ens192
iface ens192 inet static
    address {ESXI_ADDRESS}/24
    gateway {GATEWAY}
"""
NETPLAN = f"""\
network:
  version: 2
  ethernets:
    ens18:
      addresses: [{PROXMOX_ADDRESS}/24]
      routes:
        - to: default
          via: {GATEWAY}
"""
# Without its interface, a server would wait two minutes for the network.
MASKED_UNITS = ("systemd-networkd-wait-online.service", "systemd-resolved.service")


def esxi_server() -> Path:
    """A qcow2 image with ``ESXI_ADDRESS`` on ens192, set by ifupdown. It has no guest agent."""
    return _cached("esxi", _use_ifupdown)


def proxmox_server() -> Path:
    """A qcow2 image with ``PROXMOX_ADDRESS`` on ens18, set by netplan. It has a guest agent."""
    return _cached("proxmox", _use_netplan)


def login_key() -> Path:
    """The private SSH key of root."""

    def generate(work: Path) -> Path:
        guest_image.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key", cwd=work)
        return work / "key"

    return guest_image.build_cached("server_login.key", (), generate)


def _cached(name: str, configure: Callable[[Path, Path], None]) -> Path:
    sources = (Path(__file__), Path(debian.__file__), Path(guest_image.__file__), login_key())
    return guest_image.build_cached(f"{name}_server.qcow2", sources, partial(_build, name, configure))


def _build(name: str, configure: Callable[[Path, Path], None], work: Path) -> Path:
    esp, root = _unpack(work)
    (root / "etc/hostname").write_text(f"from-{name}\n")
    (root / "etc/machine-id").write_text(name.encode().hex().ljust(32, "0") + "\n")
    (root / "etc/cloud/cloud-init.disabled").touch()
    (root / "root/.ssh").mkdir(mode=0o700, exist_ok=True)
    (root / "root/.ssh/authorized_keys").write_text(guest_image.run("ssh-keygen", "-y", "-f", login_key(), cwd=work))
    guest_image.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "etc/ssh/ssh_host_ed25519_key", cwd=root)
    _mask(root, *MASKED_UNITS)
    configure(work, root)
    raw = debian._build_disk(work, esp, root)
    guest_image.run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, "image", cwd=work)
    return work / "image"


def _unpack(work: Path) -> tuple[Path, Path]:
    """Return the EFI system partition of the plain image, and a folder with the files of its root partition."""
    plain, esp, root = work / "plain.raw", work / "esp.raw", work / "root"
    guest_image.run("qemu-img", "convert", "-O", "raw", debian.debian_image(), plain, cwd=work)
    with plain.open("rb") as file:
        file.seek(1 << 20)
        esp.write_bytes(file.read(debian.ESP_MIB << 20))
    root.mkdir()
    guest_image.run("debugfs", "-R", "rdump / root", f"plain.raw?offset={(1 + debian.ESP_MIB) << 20}", cwd=work)
    plain.unlink()
    return esp, root


def _mask(root: Path, *units: str) -> None:
    for unit in units:
        (root / "etc/systemd/system" / unit).symlink_to("/dev/null")


def _use_ifupdown(work: Path, root: Path) -> None:
    debian_packages.unpack(work, debian_packages.DEBIAN_12, ("ifupdown",))
    shutil.copytree(work / "ifupdown", root, symlinks=True, dirs_exist_ok=True)
    wanted = root / "etc/systemd/system/multi-user.target.wants/networking.service"
    wanted.symlink_to("/lib/systemd/system/networking.service")
    (root / "etc/network/interfaces").write_text(INTERFACES)
    _mask(root, "qemu-guest-agent.service")


def _use_netplan(work: Path, root: Path) -> None:
    (file := root / "etc/netplan/01-netcfg.yaml").write_text(NETPLAN)
    file.chmod(0o600)
