"""Writes and reads the records of deleted VMs.

Their directories have the layout of a restic repository, since a REST server takes no other files and lists these with
one request. They are no repositories: a record needs no other file, and no lock.
"""

from __future__ import annotations

from typing import Final

from girginosvm.backup.restic.threads import for_each
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.destinations import FileKind, FileMissing
from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.backup.record_jobs import MAX_RECORD_BYTES, ListRecords, ReadRecords, RecordPath, WriteRecords
from girginosvm.core.ids import is_uuid

_KIND: Final[FileKind] = "index"
_RETRY_S: Final = 30


def _directory(cluster: str, key: str) -> str:
    return f"{cluster}/deleted/{key[:8]}"


def write_records(job: WriteRecords, progress: ReportProgress) -> None:
    """See ``WriteRecords``. It does not wait for a destination that is away: the agent tries again."""
    with open_destination(job.destination, retry_s=0) as destination:
        for path, content in job.files:
            destination.repository(_directory(path.cluster, path.key)).save(_KIND, path.file, content)


def list_records(job: ListRecords, progress: ReportProgress) -> list[RecordPath]:
    """See ``ListRecords``."""
    keys = {key[:8]: key for key in job.keys}
    with open_destination(job.destination, retry_s=_RETRY_S) as destination:
        return [
            RecordPath(cluster, keys[name], file)
            for cluster in filter(is_uuid, destination.list_directories(""))
            for name in destination.list_directories(f"{cluster}/deleted")
            if name in keys
            for file in sorted(destination.repository(_directory(cluster, name)).list(_KIND))
        ]


def read_records(job: ReadRecords, progress: ReportProgress) -> list[bytes]:
    """See ``ReadRecords``."""
    contents: dict[RecordPath, bytes] = {}
    with open_destination(job.destination, retry_s=_RETRY_S) as destination:

        def read(path: RecordPath) -> None:
            store = destination.repository(_directory(path.cluster, path.key))
            try:
                contents[path] = store.load(_KIND, path.file, 0, MAX_RECORD_BYTES)
            except FileMissing:
                contents[path] = b""

        for_each(job.paths, read)
    return [contents[path] for path in job.paths]
