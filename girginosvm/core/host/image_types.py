"""What the driver ``Images`` finds out about an upload."""

from __future__ import annotations

import msgspec


class UploadFacts(msgspec.Struct, frozen=True, kw_only=True):
    """``firmware``: bios or uefi, if the file tells. ``min_disk_bytes``: the size that an OVF gives a smaller disk."""

    is_iso: bool = False
    firmware: str = ""
    min_disk_bytes: int = 0
