"""The files of a destination that is a directory of this host, usually a mounted share."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final

from girginosvm.backup.stores.bandwidth import BandwidthLimit
from girginosvm.backup.stores.files import BLOCK_BYTES, TransferError, new_partial_path
from girginosvm.core.backup.destinations import MARKER_NAME, MARKER_TEXT, FileMissing
from girginosvm.core.errors import is_disk_full
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.core.texts.phrases import phrase

_UNLIMITED_BLOCK_BYTES: Final = 32 * BLOCK_BYTES  # more than a pack, which is then written without a copy
_NETWORK_FILE_SYSTEMS: Final = frozenset(
    (
        "nfs",
        "nfs4",
        "cifs",
        "smb3",
        "ceph",
        "gfs2",
        "ocfs2",
        "lustre",
        "virtiofs",
        "9p",
        "fuse.glusterfs",
        "fuse.ceph-fuse",
        "fuse.sshfs",
        "fuse.rclone",
        "fuse.s3fs",
    )
)


def create_marker(root: Path) -> None:
    """Make a directory a destination. It is created if its parent exists. Raises OSError."""
    root.mkdir(mode=0o700, exist_ok=True)
    if not path_checks.exists(root / MARKER_NAME):
        write_file(root / MARKER_NAME, MARKER_TEXT)
        fsync_path(root)
        fsync_path(root.parent)


def is_on_network(path: Path, mounts: str) -> bool:
    """Return whether a resolved path is on a network file system. ``mounts`` is the text of /proc/self/mounts."""
    kinds = {}
    for line in mounts.splitlines():
        _, escaped, kind, *_ = line.split(" ")
        kinds[Path(re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), escaped))] = kind
    return next((kinds[place] for place in (path, *path.parents) if place in kinds), "") in _NETWORK_FILE_SYSTEMS


class DirectoryFiles:
    """See ``Files``. A file is on the disk, with its name, before ``write`` returns."""

    def __init__(self, root: Path, bandwidth_bytes_s: int = 0) -> None:
        self._root = root
        self._limit = BandwidthLimit(bandwidth_bytes_s)
        self._block_bytes = BLOCK_BYTES if bandwidth_bytes_s else _UNLIMITED_BLOCK_BYTES

    def write(self, path: str, source: BinaryIO, size: int) -> None:
        """See ``Files``."""
        target, partial = self._root / path, self._root / new_partial_path()
        with self._attempt():
            self._create_directory(partial.parent)
            try:
                with open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
                    self._copy(source, file, size)
                    file.flush()
                    os.fsync(file.fileno())
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)  # the guests need the memory more
                self._create_directory(target.parent)
                partial.rename(target)
            finally:
                partial.unlink(missing_ok=True)
            fsync_path(target.parent)

    def read(self, path: str, target: BinaryIO, offset: int, length: int | None) -> None:
        """See ``Files``."""
        with self._attempt():
            try:
                with open(self._root / path, "rb") as file:
                    file.seek(offset)
                    self._copy(file, target, os.fstat(file.fileno()).st_size - offset if length is None else length)
            except FileNotFoundError:
                self._require_marker()
                raise FileMissing(path) from None

    def list_files(self, directory: str, *, recursive: bool) -> dict[str, int]:
        """See ``Files``."""
        sizes: dict[str, int] = {}
        with self._attempt():
            for entry in self._entries(directory):
                with contextlib.suppress(FileNotFoundError):  # another node has deleted it meanwhile
                    if entry.is_file():
                        sizes[entry.name] = entry.stat().st_size
                    elif recursive and entry.is_dir():
                        sizes |= self.list_files(f"{directory}/{entry.name}", recursive=True)
        return sizes

    def size_of(self, path: str) -> int | None:
        """See ``Files``."""
        with self._attempt(), contextlib.suppress(FileNotFoundError):
            return (self._root / path).stat().st_size
        return None

    def free_bytes(self) -> int | None:
        """See ``Files``."""
        with self._attempt():
            return shutil.disk_usage(self._root).free

    def list_directories(self, directory: str) -> list[str]:
        """See ``Files``."""
        with self._attempt():
            return [entry.name for entry in self._entries(directory) if entry.is_dir()]

    def create_directory(self, directory: str) -> None:
        """See ``Files``."""
        with self._attempt():
            self._create_directory(self._root / directory)

    def delete(self, path: str) -> None:
        """See ``Files``."""
        with self._attempt(), contextlib.suppress(FileNotFoundError):
            (self._root / path).unlink()
            fsync_path((self._root / path).parent)

    def delete_tree(self, directory: str) -> None:
        """See ``Files``."""
        with self._attempt():
            if path_checks.exists(self._root / directory):
                shutil.rmtree(self._root / directory)
                fsync_path((self._root / directory).parent)

    def restic_environment(self, directory: str) -> dict[str, str]:
        """See ``Files``."""
        with self._attempt():
            return {"RESTIC_REPOSITORY": f"local:{self._root / directory}"}

    def close(self) -> None:
        """Nothing stays open."""

    @contextlib.contextmanager
    def _attempt(self) -> Iterator[None]:
        try:
            self._require_marker()
            yield
        except OSError as error:
            reason = f"{error.filename or self._root}: {error.strerror}"
            is_permanent = isinstance(error, PermissionError | NotADirectoryError | IsADirectoryError)
            raise TransferError(reason, is_full=is_disk_full(error), is_permanent=is_permanent) from error

    def _require_marker(self) -> None:
        """Without this check, an empty mount point would look like a destination that has lost all backups."""
        try:
            (self._root / MARKER_NAME).stat()
        except FileNotFoundError:
            if any(path_checks.glob(self._root, "*_vm_*")) or any(path_checks.glob(self._root, "*/*_vm_*")):
                reason = phrase("{path} has the files of a REST server, which have another layout", path=self._root)
                hint = phrase("serve them with a REST server, and add that with --kind rest --read-only")
                raise TransferError(reason, is_permanent=True, hint=hint) from None
            raise TransferError(
                phrase("the file {path} is missing; is the share mounted?", path=self._root / MARKER_NAME)
            ) from None

    def _entries(self, directory: str) -> list[os.DirEntry[str]]:
        try:
            with os.scandir(self._root / directory) as entries:
                return list(entries)
        except FileNotFoundError:
            self._require_marker()
            return []

    def _create_directory(self, directory: Path) -> None:
        if directory != self._root and not path_checks.is_dir(directory):
            self._create_directory(directory.parent)
            directory.mkdir(mode=0o700, exist_ok=True)
            fsync_path(directory.parent)

    def _copy(self, source: BinaryIO, target: BinaryIO, size: int) -> None:
        while size > 0 and (block := source.read(min(size, self._block_bytes))):
            self._limit.wait(len(block))
            target.write(block)
            size -= len(block)
