"""Time from `girginosvm vm create` to the login prompt on the serial port, beside `virt-install --import`.

Both use the same host, a linked clone of the same image, and the same processor, memory and firmware. virt-install gets
a finished cloud-init seed: its own one is in a SATA drive, for which the kernel of these guests has no driver.

``BOOTS`` sets the number of runs for the Debian guest, which takes minutes to boot without KVM.
"""

from __future__ import annotations

import os
import re
import shutil
import time
from pathlib import Path
from typing import NamedTuple

from tests.benchmarks.result_table import format_range, print_row
from tests.support.lab import debian, guest_image, kvm
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import LabError, wait_until

BOOTS = int(os.environ.get("BOOTS", "3"))
_BOOT_TIMEOUT_S = 400
_POLL_S = 0.02


class Guest(NamedTuple):
    image: str
    memory_mib: int
    firmware: str
    prompt: bytes
    runs: int


class Durations(NamedTuple):
    """Both commands end when the VM runs."""

    running_s: float
    prompt_s: float


GUESTS = (Guest("tiny", 256, "bios", b"TINY READY", 7), Guest("debian", 1024, "uefi", b" login: ", BOOTS))


def _wait_for_prompt(log: Path, guest: Guest) -> None:
    """The interval of `wait_until` grows, which would round the result."""
    deadline = time.monotonic() + _BOOT_TIMEOUT_S
    while guest.prompt not in log.read_bytes():
        if time.monotonic() > deadline:
            raise LabError(f"no prompt in {log}:\n{log.read_text(errors='replace')[-2000:]}")
        time.sleep(_POLL_S)


def _create(node: LabNode, guest: Guest, seed: Path) -> Durations:
    """Create and delete a VM. Keeps a copy of its seed."""
    options = ("--image", guest.image, "--network", "lab", "--memory", str(guest.memory_mib), "--disk", "3")
    began = time.perf_counter()
    node("vm", "create", "web", *options)
    running_s = time.perf_counter() - began
    (created_seed,) = (node.host.root / "var/lib/girginosvm/seeds").glob("*.iso")
    _wait_for_prompt(node.host.root / f"var/lib/girginosvm/serial/{created_seed.stem}.log", guest)
    durations = Durations(running_s, time.perf_counter() - began)
    shutil.copy(created_seed, seed)
    node("vm", "delete", "web", "--purge", "--force", "--yes")
    wait_until(lambda: not node.host.qemu_pids(), 60, "the end of QEMU")
    return durations


def _virt_install(host: LabHost, guest: Guest, image: Path, seed: Path) -> Durations:
    disk, log = seed.with_name("plain.qcow2"), seed.with_name("plain.log")
    uefi = "uefi,firmware.feature0.name=secure-boot,firmware.feature0.enabled=no"
    options = (
        *("--name", "plain", "--memory", str(guest.memory_mib), "--vcpus", "1", "--osinfo", "debian11"),
        *("--cpu", "host-passthrough" if kvm.is_usable() else "mode=maximum", "--machine", "q35"),
        *(("--boot", uefi) if guest.firmware == "uefi" else ()),
        *("--disk", f"path={disk},size=3,format=qcow2,backing_store={image},backing_format=qcow2"),
        *("--disk", f"path={seed},format=raw,readonly=on", "--network", "bridge=br-vsw,mac=" + _mac_in(seed)),
        *("--serial", f"file,path={log}", "--graphics", "vnc,listen=socket", "--noautoconsole"),
    )
    began = time.perf_counter()
    # It writes a log file into the user's cache.
    host.run("env", f"XDG_CACHE_HOME={seed.parent}", "virt-install", "--import", *options)
    running_s = time.perf_counter() - began
    _wait_for_prompt(log, guest)
    durations = Durations(running_s, time.perf_counter() - began)
    host.run("virsh", "destroy", "plain")
    host.run("virsh", "undefine", "plain", "--nvram", "--storage", "vda")
    log.unlink()
    return durations


def _mac_in(seed: Path) -> str:
    """cloud-init configures the interface with this address."""
    return re.findall(rb"(?:[0-9a-f]{2}:){5}[0-9a-f]{2}", seed.read_bytes())[0].decode()


def _compare(node: LabNode, guest: Guest, seed: Path) -> None:
    node("image", "pull", guest.image)
    (image,) = (node.host.root / "var/lib/girginosvm/images").glob("*.qcow2")
    pairs = [(_create(node, guest, seed), _virt_install(node.host, guest, image, seed)) for _ in range(guest.runs)]
    for field, what in (("running_s", "the VM runs"), ("prompt_s", "the login prompt")):
        ours, plain = (format_range((getattr(each, field) for each in side), "s") for side in zip(*pairs, strict=True))
        comparison = f"virt-install --import: {plain}; {guest.runs} runs each, alternating"
        print_row(f"vm create of the {guest.image} guest until {what}", ours, comparison)
    node("image", "rm", guest.image, "--yes")
    wait_until(lambda: not image.exists(), 60, "the removal of the image")


def measure() -> None:
    if not shutil.which("virt-install"):
        print_row("vm create until the login prompt", "not measured", "needs virt-install: apt-get install virtinst")
        return
    with LabHost() as host:
        node, folder = LabNode(host), host.root / "plain"
        images = {"tiny": guest_image.tiny_image(), "debian": debian.debian_image()}
        node.write_settings(images, uefi=frozenset(guest.image for guest in GUESTS if guest.firmware == "uefi"))
        node.start()
        node("net", "pool", "add", *NETWORK_OPTIONS)
        folder.mkdir(mode=0o755)
        for guest in GUESTS:
            _compare(node, guest, folder / "seed.iso")
