"""Turns an uploaded file into a qcow2 image. The format comes from its first bytes, and qemu-img never guesses it.

Formats that can name other files are refused if they do: such an image could copy any file of the host.
"""

from __future__ import annotations

import bz2
import gzip
import lzma
import os
import struct
import tarfile
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import IO, Any, Final

from girginosvm.core.errors import HostError, disk_error
from girginosvm.hypervisor.storage import qemu_img
from girginosvm.hypervisor.storage.qcow2 import MAX_VIRTUAL, unsafe_image_error

_CHUNK_BYTES: Final = 1 << 20
_HEAD_BYTES: Final = 0x8006
_TIMEOUT_S: Final = 6 * 3600
_COMPRESSIONS: Final[dict[str, Callable[..., Any]]] = {"gzip": gzip.open, "xz": lzma.open, "bzip2": bz2.open}
# Offset, bytes and format. An ISO image for USB sticks also has a boot sector.
_SIGNATURES: Final = (
    (0, b"QFI\xfb", "qcow2"),
    (0, b"\x1f\x8b\x08", "gzip"),
    (0, b"\xfd7zXZ\0", "xz"),
    (0, b"BZh", "bzip2"),
    (0, b"\x28\xb5\x2f\xfd", "zstd"),
    (0, b"KDMV", "vmdk"),
    (0, b"vhdxfile", "vhdx"),
    (0, b"conectix", "vpc"),
    (64, b"\x7f\x10\xda\xbe", "vdi"),
    (257, b"ustar", "tar"),
    (0x8001, b"CD001", "iso"),
    (510, b"\x55\xaa", "raw"),
)
_VMDK_KINDS: Final = ("monolithicSparse", "streamOptimized")


def detect_format(path: Path) -> str:
    """Return the format of a file, or an empty string."""
    with open(path, "rb") as file:
        head = file.read(_HEAD_BYTES)
    return next((name for offset, signature, name in _SIGNATURES if head.startswith(signature, offset)), "")


def _temporary(path: Path) -> Path:
    """Its name is that of an upload, which the next start of the agent deletes."""
    return path.with_name(f"{path.stem}-next.part")


def unpack(path: Path, check_growth: Callable[[int], None]) -> None:
    """Replace a compressed file by its content, and an OVA by its disk. That disk may be compressed, too."""
    try:
        for allowed in (_COMPRESSIONS, ("tar",), _COMPRESSIONS):
            if (kind := detect_format(path)) not in allowed:
                continue
            source: Any
            with tarfile.open(path, "r:") if kind == "tar" else _COMPRESSIONS[kind](path) as source:
                _write_sparse(_only_disk(source) if kind == "tar" else source, _temporary(path), check_growth)
            os.replace(_temporary(path), path)
    except (OSError, EOFError, lzma.LZMAError, zlib.error, tarfile.TarError) as error:
        if isinstance(error, OSError) and error.errno:
            raise disk_error("image-unreadable", path.name, error) from error
        raise unsafe_image_error(f"the file cannot be unpacked; it is incomplete or damaged ({error})") from error
    finally:
        _temporary(path).unlink(missing_ok=True)


def _only_disk(archive: tarfile.TarFile) -> IO[bytes]:
    suffixes = (".vmdk", ".vhd", ".vhdx", ".vdi", ".qcow2", ".img", ".raw")
    members = (member for member, _ in zip(archive, range(1000), strict=False))
    disks = [each for each in members if each.isfile() and each.name.lower().removesuffix(".gz").endswith(suffixes)]
    file = archive.extractfile(disks[0]) if len(disks) == 1 else None
    if file is None:
        raise unsafe_image_error(
            f"the archive has {len(disks)} disks instead of one; unpack it with tar, and upload each"
        )
    return file


