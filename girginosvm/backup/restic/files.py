"""The files of a repository: each is named after its SHA-256, and most are encrypted JSON documents."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from typing import Final

import msgspec

from girginosvm.backup.restic import errors
from girginosvm.backup.restic.crypto import Key, compress, decompress
from girginosvm.core.backup.destinations import FileKind, FileMissing, Store

_COMPRESSED: Final = b"\x02"  # the first byte of a compressed document; others begin as JSON does


def name_of(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def save_file(store: Store, kind: FileKind, data: bytes) -> str:
    """Save a file, and return its name."""
    name = name_of(data)
    store.save(kind, name, data)
    return name


def load_file(store: Store, kind: FileKind, name: str) -> bytes | None:
    """Return a file, or None if its SHA-256 is not its name. Raises FileMissing.

    Callers delete or repair such a file, so a second transfer has to confirm the damage.
    """
    for _ in range(2):
        if name_of(data := store.load(kind, name)) == name:
            return data
    return None


def is_broken(store: Store, kind: FileKind, name: str) -> bool:
    """Return whether a file exists, and its SHA-256 is not its name."""
    try:
        return load_file(store, kind, name) is None
    except FileMissing:
        return False


@dataclass(frozen=True)
class Documents:
    """Saves and loads the index files, snapshots and locks of an open repository."""

    store: Store
    key: Key

    def save(self, kind: FileKind, document: msgspec.Struct) -> str:
        return save_file(self.store, kind, self.key.seal(_COMPRESSED + compress(msgspec.json.encode(document))))

    def load[T](self, kind: FileKind, name: str, document_type: type[T]) -> T | None:
        """Return a document, or None if it is damaged. Raises FileMissing."""
        return self.decode(load_file(self.store, kind, name), document_type)

    def decode[T](self, data: bytes | None, document_type: type[T]) -> T | None:
        """Return the document in the content of a file, or None if it is damaged."""
        plain = self.key.unseal(data) if data else None
        if plain is None:
            return None
        try:
            text = decompress(plain[1:]) if plain.startswith(_COMPRESSED) else plain
            return msgspec.json.decode(text, type=document_type)
        except msgspec.DecodeError:
            return None

    def require[T](self, kind: FileKind, name: str, document_type: type[T]) -> T:
        """Return a document. Raises ``backup-damaged`` if it is missing or damaged."""
        try:
            document = self.load(kind, name, document_type)
        except FileMissing:
            raise errors.file_missing(kind, name) from None
        if document is None:
            raise errors.file_changed(kind, name)
        return document
