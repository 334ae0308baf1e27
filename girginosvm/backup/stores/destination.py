"""An open destination: its files and its repositories, with retries."""

from __future__ import annotations

import contextlib
import hashlib
import io
import os
import re
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import BinaryIO, Final

from girginosvm.backup.stores.directory import DirectoryFiles
from girginosvm.backup.stores.faults import fault_of
from girginosvm.backup.stores.files import (
    PARTIAL_DIRECTORY,
    TEST_DIRECTORY,
    Files,
    TransferError,
    destination_failed,
    is_abandoned,
)
from girginosvm.backup.stores.limited import LimitedFiles
from girginosvm.backup.stores.marked import MarkedFiles
from girginosvm.backup.stores.rclone import RcloneFiles
from girginosvm.backup.stores.rest import RestFiles
from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.backup import contacts, retries
from girginosvm.core.backup.destinations import (
    DestinationMode,
    DestinationSpec,
    FileKind,
    FileMissing,
    Store,
    restriction,
)
from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.texts.phrases import phrase

# rclone completes an upload again if the answer is lost, which MinIO refuses. The destination itself works.
_COMPLETED_TWICE: Final = "NoSuchUpload"
_FIRST_RETRY_S: Final = 0.25
_MAX_RETRY_S: Final = 30
_RESTIC_NAME: Final = re.compile("[0-9a-f]{64}")
_LOCK_PATH: Final = re.compile(".+/locks/[0-9a-f]{64}")
_RESTIC_DIRECTORIES: Final = ("data", "index", "snapshots", "keys", "locks")


@contextlib.contextmanager
def open_destination(spec: DestinationSpec, bandwidth_bytes_s: int = 0, retry_s: float = 600) -> Iterator[Destination]:
    """Open a destination for a block. It is contacted at the first use.

    A step that fails is repeated for ``retry_s``. ``bandwidth_bytes_s`` limits all threads together; 0 is no limit.
    """
    files = _open_files(spec, bandwidth_bytes_s)
    with contextlib.closing(Destination(spec.name, files, retry_s, spec.mode, is_past=bool(spec.at_ms))) as destination:
        yield destination


def _open_files(spec: DestinationSpec, bandwidth_bytes_s: int) -> Files:
    if spec.kind == "local":
        return DirectoryFiles(Path(spec.path), bandwidth_bytes_s)
    kind = RestFiles if spec.kind == "rest" else LimitedFiles if spec.connections else RcloneFiles
    files: Files = kind(spec, bandwidth_bytes_s)
    return MarkedFiles(files, spec.location) if spec.has_marker else files


