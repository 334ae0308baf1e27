"""Finds out which snapshots of a repository are damaged, and repairs the rest of it."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import NamedTuple

from girginosvm.backup.restic import locks, program
from girginosvm.backup.restic.files import Documents, load_file
from girginosvm.backup.restic.packs import open_blob, read_header
from girginosvm.backup.restic.repository import Repository
from girginosvm.backup.restic.threads import OnProgress, Progress, for_each
from girginosvm.core.backup.destinations import FileMissing, Store
from girginosvm.core.errors import HostError


class Findings(NamedTuple):
    """``complaint`` is what restic has said, if it was not content."""

    damaged_snapshots: list[str]
    broken_packs: list[str]
    complaint: HostError | None


def examine(
    store: Store,
    password: str,
    snapshots: Collection[str],
    subset: tuple[int, int] = (1, 1),
    on_progress: OnProgress | None = None,
) -> Findings:
    """Let restic check the repository, and read part n of t of its packs.

    restic reports a failed transfer like damage, and a repair deletes the packs that it is given. So after a complaint
    we read that part again ourselves. A destination that is away then raises its own error.
    """
    repository = Repository.open(store, password)
    packs = {name: size for name, size in store.list("data").items() if int(name[:2], 16) % subset[1] == subset[0] - 1}
    total_bytes = sum(packs.values())

    def report(share: float) -> None:
        if on_progress:
            on_progress(int(share * total_bytes), total_bytes)

    complaint = program.check(store, password, subset, report)
    broken = _find_broken_packs(repository.documents, packs, on_progress) if complaint else []
    return Findings(repository.find_incomplete(snapshots, broken), broken, complaint)


def read_snapshot(store: Store, password: str, snapshot: str, on_progress: OnProgress | None = None) -> None:
    """Read each chunk of a snapshot, and compare it with its ID. Raises ``backup-damaged``. It needs no restic."""
    repository = Repository.open(store, password)
    for name in repository.list_files(snapshot):
        with repository.open_disk(snapshot, name) as file:
            file.copy(lambda offset, data: None, on_progress)


def repair(store: Store, password: str, snapshots: Collection[str], broken_packs: Collection[str]) -> list[str]:
    """Repair the repository, and return the snapshots that stay damaged. A broken pack has intact chunks, too."""
    program.repair(store, password, broken_packs)
    return Repository.open(store, password).find_incomplete(snapshots)


def _find_broken_packs(documents: Documents, packs: dict[str, int], on_progress: OnProgress | None) -> list[str]:
    broken = []
    progress = Progress(sum(packs.values()), on_progress)

    def examine_pack(name: str) -> None:
        with suppress(FileMissing):
            if not _is_intact(documents, name):
                broken.append(name)
        progress.add(packs[name])

    with locks.lock_for_reading(documents, locks.WAIT_S):
        for_each(packs, examine_pack)
    return sorted(broken)


def _is_intact(documents: Documents, name: str) -> bool:
    """The right name does not prove the blobs: faulty memory can change one before the pack is hashed."""
    content = load_file(documents.store, "data", name)
    if content is None or not (pack := read_header(documents.store, documents.key, name, len(content))):
        return False
    view = memoryview(content)
    for blob in pack.blobs:
        sealed = view[blob.offset : blob.offset + blob.length]
        if open_blob(documents.key, bytes.fromhex(blob.id), sealed, blob.uncompressed_length) is None:
            return False
    return True
