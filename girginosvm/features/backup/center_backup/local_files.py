"""The archives in a node's own directory, and the scratch directories of its jobs."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.backup import archives
from girginosvm.core.errors import Problem, disk_error
from girginosvm.core.settings import Settings
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.center_backup.reports import ArchiveFacts

_SCRATCH: Final = "center-backup"


def describe(name: str, manifest: archives.ArchiveManifest, size_bytes: int) -> ArchiveFacts:
    """Return what the list says about an archive. Raises msgspec.ValidationError for values beyond its limits."""
    values = {"name": name, "size_bytes": size_bytes, "taken_at_ms": manifest.created_at_ms}
    return msgspec.convert(msgspec.structs.asdict(manifest) | values, ArchiveFacts)


def list_archives(root: str) -> list[ArchiveFacts]:
    """Return the archives of a node, the newest first. A file without a readable manifest is left out."""
    found = []
    for path in path_checks.glob(archives.local_directory(root), "center-*.tar.zst"):
        from girginosvm.backup.archive.archive import read_label  # a node without archives does not load its libraries

        with contextlib.suppress(OSError, Problem, msgspec.ValidationError):
            if archives.is_archive_name(path.name) and path_checks.is_file(path):
                found.append(describe(path.name, read_label(path), path.stat().st_size))
    return sorted(found, key=lambda archive: (archive.taken_at_ms, archive.name), reverse=True)


def delete_archive(root: str, name: str) -> None:
    """Delete an archive of this node, if it exists. Raises HostError."""
    path = archives.local_directory(root) / Path(name).name
    try:
        with contextlib.suppress(FileNotFoundError):
            path.unlink()
            fsync_path(path.parent)
    except OSError as error:
        raise disk_error("archive-failed", phrase("cannot delete the archive {name}", name=path), error) from error


@contextlib.asynccontextmanager
async def archive_workspace(settings: Settings) -> AsyncIterator[Path]:
    """Yield a private directory on the file system of the database, and delete all that its job leaves behind."""
    try:
        settings.path(_SCRATCH).mkdir(mode=0o700, exist_ok=True)
        directory = Path(tempfile.mkdtemp(prefix=f"{os.getpid()}-", dir=settings.path(_SCRATCH)))
    except OSError as error:
        raise disk_error(
            "archive-failed", phrase("cannot write {home}", home=settings.path(_SCRATCH)), error
        ) from error
    try:
        yield directory
    finally:
        await asyncio.to_thread(_remove_scratch, settings.root, directory)


def remove_leftovers(settings: Settings) -> None:
    """Delete the files of the jobs of an agent that was killed."""
    for directory in path_checks.glob(settings.path(_SCRATCH), "*"):
        if not directory.name.startswith(f"{os.getpid()}-"):
            _remove_scratch(settings.root, directory)


def _remove_scratch(root: str, directory: Path) -> None:
    with contextlib.suppress(OSError):
        archives.partial_file(root, str(directory)).unlink()
    shutil.rmtree(directory, ignore_errors=True)
