"""What the import of a VM asks the reader about a file, and what it is told."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from girginosvm.core.converter.settings import DescribedVm
from girginosvm.hypervisor.storage.image_files.finding import Kind, Size
from girginosvm.hypervisor.storage.image_files.ovf import OvfDisk

Subject = Literal["disk", "flat", "ovf", "manifest", "member"]


class Question(msgspec.Struct, frozen=True):
    """Says as what a range of a file is to be read. ``member`` is the position of a file in an archive."""

    subject: Subject
    name: str
    offset: int
    size_bytes: int
    member: int = 0


class Member(msgspec.Struct, frozen=True):
    """A file in an archive. A sparse one is not stored in one piece."""

    name: str
    offset: Size
    size_bytes: Size
    is_sparse: bool
    looks_like_disk: bool


class Answer(msgspec.Struct, frozen=True, kw_only=True):
    """Only the fields that apply are set. The content of a compressed file, or of a member, goes to the pipe."""

    kind: Kind = ""
    disk_bytes: Size = 0
    needs_uefi: bool | None = None  # None if only QEMU can see the partitions
    flat_file: str = ""  # what a VMDK descriptor names
    members: tuple[Member, ...] = ()
    checksums: dict[str, tuple[str, str]] = {}
    vm: DescribedVm | None = None
    disks: tuple[OvfDisk, ...] = ()
    refusal: Annotated[str, msgspec.Meta(max_length=1000)] = ""
