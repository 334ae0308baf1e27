"""Finds the VM in a set of files: disks, an OVF with its disks, or an archive of either."""

from __future__ import annotations

import hashlib
import itertools
import re
import unicodedata
from pathlib import Path
from typing import Final
from urllib.parse import unquote

import msgspec
from msgspec.structs import replace

from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import SourceDisk
from girginosvm.core.errors import Invalid, NotFound
from girginosvm.core.system.disk_space import require_space
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.converter import file_disk
from girginosvm.hypervisor.converter.file_disk import FileDisk
from girginosvm.hypervisor.converter.source_file import SourceFile, ask
from girginosvm.hypervisor.storage.image_files import formats
from girginosvm.hypervisor.storage.image_files.archive import base_name
from girginosvm.hypervisor.storage.image_files.ovf import OvfDisk
from girginosvm.hypervisor.storage.image_files.questions import Answer, Member
from girginosvm.hypervisor.storage.qcow2 import MAX_VIRTUAL

_DESCRIPTIONS: Final = (".ovf", ".mf", ".cert")
_MAX_REMARKS: Final = 10
_EMPTY: Final = "empty"  # the name of a disk without a file


class Contents(msgspec.Struct, frozen=True):
    """A VM, and for each of its disks the file, unless the disk is empty."""

    vm: DescribedVm
    disks: tuple[FileDisk | None, ...]
    has_firmware_of_disk: bool = False

    async def with_firmware_of_first_disk(self, scratch: Path) -> Contents:
        """Let the first disk decide, unless an OVF says UEFI. Programs write BIOS also for a disk that needs UEFI."""
        if self.vm.firmware == "uefi" and not self.has_firmware_of_disk:
            return self
        is_uefi = (first := self.disks[0]) and await file_disk.needs_uefi(first, scratch)
        return replace(self, vm=replace(self.vm, firmware="uefi" if is_uefi else "bios"), has_firmware_of_disk=True)


def _key(name: str) -> str:
    """Windows and macOS find a file whatever the case of its name, and macOS stores accents apart."""
    return unicodedata.normalize("NFC", base_name(name)).casefold()


def _require_bytes(file: SourceFile, size_bytes: int) -> None:
    if (missing := size_bytes - file.size_bytes) > 0:
        raise file.refusal(phrase("the file is incomplete: {count} bytes are missing", count=missing))


