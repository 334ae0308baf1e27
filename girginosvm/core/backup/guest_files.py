"""The job that opens the file systems in a backup, and what the agent asks it (ADR 0048).

The worker answers one question on each connection to its socket. An answer is a series of messages: a listing, or
``Content`` with its ``Data`` and ``End``. ``Failed`` may take the place of any of them.
"""

from __future__ import annotations

import re
import struct
from typing import Final, Literal

import msgspec

from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.core.backup.jobs import Job
from girginosvm.core.errors import ProblemBody

LENGTH: Final = struct.Struct("!I")  # precedes each message
_ESCAPE: Final = re.compile(rb"\\(\\|x[0-9a-fA-F]{2})")

FileKind = Literal["file", "directory", "link", "other"]


class ServeGuestFiles(Job[None], frozen=True, kw_only=True):
    """Open these disks of a snapshot, and answer questions at ``socket``.

    Damaged data ends the job. If it ``bears_damage``, only the files that need that data cannot be read.
    """

    function = "guest_files.serve"
    has_low_priority = False

    repository: RepositorySpec
    snapshot: str
    disks: tuple[str, ...]
    socket: str
    uses_kvm: bool  # libguestfs would also try a /dev/kvm that the node has found to be broken, and hang
    bears_damage: bool = False


class Question(msgspec.Struct, frozen=True, kw_only=True):
    """Without a path and a file system, it asks for the list of file systems. Names are escaped."""

    filesystem: str = ""
    path: str = ""
    wants_content: bool = False
    after: str = ""
    limit: int = 1


class GuestFilesystem(msgspec.Struct, frozen=True, kw_only=True):
    """A partition, logical volume or whole disk. ``mount_point`` is its place in a recognized operating system."""

    name: str
    type: str
    label: str
    size_bytes: int | None
    mount_point: str


class Entry(msgspec.Struct, frozen=True, kw_only=True):
    """An entry of a directory. ``target`` is the text of a symbolic link."""

    name: str
    kind: FileKind
    size_bytes: int
    mode: int
    uid: int
    gid: int
    modified_s: int
    target: str


class Listing(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """The file systems, or a page of a directory. ``path`` has no symbolic links."""

    filesystems: tuple[GuestFilesystem, ...] = ()
    path: str = ""
    entries: tuple[Entry, ...] = ()
    has_more: bool = False


class Content(msgspec.Struct, frozen=True, tag=True):
    """A file follows, or a directory as a tar file, whose size is not known. ``path`` has no symbolic links."""

    path: str
    size_bytes: int | None


class Data(msgspec.Struct, frozen=True, tag=True):
    """The next bytes of the content."""

    data: bytes


class End(msgspec.Struct, frozen=True, tag=True):
    """The content is complete."""


class Failed(msgspec.Struct, frozen=True, tag=True):
    """The answer ends with this problem."""

    problem: ProblemBody


Answer = Listing | Content | Data | End | Failed


def frame(message: Question | Answer) -> bytes:
    """Return a message as it is sent."""
    data = msgspec.msgpack.encode(message)
    return LENGTH.pack(len(data)) + data


def escape_name(name: bytes) -> str:
    """Return a guest's name as printable text: a backslash is doubled, and other bytes are written as ``\\xNN``."""
    text = name.replace(b"\\", b"\\\\").decode(errors="surrogateescape")
    return "".join(
        letter if letter.isprintable() else "".join(f"\\x{byte:02x}" for byte in _bytes_of(letter)) for letter in text
    )


def unescape_name(text: str) -> bytes:
    """Reverse ``escape_name``. A backslash that begins no escape stands for itself."""
    return _ESCAPE.sub(lambda match: b"\\" if match[1] == b"\\" else bytes([int(match[1][1:], 16)]), _bytes_of(text))


def _bytes_of(text: str) -> bytes:
    return text.encode(errors="surrogateescape")
