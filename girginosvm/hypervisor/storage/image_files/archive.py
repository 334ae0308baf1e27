"""Finds a disk of an OVA or another tar file, and compares it with the checksums of the manifest."""

from __future__ import annotations

import contextlib
import hashlib
import io
import re
import tarfile
from collections.abc import Callable, Iterator
from itertools import islice
from typing import IO, Final
from urllib.parse import unquote

from girginosvm.hypervisor.storage.image_files import formats, ovf
from girginosvm.hypervisor.storage.image_files.compression import CHUNK_BYTES
from girginosvm.hypervisor.storage.image_files.ovf import Ovf, OvfDisk
from girginosvm.hypervisor.storage.qcow2 import unsafe_image_error

_MAX_MEMBERS: Final = 1000
_DISK_NAME: Final = re.compile(r"\.(vmdk|vhdx?|vdi|qcow2|img|raw)(\.(gz|xz|bz2))?$", re.IGNORECASE)
_CHECKSUM: Final = re.compile(r"(?im)^(MD5|SHA2?-?(?:1|256|512)) ?\((.{1,1000})\) ?= ?([0-9a-f]+)[ \r]*$")
# A line as sha256sum and its like print it. The number of digits tells the algorithm.
_ALGORITHMS: Final = {32: "md5", 40: "sha1", 64: "sha256", 128: "sha512"}
_PLAIN_CHECKSUM: Final = re.compile(
    rf"(?im)^({'|'.join(f'[0-9a-f]{{{digits}}}' for digits in _ALGORITHMS)}) [ *]([^\r\n]{{1,1000}})\r?$"
)


class _SmallReads(io.BufferedReader):
    """tarfile reads a long name, or a list of attributes, at once, whatever size its header names."""

    def read(self, size: int | None = -1) -> bytes:
        if size is None or not 0 <= size <= CHUNK_BYTES:
            raise tarfile.ReadError("a header is too long")
        return super().read(size)


def extract_disk(file: IO[bytes], write: Callable[[bytes], None], number: int | None = None) -> Ovf:
    """Pass the only disk of an archive to ``write``, or that with a number in its OVF, and return what the OVF says.

    Raises Invalid ``image-unsafe``."""
    with open_archive(file) as archive:
        return archive.extract_disk(write, number)


@contextlib.contextmanager
def open_archive(file: IO[bytes]) -> Iterator[Archive]:
    """Open a tar file. Raises Invalid ``image-unsafe``, also for damage that is found later."""
    try:
        with _SmallReads(io.FileIO(file.fileno(), closefd=False)) as source:
            source.seek(0)
            with tarfile.open(fileobj=source, mode="r:") as tar:
                yield Archive(tar)
    except (tarfile.TarError, ValueError, IndexError, OverflowError, RecursionError) as error:  # all occur in tarfile
        raise unsafe_image_error(f"the archive is incomplete or damaged ({error}); download it again") from error


def parse_manifest(data: bytes) -> dict[str, tuple[str, str]]:
    """Return algorithm and checksum for the base name of each file."""
    checksums = {}
    # The codec utf-8-sig would be imported here, after this process has given up root.
    manifest = data.decode("utf-8", "replace").removeprefix("\ufeff")
    for algorithm, name, digest in _CHECKSUM.findall(manifest):
        checksums[base_name(name)] = (re.sub("2?-", "", algorithm).lower(), digest.lower())
    for digest, name in _PLAIN_CHECKSUM.findall(manifest):
        checksums[base_name(name)] = (_ALGORITHMS[len(digest)], digest.lower())
    return checksums


def base_name(name: str) -> str:
    """Return a name without its directories, also those of Windows."""
    return name.replace("\\", "/").rpartition("/")[2]


