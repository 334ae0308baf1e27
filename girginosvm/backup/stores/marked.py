"""Keeps a server from being used while the disk with the backups is not mounted there."""

from __future__ import annotations

from typing import BinaryIO

from girginosvm.backup.stores.files import Files, TransferError
from girginosvm.core.backup.destinations import MARKER_NAME, FileMissing
from girginosvm.core.texts.phrases import phrase


class MarkedFiles:
    """See ``Files``. The marker must exist before each change, and after each answer that something is missing.

    Otherwise an empty mount point would look like a destination that has lost all backups, and would get new
    repositories, which vanish when the disk is mounted.
    """

    def __init__(self, files: Files, location: str) -> None:
        self._files = files
        self._location = location

    def write(self, path: str, source: BinaryIO, size: int) -> None:
        """See ``Files``."""
        self._require_marker()
        self._files.write(path, source, size)

    def read(self, path: str, target: BinaryIO, offset: int, length: int | None) -> None:
        """See ``Files``."""
        try:
            self._files.read(path, target, offset, length)
        except FileMissing:
            self._require_marker()
            raise

    def list_files(self, directory: str, *, recursive: bool) -> dict[str, int]:
        """See ``Files``."""
        return self._confirmed(self._files.list_files(directory, recursive=recursive))

    def size_of(self, path: str) -> int | None:
        """See ``Files``."""
        return self._confirmed(self._files.size_of(path))

    def free_bytes(self) -> int | None:
        """See ``Files``."""
        self._require_marker()
        return self._files.free_bytes()

    def list_directories(self, directory: str) -> list[str]:
        """See ``Files``. A scan begins with this, and must not read what lies below the mount point."""
        names = self._files.list_directories(directory)
        self._require_marker()
        return names

    def create_directory(self, directory: str) -> None:
        """See ``Files``. Servers create directories with their first file."""

    def delete(self, path: str) -> None:
        """See ``Files``."""
        self._require_marker()
        self._files.delete(path)

    def delete_tree(self, directory: str) -> None:
        """See ``Files``."""
        self._require_marker()
        self._files.delete_tree(directory)

    def restic_environment(self, directory: str) -> dict[str, str]:
        """See ``Files``."""
        self._require_marker()
        return self._files.restic_environment(directory)

    def close(self) -> None:
        """See ``Files``."""
        self._files.close()

    def _confirmed[T](self, found: T) -> T:
        if not found:
            self._require_marker()
        return found

    def _require_marker(self) -> None:
        if self._files.size_of(MARKER_NAME) is None:
            path = f"{self._location}/{MARKER_NAME}"
            raise TransferError(phrase("the file {path} is missing; is the server's disk mounted?", path=path))
