"""Answers questions about the files from which a VM is imported. Those in an archive are read where they are."""

from __future__ import annotations

import io
import os
import re
from collections.abc import Callable
from functools import partial
from typing import IO, Any, Final, cast

from girginosvm.hypervisor.storage.image_files import archive, boot_records, compression, disk_headers, formats, ovf
from girginosvm.hypervisor.storage.image_files.finding import Kind
from girginosvm.hypervisor.storage.image_files.last_cluster import qcow2_end, vmdk_end
from girginosvm.hypervisor.storage.image_files.ovf_machine import parse_machine
from girginosvm.hypervisor.storage.image_files.questions import Answer, Member, Question
from girginosvm.hypervisor.storage.qcow2 import read_header, unsafe_image_error

_SECTOR: Final = 512
# Nothing in a disk without a partition table tells it from a file whose header is destroyed, so its name has to.
_RAW_NAME: Final = re.compile(r"(?i)(^[^.]*|\.(raw|img|dd|bin)|-flat\.vmdk)(\.(gz|xz|bz2))?$")


class _Range(io.RawIOBase):
    """A range of a file, as a file of its own."""

    def __init__(self, descriptor: int, offset: int, size_bytes: int) -> None:
        self._descriptor, self._offset, self._size_bytes = descriptor, offset, size_bytes
        self._position = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._position = offset + (0, self._position, self._size_bytes)[whence]
        return self._position

    def readinto(self, buffer: Any) -> int:
        wanted = memoryview(buffer)[: max(0, self._size_bytes - self._position)]
        count = os.preadv(self._descriptor, [wanted], self._offset + self._position)
        self._position += count
        return count


def answer(question: Question, whole: IO[bytes], write: Callable[[bytes], None]) -> Answer:
    """Read a file. Raises Invalid ``image-unsafe``."""
    file = io.BufferedReader(_Range(whole.fileno(), question.offset, question.size_bytes))
    match question.subject:
        case "ovf":
            vm, disks = parse_machine(_small_file(file))
            return Answer(vm=vm, disks=disks)
        case "manifest":
            return Answer(checksums=archive.parse_manifest(_small_file(file)))
        case "member":
            with archive.open_archive(whole) as tar:
                for chunk in tar.chunks(tar.files[question.member]):
                    write(chunk)
            return Answer()
        case "flat":  # its first bytes are the guest's, and may look like any format
            return _raw_disk(file, question.size_bytes)
    head = file.read(formats.HEAD_BYTES)
    kind = formats.detect_format(head) or formats.detect_format(head.removeprefix(b"\xef\xbb\xbf"))
    file.seek(0)
    if kind in formats.COMPRESSIONS:
        for chunk in compression.decompress(file, kind):
            write(chunk)
        return Answer(kind="compressed")
    if kind == "tar" and not question.offset:
        return Answer(kind="tar", members=_members(whole))
    return _descriptor(_small_file(file)) if kind == "vmdk-descriptor" else _disk(file, kind, question)


def _small_file(file: IO[bytes]) -> bytes:
    if len(data := file.read(ovf.MAX_BYTES + 1)) > ovf.MAX_BYTES:
        raise unsafe_image_error(f"a description may have at most {ovf.MAX_BYTES >> 20} MiB")
    return data


def _members(file: IO[bytes]) -> tuple[Member, ...]:
    with archive.open_archive(file) as tar:
        disks = tar.probable_disks()
        return tuple(
            Member(_printable(each.name), each.offset_data, each.size, each.issparse(), each in disks)
            for each in tar.files
        )


def _printable(name: str) -> str:
    return os.fsencode(archive.base_name(name)[-255:]).decode(errors="replace")


def _descriptor(data: bytes) -> Answer:
    """QEMU never gets a descriptor, since it would open any path in it."""
    if disk_headers.VMDK_PARENT.search(data):
        raise unsafe_image_error(formats.HAS_PARENT)
    extents = re.findall(r"(?m)^[ \t]*(?:RW|RDONLY|NOACCESS)[ \t]+(.*)", data.decode(errors="replace"))
    flat = re.fullmatch(r'([1-9][0-9]{0,10})\s+(?:FLAT|VMFS)\s+"([^"]{0,999}[^"/\\])"(?:\s+0)?\s*', "".join(extents))
    if flat is None:
        raise unsafe_image_error(f"the descriptor does not name exactly one flat file; {formats.SPLIT_VMDK}")
    return Answer(flat_file=archive.base_name(flat[2]), disk_bytes=int(flat[1]) * _SECTOR)


def _disk(file: IO[bytes], kind: str, question: Question) -> Answer:
    if kind == "qcow2":
        header = read_header(file, question.size_bytes)
        disk_headers.require_bytes(file, qcow2_end(file, header))
        firmware = boot_records.needed_firmware(boot_records.Qcow2Content(file, header).read)
        needs_uefi = None if header.has_zstd else firmware == "uefi"
        return Answer(kind="qcow2", disk_bytes=header.virtual_bytes, needs_uefi=needs_uefi)
    if kind in ("zstd", "lz4"):
        raise unsafe_image_error(f"{kind} is not supported; unpack the file first: {kind} -d FILE")
    if kind in ("", "luks") and not disk_headers.vhd_footer(file):
        if question.name.lower().endswith(".vmx"):
            raise unsafe_image_error(
                "a vmx file is not a disk; import its vmdk files, or the VM with esxi://HOST/PATH.vmx"
            )
        if not _RAW_NAME.search(question.name):
            raise unsafe_image_error(f"{formats.why_unusable(kind)}; if it is a raw disk, let its name end in .raw")
        return _raw_disk(file, question.size_bytes)
    if kind == "iso" and disk_headers.read_at(file, 510, 2) != b"\x55\xaa":
        raise unsafe_image_error("the file is a CD, not a disk; add it with: girginosvm image upload")
    kind, disk_bytes = disk_headers.examine_disk(file, kind)
    if kind == "vmdk":
        disk_headers.require_bytes(file, vmdk_end(file))
    return (
        _raw_disk(file, disk_bytes)
        if kind in ("raw", "iso")
        else Answer(kind=cast("Kind", kind), disk_bytes=disk_bytes)
    )


def _raw_disk(file: IO[bytes], size_bytes: int) -> Answer:
    if not size_bytes or size_bytes % _SECTOR:
        raise unsafe_image_error(
            f"the file is incomplete or is not a disk: its {size_bytes:,} bytes are not whole sectors"
        )
    firmware = boot_records.needed_firmware(partial(disk_headers.read_at, file))
    return Answer(kind="raw", disk_bytes=size_bytes, needs_uefi=firmware == "uefi")
