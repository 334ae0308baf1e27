"""Tells the warm standbys of a virtual host from its VMs, without asking libvirt, which a test may have stopped."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from girginosvm.core.host.warm_standbys import WARM_STANDBY_URI

_DEFINITIONS = "/etc/libvirt/qemu"
_IS_WARM = f"grep -qs {WARM_STANDBY_URI} {_DEFINITIONS}/$name.xml"
# A process that has ended meanwhile may have lost its definition, too. So it is looked for again at the end.
_VM_PIDS = rf"""
for pid in $(pidof qemu-system-x86_64); do
    name=$(tr '\0' '\n' </proc/$pid/cmdline | sed -n 's/^guest=\([^,]*\).*/\1/p')
    [ -z "$name" ] || {_IS_WARM} || ! grep -qs . /proc/$pid/cmdline || echo $pid
done"""


def vm_pids(host: Any) -> list[str]:
    """Return the QEMU processes of the VMs, with their numbers inside the host."""
    return host.run("sh", "-c", _VM_PIDS, check=False).stdout.split()


def vm_domains(host: Any) -> set[str]:
    """Return the names of all domains that are no warm standbys."""
    script = f"for name in $(virsh list --all --name); do {_IS_WARM} || echo $name; done"
    return set(host.run("sh", "-c", script).stdout.split())


def has_warm_standby(host: Any, vm: str) -> bool:
    """Return whether the warm standby of a VM has been started completely."""
    return "fingerprint" in host.run("virsh", "metadata", vm, WARM_STANDBY_URI, "--live", check=False).stdout


def is_warm_standby(pid: int, arguments: list[str]) -> bool:
    """Return whether a QEMU with these arguments is a warm standby. Raises OSError if the process has ended."""
    name = next(each for each in arguments if each.startswith("guest=")).removeprefix("guest=").partition(",")[0]
    root = Path(f"/proc/{pid}/root")
    try:
        return WARM_STANDBY_URI in (root / f"{_DEFINITIONS[1:]}/{name}.xml").read_text()
    except FileNotFoundError:  # a VM that is arriving has no definition yet
        root.stat()
        return False
