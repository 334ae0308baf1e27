"""Finds out whether /dev/kvm of this machine is of use: some cloud machines emulate it, far slower than QEMU does.

Each start of a node on such a machine would wait 5 s for the same answer.
"""

from __future__ import annotations

import asyncio
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from girginosvm.core.host.host_types import Acceleration
from girginosvm.hypervisor.libvirt.kvm_probe import probe_kvm, qemu_binary
from tests.support.lab.guest_image import CACHE


def is_usable() -> bool:
    """Whether a small guest runs well with KVM. The answer is kept until the next boot of this machine."""
    boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    known = {kind: CACHE / f"kvm-{boot}-{kind}" for kind in Acceleration}
    for kind, file in known.items():
        if file.exists():
            return kind is Acceleration.KVM
    with tempfile.TemporaryDirectory() as directory, ThreadPoolExecutor() as thread:  # a caller may have an event loop
        kind = thread.submit(asyncio.run, probe_kvm(qemu_binary(), Path(directory))).result()[0]
    CACHE.mkdir(parents=True, exist_ok=True)
    for outdated in CACHE.glob("kvm-*"):
        outdated.unlink(missing_ok=True)
    known[kind].touch()
    return kind is Acceleration.KVM
