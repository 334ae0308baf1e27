"""Turns an uploaded file into a qcow2 image. Child processes without root read it; the agent only stores their output.

The format comes from the file's bytes, and qemu-img never guesses it. Formats that can name other files are refused if
they do: such an image is incomplete, and could copy other files of the host.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import IO, Any, Final

import msgspec

from girginosvm.core.errors import HostError, Problem, disk_error
from girginosvm.core.host.image_types import UploadFacts
from girginosvm.core.system.child_process import own_command
from girginosvm.hypervisor.process import ProcessResult, run
from girginosvm.hypervisor.sandbox import lend
from girginosvm.hypervisor.storage import qemu_img
from girginosvm.hypervisor.storage.image_files.finding import Finding
from girginosvm.hypervisor.storage.image_files.formats import HAS_PARENT, SPLIT_VMDK
from girginosvm.hypervisor.storage.qcow2 import begins_empty, unsafe_image_error

_CHUNK_BYTES: Final = 1 << 20
_TIMEOUT_S: Final = 6 * 3600
# An OVA may be compressed, and so may its disk.
_LAYERS: Final = ("compressed", "tar", "compressed")
_VMDK_KINDS: Final = ("monolithicSparse", "streamOptimized")
# Writes what comes from a pipe to a file, and closes the pipe.
SaveOutput = Callable[[IO[bytes], Path], Coroutine[Any, Any, None]]


async def convert_upload(
    path: Path, save: SaveOutput, *, max_bytes: int, has_qemu_img: bool, disk_number: int | None = None
) -> UploadFacts:
    """Replace a file by the qcow2 image of its disk; without qemu-img, only by its unpacked content.

    ``disk_number`` chooses a disk of an OVA. Raises Invalid ``image-unsafe``."""
    try:
        if not disk_number and begins_empty(path):  # it has no partitions, so no child has to look
            return UploadFacts()
        archive, disk = await _unpack(path, save, disk_number)
        if disk_number and not archive.kind:
            raise unsafe_image_error("the file is not an OVA, and has only one disk; leave out --disk")
        image = disk
        if disk.kind != "qcow2" and has_qemu_img:
            await _convert(path, disk, max_bytes)
            image = await _look(path, save)
            _require_size(image, disk)
        elif disk.has_zstd and has_qemu_img:
            image = msgspec.structs.replace(disk, firmware=await _firmware_with_qemu_img(path, disk, save))
    except OSError as error:
        raise disk_error("image-unreadable", path.name, error) from error
    finally:
        _temporary(path).unlink(missing_ok=True)
    return UploadFacts(
        is_iso=disk.kind == "iso",
        # BIOS is what programs write into an OVF by default, also for a disk that it cannot boot.
        firmware="uefi" if "uefi" in (archive.firmware, image.firmware) else archive.firmware or image.firmware,
        min_disk_bytes=archive.disk_bytes if archive.disk_bytes > image.disk_bytes else 0,
    )


def _temporary(path: Path) -> Path:
    """Its name is that of an upload, which the next start of the agent deletes."""
    return path.with_name(f"{path.stem}-next.part")


async def _unpack(path: Path, save: SaveOutput, disk_number: int | None) -> tuple[Finding, Finding]:
    """Replace a packed file by its disk. Returns what was found in the archive, if there is one, and in the disk."""
    archive, layers = Finding(), list(_LAYERS)
    while (found := await _look(path, save, *layers, disk_number=disk_number)).kind in layers:
        os.replace(_temporary(path), path)
        archive = found if found.kind == "tar" else archive
        del layers[: layers.index(found.kind) + 1]
    return archive, found


async def _look(path: Path, save: SaveOutput, *packed_kinds: str, disk_number: int | None = None) -> Finding:
    """Let a child process read the file. The content of one of ``packed_kinds`` is in the temporary file afterwards."""
    choice = () if disk_number is None else (str(disk_number),)
    with _pipe() as (output, pipe), lend(path) as file:
        saving = asyncio.create_task(save(output, _temporary(path)))
        try:
            result = await run(
                *own_command("__read-image", str(file), str(pipe.fileno()), *packed_kinds, *choice),
                timeout_s=_TIMEOUT_S,
                ends_with_us=True,
                descriptors=(file, pipe.fileno()),
                environment={"PYTHONPATH": os.pathsep.join(sys.path)},
            )
        finally:
            pipe.close()
            await saving
    return _finding(result)


@contextlib.contextmanager
def _pipe() -> Iterator[tuple[IO[bytes], IO[bytes]]]:
    read_end, write_end = os.pipe()
    with open(read_end, "rb") as reader, open(write_end, "wb") as writer:
        yield reader, writer


def _finding(result: ProcessResult) -> Finding:
    if result.code == -signal.SIGPROF:
        raise unsafe_image_error("the file needs too much time to be read; convert it to qcow2, and upload that")
    try:
        finding = msgspec.json.decode(result.out, type=Finding)
    except msgspec.MsgspecError as error:
        reason = result.err.strip().rpartition("\n")[2][:300] or f"exit code {result.code}"
        raise HostError("image-unreadable", f"the process that reads the upload has failed: {reason}") from error
    if finding.refusal:
        raise unsafe_image_error(finding.refusal)
    return finding


def write_sparse(source: IO[bytes], path: Path, check_growth: Callable[[int], None]) -> None:
    """Copy ``source`` to a new file, with holes for its zeros. Closes it, so that its writer ends after an error."""
    with source, open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as target:
        zeros = bytes(_CHUNK_BYTES)
        while chunk := source.read(_CHUNK_BYTES):
            check_growth(target.tell() + len(chunk))
            if chunk == zeros:
                target.seek(len(chunk), os.SEEK_CUR)
            else:
                target.write(chunk)
        target.truncate()


async def _convert(path: Path, disk: Finding, max_bytes: int) -> None:
    source_format, target = "raw" if disk.kind == "iso" else disk.kind, _temporary(path)
    target.unlink(missing_ok=True)
    if source_format == "raw":
        os.truncate(path, disk.disk_bytes)  # without the footer of a fixed VHD
    # For a VHD of a program that it does not know, QEMU before 10 takes the size from the geometry, which is less.
    size_rule = ",force_size_calc=current_size" if source_format == "vpc" else ""
    options = f"driver={source_format}{size_rule},file.filename={{}}"
    try:
        await _require_single_file(path, options)
        if source_format in ("vmdk", "vdi", "vhdx"):
            await qemu_img.check(path, source_format)
        await qemu_img.convert_untrusted(path, options, target, writes_bytes=max_bytes, timeout_s=_TIMEOUT_S)
    except HostError as error:
        raise _conversion_error(error) from None
    os.replace(target, path)


async def _firmware_with_qemu_img(path: Path, disk: Finding, save: SaveOutput) -> str:
    """Python cannot unpack zstd, so qemu-img makes an uncompressed copy of the start of the disk."""
    start = path.with_name(f"{path.stem}-start.part")
    size = min(disk.disk_bytes // 512 * 512, _CHUNK_BYTES)
    options = f"driver=raw,size={size},file.driver=qcow2,file.file.filename={{}}"
    try:
        await qemu_img.convert_untrusted(path, options, start, writes_bytes=4 * _CHUNK_BYTES, timeout_s=60)
        return (await _look(start, save)).firmware
    except HostError as error:
        raise _conversion_error(error) from None
    finally:
        start.unlink(missing_ok=True)
        _temporary(start).unlink(missing_ok=True)


def _conversion_error(error: HostError) -> Problem:
    """qemu-img tells a full disk from a damaged file only in its text. The limit of file sizes ends it by a signal."""
    if error.code != "program-failed":
        return error
    if any(
        text in error.detail for text in ("No space left", "Disk quota", "File too large", f"code {-signal.SIGXFSZ}:")
    ):
        detail = "the converted image does not fit on this node; delete images, or upload it to another node"
        return HostError("disk-full", detail)
    return unsafe_image_error(f"the image is damaged; export or download it again ({error.detail})")


async def _require_single_file(path: Path, options: str) -> None:
    """QEMU must read the headers as our own parsers did."""
    facts = await qemu_img.describe_untrusted(path, options)
    if "backing-filename" in facts:
        raise unsafe_image_error(HAS_PARENT)
    if facts["format"] == "vmdk" and facts["format-specific"]["data"].get("create-type") not in _VMDK_KINDS:
        raise unsafe_image_error(f"the VMDK refers to other files; {SPLIT_VMDK}")


def _require_size(image: Finding, disk: Finding) -> None:
    """qemu-img rounds up to whole sectors."""
    if image.kind != "qcow2" or not 0 <= image.disk_bytes - disk.disk_bytes < 512:
        raise unsafe_image_error(
            f"the file says that its disk has {disk.disk_bytes:,} bytes, but it contains {image.disk_bytes:,}; export "
            "it again, if possible as qcow2 or raw"
        )
