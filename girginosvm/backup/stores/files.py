"""What each kind of destination can do with files, in one attempt."""

from __future__ import annotations

import secrets
import time
from typing import BinaryIO, Final, Protocol

from girginosvm.core.errors import HostError
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

# Files are written in this directory of the destination, and get their name when they are complete.
PARTIAL_DIRECTORY: Final = "partial"
# The tests of a destination write here where they may not delete in its top directory.
TEST_DIRECTORY: Final = "girginosvm-test"
BLOCK_BYTES: Final = 1024 * 1024
_ABANDONED_AFTER_S: Final = 24 * 3600


class TransferError(Exception):
    """An attempt has failed. ``is_permanent``: another one would fail too, as with a wrong password."""

    def __init__(
        self, reason: Message | str, *, is_full: bool = False, is_permanent: bool = False, hint: Message | str = ""
    ) -> None:
        super().__init__(reason)
        self.hint = hint
        self.is_full = is_full
        self.is_permanent = is_permanent


def destination_failed(name: str, reason: Message | str | Exception) -> HostError:
    """Return the error for a destination that cannot be used."""
    if isinstance(reason, TransferError) and reason.is_full:
        detail = phrase("destination {name} is full: {reason}", name=name, reason=reason)
        return HostError("destination-full", detail, hint=phrase("free space there, or keep fewer backups"))
    detail = phrase("cannot use destination {name}: {reason}", name=name, reason=reason)
    return HostError("destination-failed", detail, hint=reason.hint if isinstance(reason, TransferError) else "")


class Files(Protocol):
    """The files below a destination, by relative paths. Each method raises TransferError, and can be repeated."""

    def write(self, path: str, source: BinaryIO, size: int) -> None:
        """Write a file so that it appears complete or not at all. Its directories are created."""
        ...

    def read(self, path: str, target: BinaryIO, offset: int, length: int | None) -> None:
        """Copy a file or a part of it to ``target``. Raises FileMissing."""
        ...

    def list_files(self, directory: str, *, recursive: bool) -> dict[str, int]:
        """Return the sizes of the files in a directory by their base names. A missing directory is empty."""
        ...

    def size_of(self, path: str) -> int | None:
        """Return the size of a file, or None if it does not exist."""
        ...

    def free_bytes(self) -> int | None:
        """Return how much more the destination takes, or None if the server does not say that."""
        ...

    def list_directories(self, directory: str) -> list[str]:
        """Return the names of the directories in a directory."""
        ...

    def create_directory(self, directory: str) -> None:
        """Create a directory, if restic needs it at this kind of destination."""
        ...

    def delete(self, path: str) -> None:
        """Delete a file, if it exists."""
        ...

    def delete_tree(self, directory: str) -> None:
        """Delete a directory with all that is in it, if it exists."""
        ...

    def restic_environment(self, directory: str) -> dict[str, str]:
        """Return the variables with which restic finds the repository in a directory."""
        ...

    def close(self) -> None:
        """End all connections and processes."""
        ...


def new_partial_path() -> str:
    """Return a path for a file that is being written. Its name has the time, since servers' clocks may be wrong."""
    return f"{PARTIAL_DIRECTORY}/{int(time.time())}-{secrets.token_hex(8)}.partial"


def is_abandoned(name: str) -> bool:
    """Return whether a name is that of a partial file which is so old that no node still writes it."""
    started = name.partition("-")[0]
    return name.endswith(".partial") and started.isdecimal() and int(started) < time.time() - _ABANDONED_AFTER_S
