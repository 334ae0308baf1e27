"""The archive of a center: its description, its names and places, and the jobs that handle it (ADR 0045)."""

from __future__ import annotations

import re
from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.backup.jobs import Job

ARCHIVE_FORMAT: Final = 1
NAME_PATTERN: Final = r"^center-[0-9]{4}-[0-9]{2}-[0-9]{2}(-[0-9]{6}-[0-9a-f]{4}(-r[0-9]{10})?)?\.tar\.zst\Z"


class ArchiveManifest(msgspec.Struct, frozen=True, kw_only=True):
    """The content of ``manifest.json``. ``node``: the name of its author. ``key``: the ID of its recovery key.

    ``line_s``: the second in which its cluster was last restored, or 0. It is None in an archive of release 0.3.0.
    """

    format: int = ARCHIVE_FORMAT
    cluster: str
    node: str
    created_at_ms: int
    release: str
    level: int
    log_index: int
    key: str
    daily: bool
    line_s: int | None = None


class NodeFiles(msgspec.Struct, frozen=True):
    """What an archive has besides the database. ``settings`` is empty if the node had no such file."""

    cluster_keys: bytes
    ca_certificate: bytes
    ca_key: bytes
    settings: bytes

    def __repr__(self) -> str:
        return "NodeFiles(...)"


class StoredArchive(msgspec.Struct, frozen=True):
    """A file on a destination. ``cluster`` is the name of its directory."""

    cluster: str
    name: str
    size_bytes: int


def is_archive_name(name: str) -> bool:
    """Return whether a file name is one that girginosvm gives to archives."""
    return re.search(NAME_PATTERN, name) is not None


def archive_name(at_ms: int, unique_id: str = "", line_s: int = 0) -> str:
    """Return the name of a daily archive, or with a UUID one that no other archive has. The time is UTC.

    The second kind goes to destinations, and so names the line of a restored cluster: a list needs no more than names.
    """
    time = datetime.fromtimestamp(at_ms // 1000, UTC)
    line = f"-r{line_s:010d}" if line_s else ""
    return f"center-{time:%Y-%m-%d}" + (f"-{time:%H%M%S}-{unique_id[-4:]}{line}" if unique_id else "") + ".tar.zst"


def line_in_name(name: str) -> int:
    """Return the line that has written an archive at a destination."""
    found = re.search(r"-r([0-9]{10})\.", name)
    return int(found[1]) if found else 0


def overlapping_lines(writes: Iterable[tuple[str, int, int]]) -> set[tuple[str, int]]:
    """Return each cluster and line after whose beginning an older line has still written.

    ``writes`` has a cluster, a line and a time in milliseconds for each backup or archive.
    """
    last_ms: dict[tuple[str, int], int] = {}
    for cluster, line_s, at_ms in writes:
        last_ms[cluster, line_s] = max(at_ms, last_ms.get((cluster, line_s), 0))
    return {
        (cluster, line_s)
        for cluster, line_s in last_ms
        for (other, older_s), at_ms in last_ms.items()
        if other == cluster and older_s < line_s < at_ms // 1000
    }


def local_directory(root: str) -> Path:
    """Return the directory with a node's own archives."""
    return Path(root, "var/backups")


def partial_file(root: str, scratch: str) -> Path:
    """Return the file that the job with this scratch directory writes, and renames when it is complete."""
    return local_directory(root) / f".girginosvm-{Path(scratch).name}"


def destination_directory(cluster: str) -> str:
    """Return the directory of a cluster's archives below a destination."""
    return f"{cluster}/center"


class WrittenArchive(msgspec.Struct, frozen=True):
    """An archive that was read back."""

    manifest: ArchiveManifest
    size_bytes: int


class WriteArchive(Job[WrittenArchive], frozen=True, kw_only=True):
    """Back up the node below ``root``, and read the archive back. Without a destination it stays on the node."""

    function = "center.write"
    root: str
    scratch: str
    name: str
    cluster: str
    node: str
    created_at_ms: int
    daily: bool
    key: str
    line_s: int = 0
    destination: DestinationSpec | None = None


class OpenedArchive(msgspec.Struct, frozen=True):
    """The content of an archive, without its database."""

    manifest: ArchiveManifest
    files: NodeFiles


class OpenArchive(Job[OpenedArchive], frozen=True, kw_only=True):
    """Decrypt an archive with one of the keys, and write its database to the new file ``database``."""

    function = "center.unpack"
    has_low_priority = False
    path: str
    keys: tuple[str, ...]
    database: str


class ListArchives(Job[list[StoredArchive]], frozen=True, kw_only=True):
    """Find the archives of all clusters on a destination."""

    function = "center.find"
    has_low_priority = False
    destination: DestinationSpec


class DownloadArchive(Job[int], frozen=True, kw_only=True):
    """Copy an archive into the directory of the node below ``root``. The result is its size."""

    function = "center.download"
    has_low_priority = False
    root: str
    scratch: str
    destination: DestinationSpec
    archive: StoredArchive


class DeleteArchive(Job[bool], frozen=True, kw_only=True):
    """Delete an archive on a destination. The result is whether it existed."""

    function = "center.delete"
    destination: DestinationSpec
    cluster: str
    name: str