class FileSet:
    """Examines files once. What has to be unpacked is stored in the empty directory ``scratch``, under numbers."""

    def __init__(self, uploads: list[SourceFile], scratch: Path) -> None:
        self._uploads = uploads
        self._scratch = scratch
        self._new_paths = (scratch / str(number) for number in itertools.count())
        self._files: list[SourceFile] = []
        self._candidates: list[SourceFile] = []  # the disks, if no OVF names them
        self._used: set[SourceFile] = set()
        self._opened: dict[SourceFile, tuple[SourceFile, Answer]] = {}
        self._checksums: dict[str, tuple[str, str]] = {}

    async def examine(self) -> Contents:
        """Return the VM. Raises Invalid or NotFound."""
        await self._list_files()
        for manifest in self._ending(".mf"):
            checksums = (await ask(manifest, "manifest", next(self._new_paths))).checksums
            self._checksums |= {_key(name): checksum for name, checksum in checksums.items()}
        match self._ending(".ovf"):
            case []:
                contents = await self._from_disks()
            case [ovf]:
                contents = await self._from_ovf(ovf)
            case _:
                raise Invalid(
                    "import-source-invalid", phrase("the files describe several VMs; import each VM separately")
                )
        if not contents.disks:
            raise self._uploads[0].refusal(phrase("it contains no disk"))
        contents = await contents.with_firmware_of_first_disk(self._scratch)
        vm, used = contents.vm, self._used.union(self._ending(*_DESCRIPTIONS))
        left = [phrase("the file {name} is not imported", name=file.name) for file in self._files if file not in used]
        return replace(contents, vm=replace(vm, remarks=(*vm.remarks, *left[:_MAX_REMARKS])))

    def _ending(self, *suffixes: str) -> list[SourceFile]:
        return [file for file in self._files if file.name.lower().endswith(suffixes)]

    async def _list_files(self) -> None:
        has_ovf = any(file.name.lower().endswith(".ovf") for file in self._uploads)
        for upload in self._uploads:
            if has_ovf or upload.name.lower().endswith(_DESCRIPTIONS):
                self._files.append(upload)
                continue
            if not upload.name.lower().endswith(".vmdk"):  # a flat file is read only when its descriptor is known
                file, answer = await self._open(upload)
                if answer.kind == "tar":
                    for position, member in enumerate(answer.members):
                        await self._add_member(file, position, member)
                    continue
            self._files.append(upload)
            self._candidates.append(upload)

    async def _add_member(self, archive: SourceFile, position: int, member: Member) -> None:
        file = SourceFile(member.name, archive.path, member.offset, member.size_bytes)
        if member.is_sparse:
            await ask(archive, "member", path := next(self._new_paths), member=position)
            file = SourceFile.whole(member.name, path)
        else:
            _require_bytes(archive, member.offset + member.size_bytes)
        self._files.append(file)
        if member.looks_like_disk:
            self._candidates.append(file)

    async def _open(self, packed: SourceFile) -> tuple[SourceFile, Answer]:
        """Return a file without its compression, and what it is."""
        if packed not in self._opened:
            file, answer = packed, await ask(packed, "disk", path := next(self._new_paths))
            if answer.kind == "compressed":
                file = SourceFile.whole(packed.name, path)
                answer = await ask(file, "disk", next(self._new_paths))
            self._opened[packed] = file, answer
        return self._opened[packed]

    def _use(self, file: SourceFile) -> SourceFile:
        """Return a file after comparing it with the manifest."""
        if file not in self._used and (checksum := self._checksums.get(_key(file.name))):
            digest = hashlib.new(checksum[0], usedforsecurity=False)
            for chunk in file.chunks():
                digest.update(chunk)
            if digest.hexdigest() != checksum[1]:
                raise file.refusal(phrase("its checksum does not match the manifest; export or download it again"))
        self._used.add(file)
        return file

    def _matching(self, name: str) -> list[SourceFile]:
        return [file for file in self._files if _key(file.name) in (_key(name), _key(unquote(name)))]

    def _named(self, name: str) -> SourceFile | None:
        found = self._matching(name)
        if len(found) > 1:
            raise found[0].refusal(phrase("several files have this name"))
        return self._use(found[0]) if found else None

    def _find(self, name: str, source: SourceFile) -> SourceFile:
        """Return the file that another one names. It may be in parts, whose names end in nine digits."""
        if file := self._named(name):
            return file
        parts: list[SourceFile] = []
        while part := self._named(f"{name}.{len(parts):09}"):
            parts.append(part)
        if not parts:
            detail = phrase("{source} needs the file {name}; import them together", source=source.name, name=name[:200])
            raise NotFound("import-source-missing", detail)
        require_space(self._scratch, sum(part.size_bytes for part in parts))
        with open(path := next(self._new_paths), "wb") as joined:
            joined.writelines(chunk for part in parts for chunk in part.chunks())
        return self._use(SourceFile.whole(base_name(name), path))

    async def _disk(self, packed: SourceFile) -> FileDisk:
        file, answer = await self._open(self._use(packed))
        if answer.kind in ("tar", "compressed"):
            raise file.refusal(formats.why_unusable("tar"))
        if answer.flat_file:
            file = self._find(answer.flat_file, file)
            _require_bytes(file, answer.disk_bytes)
            answer = await ask(replace(file, size_bytes=answer.disk_bytes), "flat", next(self._new_paths))
        disk = FileDisk(file, answer.kind, answer.disk_bytes, answer.needs_uefi)
        await file_disk.check(disk)
        return disk

    async def _from_disks(self) -> Contents:
        found = {}
        for file in sorted(self._candidates, key=lambda each: each.size_bytes):  # descriptors before their flat files
            if file not in self._used:
                found[file] = await self._disk(file)
        disks = tuple(found[file] for file in self._candidates if file in found)
        name = re.sub(r"(?i)(-flat)?\.\w+(\.(gz|xz|bz2))?$", "", self._uploads[0].name)
        return Contents(DescribedVm(platform="file", name=name, disks=tuple(map(_described, disks))), disks)

    async def _from_ovf(self, ovf: SourceFile) -> Contents:
        answer = await ask(self._use(ovf), "ovf", next(self._new_paths))
        assert answer.vm is not None
        disks = tuple([await self._disk_of_ovf(entry, ovf) for entry in answer.disks])
        described = (_described(disk, entry.capacity_bytes) for disk, entry in zip(disks, answer.disks, strict=True))
        others = tuple(map(self._name_of_unread, answer.vm.disks_of_other_sizes))
        return Contents(replace(answer.vm, disks=tuple(described), disks_of_other_sizes=others), disks)

    def _name_of_unread(self, name: str) -> str:
        return next((file.name for file in self._matching(name)), base_name(name)) if name else _EMPTY

    async def _disk_of_ovf(self, entry: OvfDisk, ovf: SourceFile) -> FileDisk | None:
        if entry.has_parent:
            raise ovf.refusal(formats.HAS_PARENT)
        if entry.capacity_bytes > MAX_VIRTUAL or not (entry.name or entry.capacity_bytes > 0):
            raise ovf.refusal(phrase("the size of a disk is missing or too large"))
        if not entry.name:
            return None
        disk = await self._disk(file := self._find(entry.name, ovf))
        # Some programs write wrong sizes, so they count only where nothing else shows that the end is missing.
        if file not in self._files or (disk.format == "raw" and disk.file == file):
            _require_bytes(file, entry.file_bytes)
        return disk


def _described(disk: FileDisk | None, capacity_bytes: int = 0) -> SourceDisk:
    if disk is None:
        return SourceDisk(name=_EMPTY, path="", format="raw", size_bytes=capacity_bytes)
    name = disk.file.name
    return SourceDisk(name=name, path=name, format=disk.format, size_bytes=max(disk.size_bytes, capacity_bytes))