class Destination:
    """The files below a destination, by relative paths. It can be used by several threads.

    Raises HostError ``destination-failed`` or ``destination-full`` when the retries are used up, and
    ``destination-restricted`` for each change that ``mode`` forbids, whatever the server would allow. ``is_past``: it
    is a bucket as it was at some time.
    """

    def __init__(
        self, name: str, files: Files, retry_s: float, mode: DestinationMode = "normal", *, is_past: bool = False
    ) -> None:
        self.mode = mode
        self.is_past = is_past
        self._name = name
        self._files = files
        self._retry_s = retry_s
        self._closed = threading.Event()
        self._has_cleaned_up = False
        self._can_read = isinstance(files, DirectoryFiles)  # a directory has no credentials that could be wrong

    def repository(self, path: str) -> Store:
        """Return the files of the restic repository in a directory."""
        return _Repository(self, _checked(path))

    def write(self, path: str, data: bytes) -> None:
        """Write a file, which appears complete or not at all."""
        self._write(path, io.BytesIO(data), len(data))

    def read(self, path: str, offset: int = 0, length: int | None = None) -> bytes:
        """Return a file or a part of it; fewer bytes if it ends earlier. Raises FileMissing."""

        def attempt() -> bytes:
            target = io.BytesIO()
            self._files.read(_checked(path), target, offset, length)
            return target.getvalue()

        return self._retry(attempt)

    def upload(self, path: str, file: str | Path) -> None:
        """Copy a file of this host to the destination, where it appears complete or not at all."""
        with open(file, "rb") as source:
            self._write(path, source, os.fstat(source.fileno()).st_size)

    def download(self, path: str, file: str | Path) -> None:
        """Copy a file to this host, where only its owner can read it. Raises FileMissing; a failure leaves no file."""

        def attempt() -> None:
            with _DownloadedFile(file) as target:
                self._files.read(_checked(path), target, 0, None)

        try:
            self._retry(attempt)
        except BaseException:
            Path(file).unlink(missing_ok=True)
            raise

    def list_files(self, directory: str, *, recursive: bool = False) -> dict[str, int]:
        """Return the sizes of the files in a directory by their base names. A missing directory is empty."""
        return self._retry(lambda: self._files.list_files(directory and _checked(directory), recursive=recursive))

    def has_file(self, path: str) -> bool:
        """Return whether a file exists."""
        return self._retry(lambda: self._files.size_of(_checked(path))) is not None

    def free_bytes(self) -> int | None:
        """Return how much more the destination takes, or None if the server does not say that."""
        return self._retry(self._files.free_bytes)

    def list_directories(self, directory: str) -> list[str]:
        """Return the sorted names of the directories in a directory. The top one is the empty text."""
        names = self._retry(lambda: self._files.list_directories(directory and _checked(directory)))
        return sorted(name for name in names if directory or name not in (PARTIAL_DIRECTORY, TEST_DIRECTORY))

    def create_directory(self, directory: str) -> None:
        """Create a directory, if restic needs it at this kind of destination."""
        self._require_writable()
        self._retry(lambda: self._files.create_directory(_checked(directory)), is_change=True)

    def delete(self, path: str) -> None:
        """Delete a file, if it exists."""
        self._require_writable()
        if not _LOCK_PATH.fullmatch(path):
            self.require_deletable()
        self._retry(lambda: self._files.delete(_checked(path)), is_change=True)

    def delete_tree(self, directory: str) -> None:
        """Delete a directory with all that is in it, if it exists."""
        self.require_deletable()
        self._retry(lambda: self._files.delete_tree(_checked(directory)), is_change=True)

    def restic_environment(self, directory: str) -> dict[str, str]:
        """Return the variables with which restic finds the repository in a directory."""
        return self._retry(lambda: self._files.restic_environment(_checked(directory)))

    def require_deletable(self) -> None:
        """Raise HostError ``destination-restricted`` unless files may be deleted and replaced."""
        if self.mode != "normal":
            raise self._restricted()

    def close(self) -> None:
        """End all connections, and the retries of other threads."""
        self._closed.set()
        self._files.close()

    def _require_writable(self) -> None:
        if self.mode == "read-only":
            raise self._restricted()

    def _restricted(self) -> HostError:
        return HostError("destination-restricted", restriction(self._name, self.mode))

    def _write(self, path: str, source: BinaryIO, size: int) -> None:
        def attempt() -> None:
            if self.mode == "append-only" and self._has_already(_checked(path), source):
                return
            source.seek(0)
            self._files.write(_checked(path), source, size)

        self._require_writable()
        if self.mode == "normal" and not self._has_cleaned_up:
            self._has_cleaned_up = True
            self._delete_abandoned_files()
        self._retry(attempt, is_change=True)
        contacts.note_answer(self._name, size)

    def _has_already(self, path: str, source: BinaryIO) -> bool:
        """Return whether a file exists with this content, as after an attempt whose answer was lost.

        Raises ``destination-restricted`` if it has another content.
        """
        if self._files.size_of(path) is None:
            return False
        stored = _Checksum()
        self._files.read(path, stored, 0, None)
        source.seek(0)
        if stored.hash.digest() != hashlib.file_digest(source, "sha256").digest():  # type: ignore[call-overload]
            raise self._restricted()
        return True

    def _delete_abandoned_files(self) -> None:
        """Delete what killed workers have left. If that fails, the next worker tries again."""
        with contextlib.suppress(TransferError):
            for name in filter(is_abandoned, self._files.list_files(PARTIAL_DIRECTORY, recursive=False)):
                self._files.delete(f"{PARTIAL_DIRECTORY}/{name}")

    def _retry[T](self, attempt: Callable[[], T], *, is_change: bool = False) -> T:
        """Each step passes here, so this is where the state of the destination comes from."""
        failures, deadline = 0, None
        with retries.attempts() as note_failure:
            while True:
                try:
                    result = attempt()
                except FileMissing:
                    self._note_answer()
                    raise
                except TransferError as error:
                    failures, deadline = failures + 1, deadline or time.monotonic() + self._retry_s
                    if failures == 1 and _COMPLETED_TWICE in str(error):
                        continue
                    delay_s = retry_delay_s(failures, first_s=_FIRST_RETRY_S, max_s=_MAX_RETRY_S)
                    left_s = deadline - time.monotonic()
                    note_failure(destination_failed(self._name, error))
                    if error.is_permanent or left_s <= 0 or self._closed.wait(min(delay_s, left_s)):
                        failure = destination_failed(self._name, error)
                        if not self._closed.is_set():
                            fault = fault_of(error, can_read=is_change and self._can_read)
                            contacts.note_fault(self._name, fault, failure.detail_message)
                        raise failure from error
                else:
                    self._note_answer()
                    return result

    def _note_answer(self) -> None:
        self._can_read = True
        contacts.note_answer(self._name)


