"""Where backups go, and the key that they are encrypted with."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final, Literal, Protocol

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

DestinationKind = Literal["local", "ftp", "sftp", "s3", "webdav", "gdrive", "rest"]
# What the cluster may do at a destination: all; add files, and delete only its locks; change nothing.
DestinationMode = Literal["normal", "append-only", "read-only"]
FileKind = Literal["data", "index", "snapshots", "keys", "locks", "config"]
# A directory without this file is not used: the share that belongs there is not mounted.
MARKER_NAME: Final = "girginosvm-destination"
MARKER_TEXT: Final = b"girginosvm writes backups into this directory only while this file exists.\n"
# These servers keep the files in a directory, which can be an empty mount point, too.
MARKED_KINDS: Final = ("ftp", "sftp", "webdav", "rest")
# What a server has done with the deletion of a test file. ``locked``: it has refused only because of object lock, so
# the key could delete older files. ``unknown``: the test has proven nothing.
Deletion = Literal["refused", "locked", "allowed", "unknown"]


class DestinationSettings(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings of a destination that are not secrets. Each kind uses some of them.

    ``host_key`` is the pinned key of an SFTP server, as type and Base64. ``shared`` is true for a directory on a
    network file system. ``connections`` is how many each node may open; 0 is no limit. ``read_only`` leaves
    ``append_only`` as it is, which holds again afterwards. With ``at_ms``, a versioned bucket is read as it was at that
    time. ``has_marker``: a server is used only while it has the marker file; a directory always needs that.

    All from ``bucket_in_host`` on, and the kind ``rest``, need feature level 4.
    """

    kind: DestinationKind
    path: str = ""
    host: str = ""
    port: int = 0
    url: str = ""
    user: str = ""
    bucket: str = ""
    region: str = ""
    access_key: str = ""
    client_id: str = ""
    shared_drive: str = ""
    host_key: str = ""
    ca_cert: str = ""
    insecure: bool = False
    shared: bool = False
    bucket_in_host: bool = False
    connections: int = 0
    append_only: bool = False
    read_only: bool = False
    at_ms: int = 0
    has_marker: bool = False

    @property
    def mode(self) -> DestinationMode:
        """What the cluster may do there."""
        return "read-only" if self.read_only or self.at_ms else "append-only" if self.append_only else "normal"

    @property
    def may_write(self) -> bool:
        """Whether the cluster may add files there."""
        return self.mode != "read-only"

    @property
    def may_delete(self) -> bool:
        """Whether the cluster may delete and replace files there, and so also prune and repair."""
        return self.mode == "normal"

    @property
    def at(self) -> str:
        """The time at which a bucket is read, in RFC 3339; empty: the present."""
        return f"{datetime.fromtimestamp(self.at_ms // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}" if self.at_ms else ""

    @property
    def location(self) -> str:
        """The place as one text, for people."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        server = {
            "s3": f"{self.url}/{self.bucket}" if self.url else f"s3://{self.bucket}",
            "webdav": self.url,
            "rest": f"rest:{self.url}",
            "gdrive": f"gdrive://{self.shared_drive}".removesuffix("/"),
        }.get(self.kind, f"{self.kind}://{self.user}@{host}{f':{self.port}' if self.port else ''}")
        place = self.path if self.kind == "local" else f"{server}/{self.path}".rstrip("/")
        return f"{place}@{self.at}" if self.at_ms else place


class DestinationSpec(DestinationSettings, frozen=True, kw_only=True):
    """A destination with its decrypted secrets. It travels only to the worker.

    ``secrets`` may have ``password``, ``private_key``, ``secret_key``, ``client_secret``, ``drive_token`` and
    ``service_account``. In ``connections_directory``, the workers of a node count their connections to it.
    """

    id: str
    name: str
    secrets: dict[str, str] = {}
    connections_directory: str = ""

    @property
    def settings(self) -> DestinationSettings:
        """The part without ID, name and secrets."""
        return DestinationSettings(**{name: getattr(self, name) for name in DestinationSettings.__struct_fields__})

    def __repr__(self) -> str:
        return f"DestinationSpec({self.name})"


class RepositorySpec(msgspec.Struct, frozen=True):
    """A restic repository at ``path`` below a destination. ``password`` is the text of a recovery key."""

    destination: DestinationSpec
    path: str
    password: str

    def __repr__(self) -> str:
        return f"RepositorySpec({self.destination.name}, {self.path})"


class RecoveryKey(msgspec.Struct, frozen=True):
    """An ``age`` identity, whose text is also the password of repositories.

    The ID is derived from the text, so a key has the same one in every cluster. ``repository_suffix`` is appended to
    the names of its repositories; the first key of a cluster has none.
    """

    id: str
    text: str
    repository_suffix: str = ""

    def __repr__(self) -> str:
        return f"RecoveryKey({self.id})"


class FileMissing(HostError):
    """The destination answers, and does not have a file."""

    def __init__(self, path: str) -> None:
        detail = phrase("the destination does not have the file {path}", path=path)
        super().__init__(code="backup-file-missing", detail=detail)


def restriction(name: str, mode: DestinationMode) -> Message:
    """Return why the mode of a destination forbids a change."""
    if mode == "read-only":
        return phrase("destination {name} is read-only: this cluster changes nothing there", name=name)
    return phrase("destination {name} is append-only: this cluster deletes and replaces nothing there", name=name)


class Store(Protocol):
    """The files of one restic repository. It can be used by several threads.

    Each method retries by itself, and then raises HostError ``destination-failed`` or ``destination-full``. The name
    of the kind ``config`` is ignored. What the mode of the destination forbids raises ``destination-restricted``.
    """

    @property
    def mode(self) -> DestinationMode:
        """What the cluster may do at the destination."""
        ...

    def require_deletable(self) -> None:
        """Raise HostError ``destination-restricted`` unless files may be deleted and replaced."""
        ...

    def create(self) -> None:
        """Create the directories of the repository, unless they exist."""
        ...

    def save(self, kind: FileKind, name: str, data: bytes) -> None:
        """Write a file. It appears complete or not at all."""
        ...

    def load(self, kind: FileKind, name: str, offset: int = 0, length: int | None = None) -> bytes:
        """Return a file or a part of it; fewer bytes if it ends earlier. Raises FileMissing."""
        ...

    def list(self, kind: FileKind) -> dict[str, int]:
        """Return the size of each file by its name. A repository that does not exist has no files."""
        ...

    def delete(self, kind: FileKind, name: str) -> None:
        """Delete a file, if it exists."""
        ...

    def restic_environment(self) -> dict[str, str]:
        """Return the variables with which restic finds the repository, as long as the destination is open."""
        ...
