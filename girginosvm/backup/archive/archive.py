"""Writes and opens the archive of a center.

    center-2026-05-18.tar.zst
      manifest.json         readable without the key; only a label
      state.tar.zst.age     manifest.json, cluster.key, ca.crt, ca.key, girginosvm.toml, state.db

The file ends with the SHA-256 of everything before it, in a frame that zstd skips (RFC 8878, 3.1.2). So damage is found
without the key, and is never taken for a wrong key. A deliberate change is found by age, which authenticates its
content: only who has the recovery key can write an archive that it opens.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import struct
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO, Final

import msgspec
import pyrage  # type: ignore[import-untyped]

from girginosvm.backup.archive.tar_zst import FormatError, MemberReader, write_members
from girginosvm.core.backup.archives import ARCHIVE_FORMAT, ArchiveManifest, NodeFiles
from girginosvm.core.errors import Conflict, HostError, Invalid
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.system.disk_space import require_space
from girginosvm.core.texts.phrases import phrase

_MANIFEST: Final = "manifest.json"
_STATE: Final = "state.tar.zst.age"
_DATABASE: Final = "state.db"
_NODE_FILES: Final = ("cluster.key", "ca.crt", "ca.key", "girginosvm.toml")  # in the order of ``NodeFiles``
_MAX_SMALL_BYTES: Final = MIB
_MAX_LARGE_BYTES: Final = 64 * GIB
_CHECKSUM_FRAME: Final = struct.pack("<II", 0x184D2A50, hashlib.sha256().digest_size)
_TRAILER_BYTES: Final = len(_CHECKSUM_FRAME) + hashlib.sha256().digest_size


class _Format(msgspec.Struct):
    """The field that the manifests of all formats have."""

    format: int


def write_archive(
    target: Path, manifest: ArchiveManifest, files: NodeFiles, database: Path, *, key: str, scratch: Path
) -> None:
    """Write and flush the new file ``target``. ``scratch`` is a private directory. Raises OSError."""
    label, time_s = msgspec.json.format(msgspec.json.encode(manifest)) + b"\n", manifest.created_at_ms // 1000
    plain, encrypted = scratch / "state.tar.zst", scratch / _STATE
    with _create(plain) as file:
        node_files = dict(zip(_NODE_FILES, msgspec.structs.astuple(files), strict=True))
        write_members(file, {_MANIFEST: label, **node_files, _DATABASE: database}, time_s=time_s)
    require_space(scratch, 2 * plain.stat().st_size)
    try:
        pyrage.encrypt_file(str(plain), str(encrypted), [pyrage.x25519.Identity.from_str(key).to_public()])
    except pyrage.EncryptError as error:
        raise OSError(str(error)) from error
    plain.unlink()
    require_space(target.parent, encrypted.stat().st_size)
    with _create(target) as file:
        write_members(file, {_MANIFEST: label, _STATE: encrypted}, time_s=time_s)
        file.write(_CHECKSUM_FRAME + _digest(file, file.tell()))
        file.flush()
        os.fsync(file.fileno())
    encrypted.unlink()


def read_label(path: Path) -> ArchiveManifest:
    """Return the outer manifest, which nothing authenticates. Raises OSError, and HostError ``archive-damaged``."""
    with _refusing_damage(path.name), path.open("rb") as file:
        return _read_manifest(MemberReader(file))


def check_checksum(path: Path, name: str) -> None:
    """Check without the key that no byte was lost or changed. Raises OSError, and HostError ``archive-damaged``."""
    with _refusing_damage(name), path.open("rb") as file:
        _check_trailer(file)


def open_archive(path: Path, keys: Sequence[str], database: Path) -> tuple[ArchiveManifest, NodeFiles]:
    """Write the database of an archive to a new file in a private directory, and return its other content.

    Raises OSError, HostError ``archive-damaged``, Invalid ``archive-key-wrong`` and Conflict ``level-newer``.
    """
    plain, encrypted = database.with_name("state.tar.zst"), database.with_name(_STATE)
    try:
        with _refusing_damage(path.name):
            label = _extract_state(path, encrypted)
            _decrypt(path, encrypted, plain, keys)
            with plain.open("rb") as file:
                reader = MemberReader(file)
                manifest = _read_manifest(reader)
                if manifest != label:
                    raise FormatError("its two manifests differ")
                files = NodeFiles(*(reader.read_member(name, _MAX_SMALL_BYTES) for name in _NODE_FILES))
                _extract_last(reader, _DATABASE, database)
            return manifest, files
    finally:
        plain.unlink(missing_ok=True)
        encrypted.unlink(missing_ok=True)


def _extract_state(path: Path, target: Path) -> ArchiveManifest:
    with path.open("rb") as file:
        _check_trailer(file)
        file.seek(0)
        reader = MemberReader(file)
        label = _read_manifest(reader)
        _extract_last(reader, _STATE, target)
    return label


def _extract_last(reader: MemberReader, name: str, target: Path) -> None:
    size = reader.next_size(name, _MAX_LARGE_BYTES)
    require_space(target.parent, size)
    with _create(target) as file:
        reader.copy(size, file)
    reader.check_end()


def _decrypt(archive: Path, source: Path, target: Path, keys: Sequence[str]) -> None:
    require_space(target.parent, source.stat().st_size)
    try:
        pyrage.decrypt_file(str(source), str(target), [pyrage.x25519.Identity.from_str(key) for key in keys])
    except (pyrage.DecryptError, OSError) as error:
        if getattr(error, "errno", None):  # of the host: age reports changed content as an OSError without a number
            raise
        if "no matching keys" not in str(error).lower():
            raise FormatError(f"its encrypted part was changed: {error}") from error
        raise Invalid(
            "archive-key-wrong",
            phrase("{name} was encrypted with another recovery key", name=archive.name),
            hint=phrase(
                "name the file with the recovery key that was in use when the backup was made: --key-file FILE"
            ),
        ) from error


def _read_manifest(reader: MemberReader) -> ArchiveManifest:
    content = reader.read_member(_MANIFEST, _MAX_SMALL_BYTES)
    try:
        if msgspec.json.decode(content, type=_Format).format > ARCHIVE_FORMAT:
            raise Conflict(
                "level-newer",
                phrase("the archive was made by a newer release"),
                hint=phrase("install the newer release again"),
            )
        return msgspec.json.decode(content, type=ArchiveManifest)
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        raise FormatError(f"its manifest is invalid: {error}") from error


def _check_trailer(file: IO[bytes]) -> None:
    size = file.seek(0, os.SEEK_END) - _TRAILER_BYTES
    file.seek(max(size, 0))
    trailer = file.read(_TRAILER_BYTES)
    if size < 0 or not trailer.startswith(_CHECKSUM_FRAME):
        raise FormatError("it is incomplete, or is not an archive of a center")
    if trailer != _CHECKSUM_FRAME + _digest(file, size):
        raise FormatError("its checksum is wrong")


def _digest(file: IO[bytes], size: int) -> bytes:
    """Return the SHA-256 of the first ``size`` bytes. The file's position is behind them afterwards."""
    digest = hashlib.sha256()
    file.seek(0)
    for offset in range(0, size, MIB):
        digest.update(file.read(min(MIB, size - offset)))
    return digest.digest()


def _create(path: Path) -> IO[bytes]:
    return open(os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600), "w+b")


def archive_damaged(name: str, reason: object) -> HostError:
    """Return the error for an archive whose content cannot be trusted."""
    return HostError(
        "archive-damaged",
        phrase("the archive {name} cannot be used: {reason}", name=name, reason=reason),
        hint=phrase("copy the file again, or use another backup: girginosvm cluster backup list"),
    )


@contextlib.contextmanager
def _refusing_damage(name: str) -> Iterator[None]:
    try:
        yield
    except FormatError as error:
        raise archive_damaged(name, error) from error
