"""The jobs that write and read the records of deleted VMs (ADR 0129). Workers see them only as small files."""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.backup.jobs import Job

MAX_RECORD_BYTES: Final = 4096


class RecordPath(NamedTuple):
    """Where a record is. ``key`` is the ID of the recovery key that signs it, and ``file`` its SHA-256."""

    cluster: str
    key: str
    file: str


class WriteRecords(Job[None], frozen=True):
    """Adds these files. It can be repeated, also at an append-only destination."""

    function = "vm_records.write_records"

    destination: DestinationSpec
    files: tuple[tuple[RecordPath, bytes], ...]


class ListRecords(Job[list[RecordPath]], frozen=True):
    """Returns the records of all clusters that are signed with one of these recovery keys, by their IDs."""

    function = "vm_records.list_records"

    destination: DestinationSpec
    keys: tuple[str, ...]


class ReadRecords(Job[list[bytes]], frozen=True):
    """Returns the content of each of these files. That of a missing one is empty."""

    function = "vm_records.read_records"

    destination: DestinationSpec
    paths: tuple[RecordPath, ...]
