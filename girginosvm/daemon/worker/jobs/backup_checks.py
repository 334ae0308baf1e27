"""Verifies, repairs and prunes repositories."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from girginosvm.backup.restic import errors, locks, program, verification
from girginosvm.backup.restic.repository import Repository
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.check_jobs import (
    PARTS,
    WHOLE,
    Examination,
    ExamineRepository,
    PruneRepository,
    ReadSnapshot,
    RepairRepository,
)
from girginosvm.core.backup.destinations import RepositorySpec, Store
from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.errors import HostError

_RETRY_S: Final = 60  # a check that fails is repeated later, and other repositories wait for their turn


def examine_repository(job: ExamineRepository, progress: ReportProgress) -> Examination:
    """See ``ExamineRepository``."""
    password = job.repository.password
    with _open_store(job.repository) as store:
        try:
            Repository.open(store, password)
        except HostError as error:
            if error.code != errors.DAMAGED:
                raise
            return Examination(damaged=job.snapshots)  # without a key file, nothing can be read or repaired
        with suppress(HostError):  # restic cannot work beside a damaged key file or config, and this replaces them
            Repository.open(store, password, create=True)
        subset = (1, 1) if job.part == WHOLE else (job.part, PARTS)
        found = verification.examine(store, password, job.snapshots, subset, progress)
    return Examination(tuple(found.damaged_snapshots), tuple(found.broken_packs), found.complaint is not None)


def read_snapshot(job: ReadSnapshot, progress: ReportProgress) -> bool:
    """See ``ReadSnapshot``."""
    with _open_store(job.repository) as store:
        try:
            verification.read_snapshot(store, job.repository.password, job.snapshot, progress)
        except HostError as error:
            if error.code != errors.DAMAGED:
                raise
            return False
    return True


def repair_repository(job: RepairRepository, progress: ReportProgress) -> tuple[str, ...]:
    """See ``RepairRepository``."""
    with _open_store(job.repository) as store:
        return tuple(verification.repair(store, job.repository.password, job.snapshots, job.broken_packs))


def prune_repository(job: PruneRepository, progress: ReportProgress) -> None:
    """See ``PruneRepository``."""
    with _open_store(job.repository) as store:
        program.prune(store, job.repository.password, locks.GIVE_WAY_S)


@contextmanager
def _open_store(spec: RepositorySpec) -> Iterator[Store]:
    with open_destination(spec.destination, retry_s=_RETRY_S) as destination:
        yield destination.repository(spec.path)
