"""Checks the header of a disk image with a small bounded parser, before any other program opens the file.

Format: docs/interop/qcow2.txt of QEMU. With a backing file or an external data file an uploaded image could read any
file of the host (for example CVE-2024-32498). Both are refused, and so is everything that this parser does not know.
"""

from __future__ import annotations

import os
import struct
from pathlib import Path
from typing import IO, Final

import msgspec

from girginosvm.core.errors import Invalid
from girginosvm.core.parsing.units import TIB

MAX_VIRTUAL: Final = 64 * TIB
OFFSET_MASK: Final = 0x00FFFFFFFFFFFE00  # in an entry of an L1 or L2 table
_MAGIC: Final = b"QFI\xfb"
_HEADER: Final = struct.Struct(">4sIQIIQIIQQIIQ")
_HEADER_V3: Final = struct.Struct(">QQQII")
_BACKING_NAME: Final = 0xE2792ACA
_DATA_FILE: Final = 0x44415441
_FEATURE_DIRTY, _FEATURE_CORRUPT, _FEATURE_DATA, _FEATURE_ZSTD, _FEATURE_EXTL2 = 1, 2, 4, 8, 16
_KNOWN_INCOMPATIBLE: Final = _FEATURE_ZSTD | _FEATURE_EXTL2
# First bytes of other formats, to name them in the error. Only uploads are converted.
_OTHER_FORMATS: Final = {
    b"KDMV": "VMDK",
    b"COWD": "VMDK",
    b"vhdxfile": "VHDX",
    b"conectix": "VHD",
    b"<<< ": "VDI",
    b"# Disk DescriptorFile": "VMDK",
    b"json:": "json:",
    b"QED\0": "QED",
}


class Header(msgspec.Struct, frozen=True):
    """The values of a valid qcow2 header."""

    version: int
    virtual_bytes: int
    cluster_bits: int
    has_subclusters: bool = False
    has_zstd: bool = False


def unsafe_image_error(detail: str) -> Invalid:
    """Return the error for an image that is refused."""
    return Invalid("image-unsafe", detail)


def read_header(file: IO[bytes], size: int) -> Header:
    """Return the header of a qcow2 file. Raises Invalid ``image-unsafe`` with what is wrong."""
    file.seek(0)
    raw = file.read(_HEADER.size)
    if len(raw) < _HEADER.size or raw[:4] != _MAGIC:
        kind = next((name for magic, name in _OTHER_FORMATS.items() if raw.startswith(magic)), "")
        found = f"the image is in {kind} format" if kind else "the file is not a qcow2 image"
        raise unsafe_image_error(
            f"{found}; mirrors and fake hosts take only qcow2 (convert it with: qemu-img convert -O qcow2)"
        )
    (_, version, backing, backing_size, cluster_bits, virtual, crypt, l1_size, l1, refs, ref_clusters, snapshots, _) = (
        _HEADER.unpack(raw)
    )
    if version not in (2, 3):
        raise unsafe_image_error(f"unknown qcow2 version {version}")
    if backing or backing_size:
        raise unsafe_image_error(
            "the image has a backing file; convert it to a single file with: qemu-img convert -O qcow2"
        )
    if crypt:
        raise unsafe_image_error("the image is encrypted")
    if snapshots:
        raise unsafe_image_error(
            f"the image contains {snapshots} internal snapshots; delete them with: qemu-img snapshot -d"
        )
    if not 9 <= cluster_bits <= 21:
        raise unsafe_image_error(f"invalid cluster size of 2^{cluster_bits} bytes")
    if not 0 < virtual <= MAX_VIRTUAL:
        raise unsafe_image_error(f"invalid disk size of {virtual:,} bytes")
    per_l1 = 1 << (2 * cluster_bits - 3)
    if l1_size * 8 > 32 * 1024 * 1024 or l1_size > -(-virtual // per_l1) * 2 + 1:
        raise unsafe_image_error(f"invalid L1 table of {l1_size:,} entries")
    if l1 % (1 << cluster_bits) or refs % (1 << cluster_bits) or l1 > size or refs > size:
        raise unsafe_image_error("its tables are outside the file")
    if ref_clusters << cluster_bits > 64 * 1024 * 1024:
        raise unsafe_image_error(f"invalid refcount table of {ref_clusters:,} clusters")
    features = _check_v3(file, cluster_bits) if version == 3 else 0
    return Header(version, virtual, cluster_bits, bool(features & _FEATURE_EXTL2), bool(features & _FEATURE_ZSTD))


def first_l2_table(file: IO[bytes]) -> int:
    """Return the offset of the table that maps the start of the disk, or 0. The file's header must be valid."""
    file.seek(40)
    file.seek(int.from_bytes(file.read(8)))
    return int.from_bytes(file.read(8)) & OFFSET_MASK


def begins_empty(path: Path) -> bool:
    """Return whether this is a qcow2 file whose disk was never written at its start. Raises as ``read_header``."""
    with open(path, "rb") as file:
        if file.read(len(_MAGIC)) != _MAGIC:
            return False
        read_header(file, file.seek(0, os.SEEK_END))
        return not first_l2_table(file)


def _check_v3(file: IO[bytes], cluster_bits: int) -> int:
    """Return the incompatible features."""
    file.seek(_HEADER.size)
    raw = file.read(_HEADER_V3.size)
    if len(raw) < _HEADER_V3.size:
        raise unsafe_image_error("the header is incomplete")
    incompatible, _, _, order, length = _HEADER_V3.unpack(raw)
    if incompatible & _FEATURE_DATA:
        raise unsafe_image_error("the image has an external data file")
    if incompatible & (_FEATURE_DIRTY | _FEATURE_CORRUPT):
        raise unsafe_image_error("the image is marked dirty or corrupt; repair it first (qemu-img check -r all)")
    if incompatible & ~_KNOWN_INCOMPATIBLE:
        raise unsafe_image_error(f"the image uses unknown features ({incompatible:#x})")
    if order > 6 or not 104 <= length <= 1 << cluster_bits:
        raise unsafe_image_error("the header has an invalid length")
    _check_extensions(file, length, 1 << cluster_bits)
    return int(incompatible)


def _check_extensions(file: IO[bytes], at: int, end: int) -> None:
    for _ in range(64):
        file.seek(at)
        raw = file.read(8)
        if len(raw) < 8:
            raise unsafe_image_error("the header extensions are incomplete")
        kind, length = struct.unpack(">II", raw)
        if kind == 0:
            return
        if kind in (_BACKING_NAME, _DATA_FILE):
            raise unsafe_image_error("the image refers to another file")
        at += 8 + -(-length // 8) * 8
        if at > end:
            raise unsafe_image_error("the header extensions are longer than the first cluster")
    raise unsafe_image_error("more than 64 header extensions")
