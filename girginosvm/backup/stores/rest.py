"""The files of a destination on restic's REST server.

That server has neither directories nor names for files, and nests repositories only two deep. So the repository
``a/b/c`` is ``a_b_c`` there. Each directory is a further repository, ``list`` for the top one and ``list_a_b`` for
``a/b``. Its ``index`` has an entry for each directory or repository in it, and its ``snapshots`` one for each other
file, whose content is in its ``data``. An entry is a line of JSON. It is written after the content and deleted before
it, so a file appears complete or not at all. No entry ever changes, which an append-only server would refuse.
"""

from __future__ import annotations

import io
import re
import threading
from typing import Annotated, BinaryIO, Final

import msgspec

from girginosvm.backup.stores.files import TransferError
from girginosvm.backup.stores.rclone import rest_environment
from girginosvm.backup.stores.rest_client import KINDS, RestClient, name_of
from girginosvm.backup.stores.restic_relay import ResticRelay
from girginosvm.core.backup.destinations import DestinationSpec, FileMissing
from girginosvm.core.texts.phrases import phrase

_RESTIC_FILE: Final = re.compile(r"(.+?)/(config|(?:index|snapshots|keys|locks|data/[0-9a-f]{2})/[0-9a-f]{64})")
_CHECKSUM: Final = re.compile("[0-9a-f]{64}")
_MAX_ENTRY_BYTES: Final = 1000


class _Entry(msgspec.Struct, frozen=True, omit_defaults=True):
    """A directory has only a name. ``data`` is the name of a file's content."""

    name: Annotated[str, msgspec.Meta(pattern=r"^[^/.][^/]*$")]
    data: Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{64}\Z")] = ""
    size: Annotated[int, msgspec.Meta(ge=0)] = 0


