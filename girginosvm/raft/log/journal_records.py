"""Records of the journal: the changes that a batch consists of, and the format of a record on disk.

A segment is named after the index of its first entry, the sequence number of its first record, and a random number, the
salt. A record is

    magic 2 | kind 1 | payload length 4 | sequence 8 | first sequence of its batch 8 | previous CRC 4 | CRC 4

followed by the payload. The CRC-32 covers salt, header and payload. Without the salt, a command that contains the bytes
of a record could be taken for one. Segments of release 0.1.0 have no salt: they are read, but not written to.
"""

from __future__ import annotations

import re
import struct
import zlib
from typing import Final, NamedTuple

import msgspec

from girginosvm.core.errors import HostError

MAX_RECORD_BYTES: Final = 4 * 1024 * 1024
SEGMENT_SUFFIX: Final = ".seg"
SALT_BYTES: Final = 4  # a CRC-32 cannot distinguish more

# Kinds of records. The numbers are stored.
ENTRY: Final = 1
HARD_STATE: Final = 2
TRUNCATE: Final = 3
BASE: Final = 4
CONF_HISTORY: Final = 5

MAGIC: Final = b"gR"
_HEADER: Final = struct.Struct("<2sBIQQI")
_CRC: Final = struct.Struct("<I")
HEADER_BYTES: Final = _HEADER.size + _CRC.size
_SEGMENT_NAME: Final = re.compile(r"([0-9]+)-([0-9]+)(?:-([0-9a-f]{8}))?\.seg")


class HardState(msgspec.Struct, frozen=True, rename={"vote": "voted_for"}):
    """The current term and the candidate that this node voted for in it ("" for none)."""

    term: int
    vote: str


class EntryId(msgspec.Struct, frozen=True):
    """Index and term of an entry."""

    index: int
    term: int


class AppendRecord(msgspec.Struct, frozen=True):
    """Append an entry, in its encoded form."""

    index: int
    term: int
    payload: bytes


class SaveHardState(msgspec.Struct, frozen=True):
    """Save a new term or vote."""

    hard_state: HardState


class SaveConfHistory(msgspec.Struct, frozen=True):
    """Save the member lists."""

    conf_history: bytes


class TruncateAfter(msgspec.Struct, frozen=True):
    """Remove all entries after this one: the leader has others."""

    entry_id: EntryId


class ResetAfter(msgspec.Struct, frozen=True):
    """Remove all entries and continue after this one, which a snapshot contains."""

    entry_id: EntryId


class CompactThrough(msgspec.Struct, frozen=True):
    """Remove entries up to this index: the database has them."""

    index: int


Record = AppendRecord | SaveHardState | SaveConfHistory | TruncateAfter | ResetAfter | CompactThrough


class StoredRecord(NamedTuple):
    """A complete record as it was read from a segment."""

    kind: int
    payload: bytes
    sequence: int
    batch_start: int  # sequence number of the first record of its batch
    previous_crc: int
    crc: int


def encode_header(
    kind: int, payload: bytes, *, sequence: int, batch_start: int, previous_crc: int, salt: bytes
) -> tuple[bytes, int]:
    """What precedes `payload` on disk, and the record's CRC."""
    header = _HEADER.pack(MAGIC, kind, len(payload), sequence, batch_start, previous_crc)
    crc = _checksum(salt, header, payload)
    return header + _CRC.pack(crc), crc


def parse_record(data: bytes, offset: int, salt: bytes) -> StoredRecord | None:
    """The record at `offset`; None if there is no complete one."""
    if offset + HEADER_BYTES > len(data):
        return None
    magic, kind, length, sequence, batch_start, previous_crc = _HEADER.unpack_from(data, offset)
    start = offset + HEADER_BYTES
    if magic != MAGIC or not ENTRY <= kind <= CONF_HISTORY or length > MAX_RECORD_BYTES or start + length > len(data):
        return None
    payload = data[start : start + length]
    (crc,) = _CRC.unpack_from(data, offset + _HEADER.size)
    if crc != _checksum(salt, data[offset : offset + _HEADER.size], payload):
        return None
    return StoredRecord(kind, payload, sequence, batch_start, previous_crc, crc)


def format_segment_name(index: int, sequence: int, salt: bytes) -> str:
    """The file name of a segment that begins with this entry and this record."""
    return f"{index:020d}-{sequence:020d}-{salt.hex()}{SEGMENT_SUFFIX}"


def parse_segment_name(name: str) -> tuple[int, int, bytes]:
    """First index, first sequence number and salt. HostError `journal-stranger` for the name of another file."""
    match = _SEGMENT_NAME.fullmatch(name)
    if match is None:
        raise HostError("journal-stranger", f"{name!r} lies in the journal's directory and is not a segment of it")
    index, sequence, salt = match.groups()
    return int(index), int(sequence), bytes.fromhex(salt or "")


def _checksum(salt: bytes, header: bytes, payload: bytes) -> int:
    return zlib.crc32(payload, zlib.crc32(header, zlib.crc32(salt)))
