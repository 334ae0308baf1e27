"""A Linux guest with a fixed address on ens192, for the tests of what an import reads and writes in it."""

from __future__ import annotations

import os
import subprocess

from girginosvm.core.converter.guest_jobs import GuestInterface, GuestNetwork, GuestOrder
from girginosvm.core.converter.source import SourceNic, SourceVm, TargetDisk

MAC = "00:0c:29:00:00:01"
INTERFACES = "auto ens192\niface ens192 inet static\n  address 192.0.2.7/24\n"
LINK_FILE = "/etc/systemd/network/00-girginosvm-ens192.link"


def order_for(*targets: TargetDisk, leases: tuple[str, ...] = ()) -> GuestOrder:
    """Return the order to write into a guest with one interface."""
    source = SourceVm(platform="esxi", name="web", disks=(), nics=(SourceNic(network="lan", mac=MAC),))
    known = GuestNetwork(interfaces=(GuestInterface(nic=0, source_nic=0, mac=MAC),))
    return GuestOrder(targets=targets, source=source, known=known, leases=(leases,), writes=True)


def guestfish(disk: TargetDisk, commands: str, *, inspects: bool = False, uses_kvm: bool = False) -> str:
    """Run commands in an appliance, as an administrator would, and return their output."""
    settings = {"LIBGUESTFS_BACKEND": "direct"} | ({} if uses_kvm else {"LIBGUESTFS_BACKEND_SETTINGS": "force_tcg"})
    command = ["guestfish", f"--format={disk.format}", "-a", disk.path, *(["-i"] if inspects else [])]
    script = commands if inspects else f"run\n{commands}"
    return subprocess.check_output(command, input=f"{script}\n", text=True, env=os.environ | settings)