class RestFiles:
    """See ``Files``."""

    def __init__(self, spec: DestinationSpec, bandwidth_bytes_s: int = 0) -> None:
        self._client = RestClient(spec, bandwidth_bytes_s)
        self._may_replace = spec.may_delete
        self._entries: dict[str, _Entry | None] = {}  # by their SHA-256
        self._entered: set[str] = set()
        self._lock = threading.Lock()
        self._relay: ResticRelay | None = None

    def write(self, path: str, source: BinaryIO, size: int) -> None:
        """See ``Files``."""
        if found := _RESTIC_FILE.fullmatch(path):
            if not found[2].startswith("locks/"):  # a lock must leave nothing that cannot be deleted
                self._enter(found[1])
            self._client.write(_on_server(found), source, size, may_replace=self._may_replace)
            return
        directory, _, name = path.rpartition("/")
        entry, listing = _Entry(name, name_of(source), size), _list_of(directory)
        self._enter(directory)
        self._client.write(f"{listing}/data/{entry.data}", source, size, may_replace=self._may_replace)
        if self._may_replace:
            self._delete_named(path, keep=entry)
        self._add(f"{listing}/snapshots", entry)

    def read(self, path: str, target: BinaryIO, offset: int, length: int | None) -> None:
        """See ``Files``."""
        found = _RESTIC_FILE.fullmatch(path)
        file = _on_server(found) if found else self._content_of(path)
        if file is None or not self._client.read(file, target, offset, length):
            raise FileMissing(path)

    def list_files(self, directory: str, *, recursive: bool) -> dict[str, int]:
        """See ``Files``."""
        repository, _, kind = directory.rpartition("/")
        if repository and kind in KINDS:
            return self._client.list(f"{flat_name(repository)}/{kind}")
        sizes = {entry.name: entry.size for entry in self._listed(directory, "snapshots").values()}
        if directory and (size := self._client.size_of(f"{flat_name(directory)}/config")) is not None:
            sizes["config"] = size
        if recursive:
            for name in (*self.list_directories(directory), *(KINDS if directory else ())):
                sizes |= self.list_files(f"{directory}/{name}".lstrip("/"), recursive=True)
        return sizes

    def size_of(self, path: str) -> int | None:
        """See ``Files``."""
        if found := _RESTIC_FILE.fullmatch(path):
            return self._client.size_of(_on_server(found))
        return next((entry.size for entry in self._named(path).values()), None)

    def free_bytes(self) -> int | None:
        """The protocol has no such question."""
        return None

    def list_directories(self, directory: str) -> list[str]:
        """See ``Files``."""
        return list({entry.name for entry in self._listed(directory, "index").values()})

    def create_directory(self, directory: str) -> None:
        """The directories of a repository are created with its ``config``."""

    def delete(self, path: str) -> None:
        """See ``Files``."""
        if found := _RESTIC_FILE.fullmatch(path):
            self._client.delete(_on_server(found))
        else:
            self._delete_named(path)

    def delete_tree(self, directory: str) -> None:
        """See ``Files``. The empty directories stay on the server."""
        parent, _, name = directory.rpartition("/")
        if parent and name in KINDS:
            self._delete_all(f"{flat_name(parent)}/{name}")
            return
        for inner in (*self.list_directories(directory), *KINDS):
            self.delete_tree(f"{directory}/{inner}")
        self._client.delete(f"{flat_name(directory)}/config")
        self._delete_all(f"{_list_of(directory)}/snapshots")
        self._delete_all(f"{_list_of(directory)}/data")
        self._entered.discard(directory)
        self._client.delete(f"{_list_of(parent)}/index/{name_of(_encode(_Entry(name)))}")

    def restic_environment(self, directory: str) -> dict[str, str]:
        """See ``Files``. restic gets neither the credentials nor a way to another server."""
        with self._lock:
            self._relay = self._relay or ResticRelay(self._client.forward)
            return rest_environment(self._relay.server_port, self._relay.password, flat_name(directory))

    def close(self) -> None:
        """See ``Files``."""
        with self._lock:
            if self._relay is not None:
                self._relay.stop()

    def _enter(self, directory: str) -> None:
        """Give a directory and those above it their entries."""
        if directory and directory not in self._entered:
            parent, _, name = directory.rpartition("/")
            self._enter(parent)
            self._add(f"{_list_of(parent)}/index", _Entry(name))
            self._entered.add(directory)

    def _add(self, place: str, entry: _Entry) -> None:
        content = _encode(entry)
        file = f"{place}/{name_of(content)}"
        try:
            self._client.write(file, content, len(content.getvalue()), may_replace=self._may_replace)
        except TransferError:
            if self._client.size_of(file) != len(content.getvalue()):  # otherwise another node has just added it
                raise

    def _listed(self, directory: str, kind: str) -> dict[str, _Entry]:
        """Return the entries of a list by their files on the server. Files that are not entries are left out."""
        place, entries = f"{_list_of(directory)}/{kind}", {}
        for checksum, size in self._client.list(place).items():
            if checksum not in self._entries and _CHECKSUM.fullmatch(checksum) and size <= _MAX_ENTRY_BYTES:
                content = io.BytesIO()
                if self._client.read(f"{place}/{checksum}", content, 0, _MAX_ENTRY_BYTES):
                    self._entries[checksum] = _decode(content) if name_of(content) == checksum else None
            if (entry := self._entries.get(checksum)) and bool(entry.data) == (kind == "snapshots"):
                entries[f"{place}/{checksum}"] = entry
        return entries

    def _named(self, path: str) -> dict[str, _Entry]:
        directory, _, name = path.rpartition("/")
        return {file: entry for file, entry in self._listed(directory, "snapshots").items() if entry.name == name}

    def _content_of(self, path: str) -> str | None:
        """Whoever has the credentials can add a second entry for a name, which must not take the place of the first."""
        files = sorted(
            {f"{_list_of(path.rpartition('/')[0])}/data/{entry.data}" for entry in self._named(path).values()}
        )
        if len(files) > 1:
            reason = phrase(
                "the server has several versions of {path}; the original is the oldest of these files: {files}",
                path=path,
                files=", ".join(files[:5]),
            )
            raise TransferError(reason, is_permanent=True)
        return files[0] if files else None

    def _delete_named(self, path: str, keep: _Entry | None = None) -> None:
        """Files with the same content share it."""
        directory, _, name = path.rpartition("/")
        entries = self._listed(directory, "snapshots")
        needed = {entry.data for entry in entries.values() if entry.name != name} | {keep.data if keep else ""}
        for file, entry in entries.items():
            if entry.name == name and entry != keep:
                self._client.delete(file)
                if entry.data not in needed:
                    self._client.delete(f"{_list_of(directory)}/data/{entry.data}")

    def _delete_all(self, place: str) -> None:
        for name in filter(_CHECKSUM.fullmatch, self._client.list(place)):
            self._client.delete(f"{place}/{name}")


def flat_name(repository: str) -> str:
    """Return the name that a repository has on the server."""
    return repository.replace("/", "_")


def _list_of(directory: str) -> str:
    return flat_name(f"list/{directory}".rstrip("/"))


def _on_server(found: re.Match[str]) -> str:
    return f"{flat_name(found[1])}/{re.sub('^data/../', 'data/', found[2])}"


def _encode(entry: _Entry) -> io.BytesIO:
    return io.BytesIO(msgspec.json.encode(entry) + b"\n")


def _decode(content: io.BytesIO) -> _Entry | None:
    try:
        return msgspec.json.decode(content.getvalue(), type=_Entry)
    except msgspec.DecodeError:
        return None