class _Checksum(io.BytesIO):
    """A file that keeps only the SHA-256 of what is written to it."""

    def __init__(self) -> None:
        super().__init__()
        self.hash = hashlib.sha256()

    def write(self, data: bytes, /) -> int:  # type: ignore[override]
        self.hash.update(data)
        return len(data)


class _DownloadedFile(io.BufferedWriter):
    """A new file of this host. Its errors are not taken for those of the destination."""

    def __init__(self, path: str | Path) -> None:
        self._path = path
        with self._own_errors():
            super().__init__(io.FileIO(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w"))

    def write(self, data: bytes, /) -> int:  # type: ignore[override]
        with self._own_errors():
            return super().write(data)

    def close(self) -> None:
        with self._own_errors():
            super().close()

    @contextlib.contextmanager
    def _own_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise disk_error("destination-failed", phrase("cannot write {path}", path=self._path), error) from error


class _Repository:
    """See ``Store``. The layout is restic's default one."""

    def __init__(self, destination: Destination, path: str) -> None:
        self._destination = destination
        self._path = path

    @property
    def mode(self) -> DestinationMode:
        return self._destination.mode

    def require_deletable(self) -> None:
        self._destination.require_deletable()

    def create(self) -> None:
        for name in _RESTIC_DIRECTORIES:
            self._destination.create_directory(f"{self._path}/{name}")

    def save(self, kind: FileKind, name: str, data: bytes) -> None:
        self._destination.write(self._file(kind, name), data)

    def load(self, kind: FileKind, name: str, offset: int = 0, length: int | None = None) -> bytes:
        return self._destination.read(self._file(kind, name), offset, length)

    def list(self, kind: FileKind) -> dict[str, int]:
        if kind == "locks" and self._destination.is_past:  # nobody would ever release them
            return {}
        if kind == "config":
            return {name: size for name, size in self._destination.list_files(self._path).items() if name == kind}
        sizes = self._destination.list_files(f"{self._path}/{kind}", recursive=kind == "data")
        return {name: size for name, size in sizes.items() if _RESTIC_NAME.fullmatch(name)}

    def delete(self, kind: FileKind, name: str) -> None:
        self._destination.delete(self._file(kind, name))

    def restic_environment(self) -> dict[str, str]:
        return self._destination.restic_environment(self._path)

    def _file(self, kind: FileKind, name: str) -> str:
        if kind == "config":
            return f"{self._path}/config"
        return f"{self._path}/data/{name[:2]}/{name}" if kind == "data" else f"{self._path}/{kind}/{name}"


def _checked(path: str) -> str:
    """Return a path without a slash at its end. Raises ValueError if it does not lead below the destination."""
    path = path.removesuffix("/")
    if not {"", ".", ".."}.isdisjoint(path.split("/")):
        raise ValueError(f"{path!r} is not a path below a destination")
    return path
