"""The file of a record: a line of JSON with its signature, twice, so that one changed byte does not lose it.

The same record always gives the same file, so writing it again adds nothing. It has no name of a VM and is not
encrypted: the directories beside it show the IDs anyway. Later releases may add fields, which a reader ignores.
"""

from __future__ import annotations

import hashlib
import hmac
from typing import Annotated, Final

import msgspec

from girginosvm.core.backup.destinations import RecoveryKey
from girginosvm.core.backup.record_jobs import RecordPath
from girginosvm.features.backup.vm_backup.manifest import Id, Text

_PURPOSE: Final = b"girginosvm record of a VM 1\n"


class VmRecord(msgspec.Struct, frozen=True, kw_only=True):
    """A line of a cluster has deleted a VM at this time, or without ``is_deleted`` has got it back."""

    vm: Id
    cluster: Text
    line_s: Annotated[int, msgspec.Meta(ge=0, lt=2**37)]
    at_ms: Annotated[int, msgspec.Meta(ge=1, lt=2**48)]
    is_deleted: bool


def _signature(text: bytes, key: RecoveryKey) -> bytes:
    return hmac.new(key.text.encode(), _PURPOSE + text, hashlib.sha256).hexdigest().encode()


def encode_record(record: VmRecord, key: RecoveryKey) -> tuple[RecordPath, bytes]:
    """Return the place and the content of a record's file."""
    text = msgspec.json.encode(record)
    content = 2 * (text + b" " + _signature(text, key) + b"\n")
    return RecordPath(record.cluster, key.id, hashlib.sha256(content).hexdigest()), content


def decode_record(content: bytes, key: RecoveryKey) -> VmRecord | None:
    """Return the record in a file, or None if neither of its lines is signed with this key."""
    first, second = content.partition(b"\n")[0], content[len(content) // 2 : -1]
    for line in (first, second):
        text, _, signature = line.rpartition(b" ")
        if hmac.compare_digest(signature, _signature(text, key)):
            try:
                return msgspec.json.decode(text, type=VmRecord)
            except msgspec.MsgspecError, UnicodeDecodeError:
                return None
    return None
