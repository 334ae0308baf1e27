"""What the reader of an uploaded file tells the agent."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from girginosvm.hypervisor.storage.qcow2 import MAX_VIRTUAL

Size = Annotated[int, msgspec.Meta(ge=0, le=MAX_VIRTUAL)]
Kind = Literal["", "compressed", "tar", "qcow2", "vmdk", "vhdx", "vpc", "vdi", "iso", "raw"]


class Finding(msgspec.Struct, frozen=True, kw_only=True):
    """The result of one look at a file. ``refusal`` says why it cannot be used; then the other fields are empty.

    ``disk_bytes`` is the size of the disk according to the file's header, or to the OVF of an archive."""

    kind: Kind = ""
    disk_bytes: Size = 0
    firmware: Literal["", "bios", "uefi"] = ""
    has_zstd: bool = False  # then the reader cannot see the partitions
    refusal: Annotated[str, msgspec.Meta(max_length=1000)] = ""