class Archive:
    """The files of a tar archive. Their names never become paths on the host."""

    def __init__(self, tar: tarfile.TarFile) -> None:
        self._tar = tar
        members = list(islice(tar, _MAX_MEMBERS + 1))
        # macOS keeps the attributes of a file in another one, whose name begins with ._
        self.files = [each for each in members if each.isfile() and not base_name(each.name).startswith("._")]
        self._checksums: dict[str, tuple[str, str]] = {}
        if self._named("ova.xml"):
            raise unsafe_image_error(
                "the file is an XVA of XenServer or XCP-ng; export the VM as OVA, or its disk as VHD"
            )
        if len(members) > _MAX_MEMBERS:
            raise unsafe_image_error(
                f"the archive has more than {_MAX_MEMBERS:,} files; unpack it, and upload the disk"
            )

    def extract_disk(self, write: Callable[[bytes], None], number: int | None) -> Ovf:
        """See the function of this name."""
        self._checksums = parse_manifest(self._small_file(".mf"))
        description = ovf.parse_ovf(self._small_file(".ovf"))
        if number is not None:
            description = Ovf((self._chosen_disk(description.disks, number),), description.firmware)
        name, members = self._find_disk(description.disks)
        chunks = (chunk for member in members for chunk in self._verified(member.name, self.chunks(member)))
        for chunk in self._verified(name, chunks):
            write(chunk)
        return description

    def _chosen_disk(self, disks: tuple[OvfDisk, ...], number: int) -> OvfDisk:
        if number >= len(disks) or not (self._named(disks[number].name) or self._parts(disks[number])):
            raise unsafe_image_error(f"the archive has no disk {number}; its OVF names {len(disks)}, counted from 0")
        return disks[number]

    def _find_disk(self, disks: tuple[OvfDisk, ...]) -> tuple[str, list[tarfile.TarInfo]]:
        """Return the members that make the disk, and the name of the whole if they are several."""
        if any(disk.has_parent for disk in disks):
            raise unsafe_image_error(formats.HAS_PARENT)
        if len(disks) == 1 and (parts := self._parts(disks[0])):
            return disks[0].name, parts
        found = (self._named(disks[0].name) if len(disks) == 1 else []) or self.probable_disks()
        if disks and not found:
            raise unsafe_image_error(
                f"the archive lacks the disk {disks[0].name[:100]!r} that its OVF names; export it again"
            )
        if any(self._format(member) == "vmdk-descriptor" for member in found):
            raise unsafe_image_error(
                f"the archive has a VMDK in several files; unpack it with tar, {formats.SPLIT_VMDK}"
            )
        if (count := max(len(found), len(disks))) != 1:
            advice = "choose one with --disk-number" if len(disks) > 1 else "unpack it with tar, and upload each"
            raise unsafe_image_error(f"the archive has {count} disks instead of one; {advice}")
        if disks and self._format(found[0]) == "raw":  # other formats have their own record of what they need
            _require_size(disks[0], found)
        return "", found

    def _named(self, name: str) -> list[tarfile.TarInfo]:
        names = (base_name(name), base_name(unquote(name)))
        return [member for member in self.files if base_name(member.name) in names]

    def _parts(self, disk: OvfDisk) -> list[tarfile.TarInfo]:
        """An OVA may have a large file in parts, whose names end in a number of nine digits."""
        parts: list[tarfile.TarInfo] = []
        while found := self._named(f"{disk.name}.{len(parts):09}"):
            parts.append(found[0])
        if parts:
            _require_size(disk, parts)
        return parts

    def probable_disks(self) -> list[tarfile.TarInfo]:
        """Without an OVF, names and first bytes tell. A boot sector counts last, since a kernel also has one."""
        kinds = [(member, self._format(member)) for member in self.files if not member.name.lower().endswith(".ovf")]
        disks = [
            member for member, kind in kinds if kind in formats.DISKS_WITH_HEADER or _DISK_NAME.search(member.name)
        ]
        return disks or [member for member, kind in kinds if kind in ("raw", "iso")]

    def _format(self, member: tarfile.TarInfo) -> str:
        return formats.detect_format(next(self.chunks(member, formats.HEAD_BYTES), b""))

    def _small_file(self, suffix: str) -> bytes:
        member = next((each for each in self.files if each.name.lower().endswith(suffix)), None)
        if member is None or member.size > ovf.MAX_BYTES:
            return b""
        return b"".join(self._verified(member.name, self.chunks(member)))

    def chunks(self, member: tarfile.TarInfo, size: int = CHUNK_BYTES) -> Iterator[bytes]:
        """Yield the content of a member."""
        file = self._tar.extractfile(member)
        while file is not None and (chunk := file.read(size)):
            yield chunk

    def _verified(self, name: str, chunks: Iterator[bytes]) -> Iterator[bytes]:
        """Yield the chunks of a file. At their end, raises Invalid if the manifest has another checksum for it."""
        if (checksum := self._checksums.get(base_name(name))) is None:
            yield from chunks
            return
        digest = hashlib.new(checksum[0], usedforsecurity=False)
        for chunk in chunks:
            digest.update(chunk)
            yield chunk
        if digest.hexdigest() != checksum[1]:
            raise unsafe_image_error(
                f"the archive is damaged: {name[:100]!r} does not have the checksum that its manifest names; download "
                "it again, or, if it was changed on purpose, unpack it with tar and upload the disk"
            )


def _require_size(disk: OvfDisk, members: list[tarfile.TarInfo]) -> None:
    if (missing := disk.file_bytes - sum(member.size for member in members)) > 0:
        raise unsafe_image_error(
            f"the archive is incomplete: {missing:,} bytes of its disk are missing; export it again"
        )
