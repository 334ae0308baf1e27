"""The jobs that write, open and transfer archives of the center."""

from __future__ import annotations

import contextlib
import filecmp
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from girginosvm import __version__
from girginosvm.backup.archive.archive import archive_damaged, check_checksum, open_archive, write_archive
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup import archives
from girginosvm.core.backup.archives import ArchiveManifest, NodeFiles, StoredArchive
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.backup.recovery_keys import key_id
from girginosvm.core.errors import Conflict, disk_error
from girginosvm.core.failpoints import failpoint
from girginosvm.core.ids import is_uuid
from girginosvm.core.log_entries import SnapshotRejected
from girginosvm.core.settings import Settings, settings_path
from girginosvm.core.system import path_checks
from girginosvm.core.system.disk_space import require_space
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.feature_level import active_level
from girginosvm.state.snapshot import copy_to, open_snapshot
from girginosvm.state.sqlite import SqliteError

_INTERACTIVE_RETRY_S: Final = 10  # a user waits for the answer
_RETRY_S: Final = 60


def write(job: archives.WriteArchive, progress: ReportProgress) -> archives.WrittenArchive:
    """See ``WriteArchive``."""
    scratch = Path(job.scratch)
    with _host_errors(phrase("cannot write the archive {name}", name=job.name)):
        if job.destination is None:
            with _new_local_file(job.root, job.scratch, job.name) as file:
                return _write_and_read_back(job, file)
        written = _write_and_read_back(job, scratch / job.name)
        _upload(job.destination, job.cluster, scratch / job.name, progress)
        return written


def _write_and_read_back(job: archives.WriteArchive, file: Path) -> archives.WrittenArchive:
    settings, scratch = Settings(root=job.root), Path(job.scratch)
    database, restored = scratch / "copy.db", scratch / "restored.db"
    try:
        position = copy_to(settings.path("db", "state.db"), database)
        with contextlib.closing(open_snapshot(database)) as db:  # a damaged database must not displace good archives
            level = active_level(db)
    except (SnapshotRejected, SqliteError) as error:
        raise OSError(f"the database cannot be copied: {error}") from error
    # After the copy, so that there is a key for each of its secrets.
    keys = [settings.path("pki", name).read_bytes() for name in ("cluster.key", "ca.crt", "ca.key")]
    settings_file = settings_path(job.root)
    files = NodeFiles(
        keys[0], keys[1], keys[2], settings_file.read_bytes() if path_checks.exists(settings_file) else b""
    )
    manifest = ArchiveManifest(
        cluster=job.cluster,
        node=job.node,
        created_at_ms=job.created_at_ms,
        release=__version__,
        level=level,
        log_index=position.index,
        key=key_id(job.key),
        daily=job.daily,
        line_s=job.line_s,
    )
    write_archive(file, manifest, files, database, key=job.key, scratch=scratch)
    _drop_from_cache(file)
    if open_archive(file, (job.key,), restored) != (manifest, files) or not _are_equal(database, restored):
        raise archive_damaged(job.name, phrase("what was read back differs from what was written"))
    return archives.WrittenArchive(manifest, file.stat().st_size)


def _upload(spec: DestinationSpec, cluster: str, file: Path, progress: ReportProgress) -> None:
    path, copy, size = _path(cluster, file.name), file.with_name("read-back"), file.stat().st_size
    with open_destination(spec, retry_s=_RETRY_S) as destination:
        progress(0, 2 * size)
        destination.upload(path, file)
        failpoint("center-backup.uploaded")
        progress(size, 2 * size)
        destination.download(path, copy)
        if not _are_equal(file, copy):
            if spec.may_delete:
                destination.delete(path)
            raise archive_damaged(file.name, phrase("what was read back differs from what was written"))
        progress(2 * size, 2 * size)


def unpack(job: archives.OpenArchive, progress: ReportProgress) -> archives.OpenedArchive:
    """See ``OpenArchive``."""
    with _host_errors(phrase("cannot open the archive {name}", name=job.path)):
        return archives.OpenedArchive(*open_archive(Path(job.path), job.keys, Path(job.database)))


def find(job: archives.ListArchives, progress: ReportProgress) -> list[StoredArchive]:
    """See ``ListArchives``."""
    with open_destination(job.destination, retry_s=_INTERACTIVE_RETRY_S) as destination:
        return [
            StoredArchive(cluster, name, size)
            for cluster in filter(is_uuid, destination.list_directories(""))
            for name, size in destination.list_files(archives.destination_directory(cluster)).items()
            if archives.is_archive_name(name)
        ]


def download(job: archives.DownloadArchive, progress: ReportProgress) -> int:
    """See ``DownloadArchive``. It can be repeated, and never replaces a file with other content."""
    name = job.archive.name
    with (
        _host_errors(phrase("cannot write the archive {name}", name=name)),
        _new_local_file(job.root, job.scratch, name) as file,
        open_destination(job.destination, retry_s=_INTERACTIVE_RETRY_S) as destination,
    ):
        require_space(file.parent, job.archive.size_bytes)
        destination.download(_path(job.archive.cluster, name), file)
        file.chmod(0o600)
        check_checksum(file, name)
        if path_checks.exists(existing := file.with_name(name)) and not _are_equal(file, existing):
            raise Conflict(
                "archive-failed",
                phrase("{path} exists, and has other content", path=existing),
                hint=phrase("move that file away, and repeat the command"),
            )
        return file.stat().st_size


def delete(job: archives.DeleteArchive, progress: ReportProgress) -> bool:
    """See ``DeleteArchive``."""
    with open_destination(job.destination, retry_s=_INTERACTIVE_RETRY_S) as destination:
        existed = job.name in destination.list_files(archives.destination_directory(job.cluster))
        destination.delete(_path(job.cluster, job.name))
        return existed


@contextlib.contextmanager
def _new_local_file(root: str, scratch: str, name: str) -> Iterator[Path]:
    """Yield the path of a new file, which gets its name in the node's directory only if the block succeeds."""
    partial = archives.partial_file(root, scratch)
    partial.parent.mkdir(parents=True, exist_ok=True)
    yield partial
    fsync_path(partial)
    failpoint("center-backup.rename:before")
    partial.replace(partial.with_name(name))
    fsync_path(partial.parent)
    failpoint("center-backup.rename:after")


@contextlib.contextmanager
def _host_errors(failed_action: Message) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.filename:
            failed_action = phrase("{subject}: {reason}", subject=failed_action, reason=error.filename)
        raise disk_error("archive-failed", failed_action, error) from error


def _path(cluster: str, name: str) -> str:
    return f"{archives.destination_directory(cluster)}/{name}"


def _are_equal(first: Path, second: Path) -> bool:
    return filecmp.cmp(first, second, shallow=False)


def _drop_from_cache(path: Path) -> None:
    """Let the next read of a flushed file come from the disk."""
    with path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