def _write_sparse(source: IO[bytes], path: Path, check_growth: Callable[[int], None]) -> None:
    with open(path, "wb") as target:
        while chunk := source.read(_CHUNK_BYTES):
            check_growth(target.tell() + len(chunk))
            if chunk.count(0) == len(chunk):
                target.seek(len(chunk), os.SEEK_CUR)
            else:
                target.write(chunk)
        target.truncate()


async def convert_to_qcow2(path: Path, kind: str, max_bytes: int) -> None:
    """Replace a file of this format. Raises Invalid ``image-unsafe``."""
    if kind == "zstd":
        raise unsafe_image_error("zstd is not supported; use: zstd -dc FILE | girginosvm image upload NAME --file -")
    if kind not in ("vmdk", "vhdx", "vpc", "vdi", "iso", "raw"):
        raise unsafe_image_error(
            "the file is no image: neither qcow2, VMDK in one file, VHDX, VHD, VDI, OVA, ISO, nor a raw disk with a "
            "partition table"
        )
    source_format, target = "raw" if kind == "iso" else kind, _temporary(path)
    try:
        await _require_single_file(path, source_format)
        await _require_complete(path, kind)
        arguments = ("convert", "-t", "writeback", "-f", source_format, "-O", "qcow2", str(path), str(target))
        await qemu_img.qemu_img(*arguments, writes_bytes=max_bytes, timeout_s=_TIMEOUT_S)
        os.replace(target, path)
    except HostError as error:
        if error.code != "program-failed":
            raise
        reason = error.detail.replace(str(path), "the image")
        raise unsafe_image_error(f"the image is damaged, or too large for the free space: {reason}") from error
    finally:
        target.unlink(missing_ok=True)


async def _require_single_file(path: Path, source_format: str) -> None:
    # QEMU opens the files that the descriptor of a VMDK without a capacity names, even to describe it.
    if source_format == "vmdk" and not _vmdk_capacity(path):
        raise unsafe_image_error("the VMDK refers to other files; export it as one file")
    facts = await qemu_img.describe(str(path), source_format)
    details = facts.get("format-specific", {}).get("data", {})
    if "backing-filename" in facts or (source_format == "vmdk" and details.get("create-type") not in _VMDK_KINDS):
        raise unsafe_image_error("the image refers to other files; export it as one file, without snapshots")
    if not 0 < facts["virtual-size"] <= MAX_VIRTUAL:
        raise unsafe_image_error(f"invalid disk size of {facts['virtual-size']:,} bytes")


async def _require_complete(path: Path, kind: str) -> None:
    """qemu-img would convert the missing end of a file to zeros."""
    if kind in ("vmdk", "vdi", "vhdx"):
        await qemu_img.check(path, kind)
    if (missing := _needed_bytes(path, kind) - path.stat().st_size) > 0:
        raise unsafe_image_error(f"the file is incomplete: at least {missing:,} bytes are missing at its end")


def _needed_bytes(path: Path, kind: str) -> int:
    """The size that a file has according to its header or its partition table."""
    with open(path, "rb") as file:
        head = file.read(0x8800).ljust(0x8800, b"\0")
    if kind == "iso":
        return int(struct.unpack_from("<I", head, 0x8050)[0] * 2048)
    if kind == "vdi":
        first_block, block_bytes, blocks = struct.unpack_from("<I28xI8xI", head, 0x158)
        return int(first_block + blocks * block_bytes)
    if kind != "raw":
        return 0
    if head.startswith(b"EFI PART", 512):
        return int((struct.unpack_from("<Q", head, 512 + 32)[0] + 1) * 512)  # the sector of the second header
    partitions = struct.iter_unpack("<B3xB3xII", head[446:510])
    return max(
        (512 * (first + count) for flag, used, first, count in partitions if used and flag in (0, 128)), default=0
    )


def _vmdk_capacity(path: Path) -> int:
    with open(path, "rb") as file:
        return int(struct.unpack("<12xQ", file.read(20).ljust(20, b"\0"))[0])
