"""Runs virt-v2v-in-place(1) without root and without network, since it reads and runs what is on a guest's disks."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
import signal
from collections.abc import Sequence
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from girginosvm.core.converter.file_jobs import DriverResult
from girginosvm.core.host.platform import host_platform
from girginosvm.core.parsing.units import GIB
from girginosvm.core.system.child_process import adopt_orphans, descendants
from girginosvm.core.system.disk_space import require_space
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.converter.disk_server import share, shared_directory
from girginosvm.hypervisor.process import ProcessResult, run
from girginosvm.hypervisor.sandbox import descriptor_path

_TIMEOUT_S: Final = 2 * 3600  # it may relabel all files for SELinux


def find_program() -> str | None:
    """Return the path of the program. Red Hat keeps it in /usr/libexec, for the use by other programs."""
    return shutil.which("virt-v2v-in-place", path=f"{os.environ.get('PATH', os.defpath)}:/usr/libexec")


def failure(reason: object) -> DriverResult:
    """Return the result of a conversion that has failed."""
    return DriverResult(reason=phrase("virt-v2v has failed: {reason}", reason=reason))


async def convert(program: str, disks: Sequence[int], scratch: Path, *, is_uefi: bool, uses_kvm: bool) -> DriverResult:
    """Change the guest in qcow2 files from ``sandbox.lend``. After a result with a reason, they are useless.

    Raises OSError before they fill the file system of ``scratch``, which has the database too.
    """
    with shared_directory() as directory:
        (description := directory / "guest.xml").write_bytes(_description(disks, is_uefi))
        share(description, 0o640)
        environment = _prepare(directory) | ({} if uses_kvm else {"LIBGUESTFS_BACKEND_SETTINGS": "force_tcg"})
        adopt_orphans()
        others = set(descendants())
        running = asyncio.create_task(
            run(
                *(program, "--root", "single", "-i", "libvirtxml", str(description)),
                timeout_s=_TIMEOUT_S,
                sandboxed=True,
                descriptors=tuple(disks),
                environment=environment,
            )
        )
        try:
            # The servers of a killed virt-v2v keep its output open. After a success they get time to flush and end.
            while not (await asyncio.wait([running], timeout=1))[0]:
                require_space(scratch, GIB)
                if not any(_has_argument(process, description) for process in descendants()):
                    await asyncio.wait([running], timeout=2)
                    break
        finally:
            for process in set(descendants()) - others:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(process, signal.SIGKILL)
            await asyncio.wait([running], timeout=5)
        return _outcome(await running)


def _has_argument(process: int, argument: Path) -> bool:
    with contextlib.suppress(OSError):
        return bytes(argument) in Path(f"/proc/{process}/cmdline").read_bytes()
    return False


def _prepare(directory: Path) -> dict[str, str]:
    """Create what libguestfs needs, and return its environment."""
    (home := directory / "home").mkdir()
    share(home, 0o770)
    # passt cannot start in a worker, which may not create its namespaces. Without it, libguestfs uses QEMU's network.
    (passt := directory / "passt").write_text("#!/bin/sh\nexit 127\n")
    share(passt, 0o750)
    places = dict.fromkeys(("HOME", "TMPDIR", "XDG_RUNTIME_DIR", "LIBGUESTFS_CACHEDIR"), str(home))
    return places | {"PATH": f"{directory}:/usr/sbin:/usr/bin", "LIBGUESTFS_BACKEND": "direct"}


def _description(disks: Sequence[int], is_uefi: bool) -> bytes:
    """No text of the source gets into it. The names of the disks let virt-v2v replace /dev/sda by /dev/vda."""
    domain = ET.Element("domain", type="kvm")
    ET.SubElement(domain, "name").text = "guest"
    ET.SubElement(domain, "os", firmware="efi" if is_uefi else "bios")
    devices = ET.SubElement(domain, "devices")
    for number, descriptor in enumerate(disks):
        disk = ET.SubElement(devices, "disk", type="file", device="disk")
        ET.SubElement(disk, "driver", name="qemu", type="qcow2")
        ET.SubElement(disk, "source", file=descriptor_path(descriptor))
        ET.SubElement(disk, "target", dev=f"sd{chr(ord('a') + number)}", bus="scsi")
    return bytes(ET.tostring(domain))


def _outcome(result: ProcessResult) -> DriverResult:
    """The program also succeeds without drivers, and says that only in its messages."""
    text = " ".join(f"{result.out} {result.err}".split())
    if result.code:
        error = re.search(r": error: (.*?)(?: If reporting bugs|$)", text)
        reason = error[1] if error else f"exit code {result.code} {result.err.strip()[-200:]}".strip()
        return failure("".join(filter(str.isprintable, reason[:400])))
    if "This guest has virtio drivers installed" in text:
        return DriverResult(has_virtio_disk=True, has_virtio_nic="no virtio network driver" not in text)
    if "version of Windows" in text and host_platform() == "debian":  # which has no package of them
        path = "/usr/share/virtio-win/virtio-win.iso"
        return DriverResult(
            reason=phrase("the node has no drivers for this Windows; copy their ISO image to {path}", path=path)
        )
    if "version of Windows" in text:
        return DriverResult(reason=phrase("the node has no drivers for this Windows; install the package virtio-win"))
    return DriverResult(reason=phrase("virt-v2v has found no virtio drivers for this guest"))
