"""Checks a disk in a file with qemu-img, and converts it straight into the disk of a VM."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import MIB
from girginosvm.core.system import path_checks
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.converter.disk_server import cache_mode, flushing, share, shared_directory, write_error
from girginosvm.hypervisor.converter.source_file import SourceFile, ask
from girginosvm.hypervisor.process import ProcessResult
from girginosvm.hypervisor.sandbox import descriptor_path, lend
from girginosvm.hypervisor.storage import qemu_img, qemu_nbd
from girginosvm.hypervisor.storage.image_files.formats import HAS_PARENT, SPLIT_VMDK

_SECTOR: Final = 512
_POLL_S: Final = 0.005
_CHECK_S: Final = 1800
_USABLE: Final = (0, 3, 63)  # exit codes of `qemu-img check`: no errors, only leaks, a format without a check


class FileDisk(msgspec.Struct, frozen=True):
    """A file whose headers have passed our own checks. ``size_bytes`` is what they say about its disk."""

    file: SourceFile
    format: str
    size_bytes: int
    needs_uefi: bool | None = None

    def options(self, path: str, prefix: str = "") -> str:
        """Return the options with which QEMU opens the file under this path, without guessing its format."""
        size_bytes = self.size_bytes if self.format == "raw" else self.file.size_bytes
        whole_sectors = -(-size_bytes // _SECTOR) * _SECTOR
        options = [f"driver={self.format}", "file.driver=raw", f"file.offset={self.file.offset}"]
        options += [f"file.size={whole_sectors}", "file.file.driver=file", f"file.file.filename={path}"]
        if self.format == "vpc":
            options.append("force_size_calc=current_size")  # the geometry says less
        return ",".join(prefix + option for option in options)


def _damaged(disk: FileDisk, output: str) -> Exception:
    reason = re.sub(r"'(driver=|json:)[^']*'", "it", output).strip().partition("\n")[0][:300]
    return disk.file.refusal(phrase("the disk is damaged or incomplete; export it again ({reason})", reason=reason))


async def check(disk: FileDisk) -> None:
    """Raise Invalid unless QEMU reads the headers as we did, and finds the tables consistent."""
    if disk.format == "raw":
        return
    with lend(Path(disk.file.path)) as source:
        image = ("--image-opts", disk.options(descriptor_path(source)))
        result = await qemu_img.run_for_import("info", "--output=json", *image, source=source, timeout_s=_CHECK_S)
        if result.code:
            raise _damaged(disk, result.err)
        facts = msgspec.json.decode(result.out)
        if "backing-filename" in facts:
            raise disk.file.refusal(HAS_PARENT)
        kind = facts.get("format-specific", {}).get("data", {}).get("create-type")
        if disk.format == "vmdk" and kind not in ("monolithicSparse", "streamOptimized"):
            raise disk.file.refusal(f"the VMDK refers to other files; {SPLIT_VMDK}")
        if not 0 <= facts["virtual-size"] - disk.size_bytes < _SECTOR:
            raise _damaged(disk, f"{facts['virtual-size']:,} bytes instead of {disk.size_bytes:,}")
        result = await qemu_img.run_for_import("check", "-q", *image, source=source, timeout_s=_CHECK_S)
    if result.code not in _USABLE:
        raise _damaged(disk, result.err)


async def needs_uefi(disk: FileDisk, scratch: Path) -> bool:
    """Return whether only UEFI boots a checked disk."""
    if disk.needs_uefi is not None:
        return disk.needs_uefi
    start = scratch / "start"
    options = f"driver=raw,size={min(disk.size_bytes // _SECTOR * _SECTOR, MIB)},{disk.options('{}', 'file.')}"
    try:
        await qemu_img.convert_untrusted(Path(disk.file.path), options, start, writes_bytes=4 * MIB, timeout_s=60)
    except HostError as error:
        raise (_damaged(disk, error.detail) if "while reading" in error.detail else error) from None
    return bool((await ask(SourceFile.whole(disk.file.name, start), "disk", scratch / "nothing")).needs_uefi)


async def copy(disk: FileDisk, target: TargetDisk, on_progress: Callable[[int], None]) -> None:
    """Write all of a checked disk but its zeros, and flush it. Calls ``on_progress`` with the bytes that are done.

    As with images, root reads only raw disks and qcow2 files."""
    with flushing(target), lend(Path(disk.file.path)) as source:
        async with _readable_by_root(disk, source) as image:
            conversion = qemu_img.Conversion(
                source=image,
                target=qemu_img.disk_image(target.path, target.format),
                into="zeros",
                cache=cache_mode(target),
                output="progress",
                is_parallel=True,
            )
            result = await qemu_img.run_for_import(
                *conversion.arguments(),
                source=source,
                sandbox="none",
                on_progress=lambda percent: on_progress(int(percent * disk.size_bytes / 100)),
            )
        if result.code:
            raise _damaged(disk, result.err) if "while reading" in result.err else write_error(target, result)


@contextlib.asynccontextmanager
async def _readable_by_root(disk: FileDisk, source: int) -> AsyncIterator[qemu_img.Image | qemu_img.ImageOptions]:
    """A server without rights parses the other formats. It also joins their small extents into large requests."""
    options = disk.options(descriptor_path(source))
    if disk.format in ("raw", "qcow2"):
        yield qemu_img.ImageOptions(options)
        return
    with shared_directory() as directory, shared_directory() as private:
        share(directory, 0o770)
        server = asyncio.create_task(qemu_nbd.serve_untrusted(options, source, directory / "disk"))
        try:
            if not await qemu_nbd.wait_until_ready(server, directory / "disk", poll_s=_POLL_S):
                raise _server_error(server.result())
            socket = (directory / "disk").rename(private / "disk")  # there the server cannot replace it
            if path_checks.is_symlink(socket):  # it could lead to the disk of another VM
                raise _damaged(disk, "qemu-nbd")
            yield qemu_img.Image(qemu_nbd.uri(socket), "raw")
            if server.done() and (end := server.result()).code:
                raise _server_error(end)
        finally:
            await qemu_nbd.stop(server)


def _server_error(result: ProcessResult) -> HostError:
    return HostError("program-failed", f"qemu-nbd failed with exit code {result.code}: {result.err.strip()[-500:]}")
