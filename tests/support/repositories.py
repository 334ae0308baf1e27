"""Repositories in a directory, disks in memory, and the program restic, for the tests of backups."""

from __future__ import annotations

import hashlib
import os
import random
import subprocess
from collections.abc import Callable
from pathlib import Path

from girginosvm.backup.restic.repository import Repository
from girginosvm.backup.stores import Destination
from girginosvm.backup.stores.directory import DirectoryFiles, create_marker
from girginosvm.core.backup.destinations import DestinationMode, Store

MIB = 1 << 20
PASSWORD = "AGE-SECRET-KEY-1TESTONLY"
DISK = "disk0.raw"


class MemoryDisk:
    """A disk that records its changes, as QEMU's bitmap does. Every fourth MiB is zeros, and every fourth text."""

    def __init__(self, size_bytes: int, seed: int = 1) -> None:
        generator = random.Random(seed)
        kinds = [generator.randbytes, lambda size: generator.randbytes(size // 2).hex().encode(), bytes]
        kinds.append(generator.randbytes)
        self.content = bytearray().join(kinds[number % 4](MIB) for number in range(size_bytes // MIB + 1))[:size_bytes]
        self.changes: list[tuple[int, int]] | None = None

    @property
    def size_bytes(self) -> int:
        return len(self.content)

    @property
    def checksum(self) -> str:
        return hashlib.sha256(self.content).hexdigest()

    def write(self, offset: int, data: bytes) -> None:
        self.content[offset : offset + len(data)] = data
        self.changes = [*(self.changes or []), (offset, len(data))]

    def data_ranges(self) -> list[tuple[int, int]]:
        return [(0, self.size_bytes)]

    def changed_ranges(self) -> list[tuple[int, int]] | None:
        return self.changes

    def read(self, offset: int, length: int) -> bytes:
        return bytes(self.content[offset : offset + length])


class WatchedStore:
    """A store that calls ``before_save(kind)``, where a test can fail it or do something at that moment."""

    def __init__(self, store: Store, before_save: Callable[[str], object]) -> None:
        self._store = store
        self._before_save = before_save

    def save(self, kind, name, data) -> None:
        self._before_save(kind)
        self._store.save(kind, name, data)

    def __getattr__(self, name: str):
        return getattr(self._store, name)


def directory_store(root: Path, mode: DestinationMode = "normal") -> Store:
    """Return the store of the repository ``root/repository``."""
    create_marker(root)
    return Destination("test", DirectoryFiles(root), retry_s=0, mode=mode).repository("repository")


def open_repository(store: Store, *, create: bool = True) -> Repository:
    return Repository.open(store, PASSWORD, create=create, lock_wait_s=0)


def restored_checksum(repository: Repository, snapshot: str, name: str = DISK) -> str:
    content = bytearray(repository.list_files(snapshot)[name])

    def write(offset: int, data: bytes) -> None:
        content[offset : offset + len(data)] = data

    restore_disk(repository, snapshot, name, write)
    return hashlib.sha256(content).hexdigest()


def files_of(repository: Path, kind: str) -> list[Path]:
    """Return the files of a kind, the largest first."""
    files = (path for path in (repository / kind).rglob("*") if path.is_file())
    return sorted(files, key=lambda path: -path.stat().st_size)


def change_byte(path: Path, position: int) -> None:
    """Flip a bit. A second call restores it."""
    content = bytearray(path.read_bytes())
    content[position] ^= 1
    path.chmod(0o600)
    path.write_bytes(content)


def restic(store: Store, *arguments: str) -> bytes:
    """Run restic alone, and return its output."""
    environment = os.environ | store.restic_environment() | {"RESTIC_PASSWORD": PASSWORD}
    result = subprocess.run(["restic", "--no-cache", *arguments], env=environment, capture_output=True, check=False)
    assert result.returncode == 0, result.stderr.decode()
    return result.stdout


def restore_disk(repository, snapshot, name, write):
    """Call ``write(offset, data)`` from several threads, for all of a disk but its zeros."""
    with repository.open_disk(snapshot, name) as disk:
        disk.copy(write, None)
