"""The jobs that verify, repair and prune a repository."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.core.backup.jobs import Job

PARTS: Final = 4  # a weekly check reads one of so many parts of a repository
WHOLE: Final = 0  # in place of the number of a part
ONE_BACKUP: Final = -1  # in its place, too: only the data of one backup, unless that is damaged


class Examination(msgspec.Struct, frozen=True):
    """``damaged`` has IDs of snapshots. A repair may find that some of them can be saved."""

    damaged: tuple[str, ...] = ()
    broken_packs: tuple[str, ...] = ()
    needs_repair: bool = False


class ExamineRepository(Job[Examination], frozen=True, kw_only=True):
    """Check that the snapshots have all their chunks, and read a part of the data, or all of it."""

    function = "backup_checks.examine_repository"

    repository: RepositorySpec
    snapshots: tuple[str, ...]
    part: int


class ReadSnapshot(Job[bool], frozen=True, kw_only=True):
    """Read all data of one snapshot, as a restore would. The result says whether it is intact."""

    function = "backup_checks.read_snapshot"

    repository: RepositorySpec
    snapshot: str


class RepairRepository(Job[tuple[str, ...]], frozen=True, kw_only=True):
    """Remove what is damaged, so that no new backup relies on it. The result is the snapshots that stay damaged."""

    function = "backup_checks.repair_repository"

    repository: RepositorySpec
    snapshots: tuple[str, ...]
    broken_packs: tuple[str, ...]


class PruneRepository(Job[None], frozen=True, kw_only=True):
    """Free the data that no snapshot needs."""

    function = "backup_checks.prune_repository"

    repository: RepositorySpec
