"""Flash images with UEFI variables, in the format of EDK II."""

import struct
from uuid import UUID

ADDED, BEING_REPLACED, DELETED, HEADER_ONLY = 0x3F, 0x3E, 0x3C, 0x7F


def variable(name: str, data: bytes, state: int = ADDED) -> bytes:
    """Return the record of a variable, with its padding."""
    encoded = f"{name}\0".encode("utf-16-le")
    record = struct.pack("<HBxI28xII16x", 0x55AA, state, 7, len(encoded), len(data)) + encoded + data
    return record + b"\xff" * (-len(record) % 4)


def flash_image(*records: bytes, room: int = 1000) -> bytes:
    """Return an image with so many bytes for records, and other data behind them."""
    volume = struct.pack("<40x4s4xH22x", b"_FVH", 72)
    store = struct.pack("<16sIBB6x", UUID("aaf32c78-947b-439a-a180-2e144ec37792").bytes_le, 28 + room, 0x5A, 0xFE)
    return volume + store + b"".join(records).ljust(room, b"\xff") + b"spare area"
