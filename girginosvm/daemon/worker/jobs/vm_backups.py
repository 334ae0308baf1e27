"""Writes, deletes and finds backups of VMs."""

from __future__ import annotations

import contextlib
import re
from typing import Final

from msgspec.structs import replace

from girginosvm.backup.restic import errors, locks, program
from girginosvm.backup.restic.repository import Repository, Summary
from girginosvm.backup.stores import open_destination
from girginosvm.backup.stores.destination import Destination
from girginosvm.core.backup.destinations import RecoveryKey, RepositorySpec, Store
from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.backup.vm_jobs import (
    DeleteBackups,
    DeleteRepository,
    FindSnapshot,
    FoundRepository,
    ListRepositories,
    ReadRepositories,
    WriteBackup,
    WrittenBackup,
)
from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.backup.reader import open_disk

# Deletions and scans lose no work when they fail, so they give up sooner than a backup does.
_SHORT_RETRY_S: Final = 30
_PROBE_RETRY_S: Final = 3  # another place may answer at once
_MAX_MANIFEST_BYTES: Final = MIB
_DIRECTORY: Final = re.compile(r"[\w-][\w.-]{0,99}", re.ASCII)
_WRONG_KEY: Final = errors.wrong_key().code


def write_backup(job: WriteBackup, progress: ReportProgress) -> WrittenBackup:
    """See ``WriteBackup``."""
    spec, tag = job.repository, f"backup={job.backup}"
    with open_destination(spec.destination, job.bandwidth_bytes_s) as destination, contextlib.ExitStack() as stack:
        repository = Repository.open(destination.repository(spec.path), spec.password, create=True)
        if job.is_repeated and spec.destination.may_delete:
            repository.forget(snapshot.id for snapshot in repository.snapshots() if tag in snapshot.tags)
            repository.remove_broken_files()  # the earlier attempt may have ended within the file of its snapshot
        disks = {name: stack.enter_context(open_disk(disk)) for name, disk in job.disks.items()}
        summary = repository.write_snapshot(disks, job.files, job.parent, (f"vm={job.vm_name}", tag), progress)
        return replace(describe_written(repository, summary), has_read_all=not summary.is_incremental)


def describe_written(repository: Repository, summary: Summary) -> WrittenBackup:
    """Return the result of a backup or a copy, with the state of the other snapshots. That need not succeed."""
    snapshots, incomplete = None, []
    with contextlib.suppress(HostError):
        snapshots = tuple(sorted(repository.documents.store.list("snapshots")))
        if summary.has_met_loss:
            incomplete = repository.find_incomplete(snapshots)
    sizes = summary.read_bytes, summary.sent_bytes
    return WrittenBackup(summary.snapshot_id, *sizes, snapshots, summary.has_met_loss, tuple(incomplete))


def delete_backups(job: DeleteBackups, progress: ReportProgress) -> str:
    """See ``DeleteBackups``."""
    with open_destination(job.repository.destination, retry_s=_SHORT_RETRY_S) as destination:
        store = destination.repository(job.repository.path)
        for snapshot in job.snapshots:
            store.delete("snapshots", snapshot)
        try:
            if job.frees_space:
                _free_space(destination, job.repository)
        except HostError as error:
            return error.detail
    return ""


def _free_space(destination: Destination, spec: RepositorySpec) -> None:
    store = destination.repository(spec.path)
    if store.list("snapshots"):
        program.prune(store, spec.password, locks.GIVE_WAY_S)
        return
    if store.list("config"):
        locks.wait_for_locks(Repository.open(store, spec.password).documents, locks.GIVE_WAY_S, also_shared=True)
        # The index goes first: after a kill, the next backup must not rely on data that is gone.
        for name in store.list("index"):
            store.delete("index", name)
        destination.delete_tree(f"{spec.path}/data")
        store.delete("config", "")
    destination.delete_tree(spec.path)


def find_snapshot(job: FindSnapshot, progress: ReportProgress) -> bool:
    """See ``FindSnapshot``."""
    with open_destination(job.repository.destination, retry_s=_PROBE_RETRY_S) as destination:
        return job.snapshot in destination.repository(job.repository.path).list("snapshots")


def delete_repository(job: DeleteRepository, progress: ReportProgress) -> bool:
    """See ``DeleteRepository``."""
    with open_destination(job.destination, retry_s=0) as destination:
        has_files = bool(destination.list_files(job.path, recursive=True))
        if has_files or destination.list_directories(job.path):
            destination.delete_tree(job.path)
    return has_files


def list_repositories(job: ListRepositories, progress: ReportProgress) -> list[str]:
    """See ``ListRepositories``."""
    with open_destination(job.destination, retry_s=_SHORT_RETRY_S) as destination:
        return [
            f"{cluster}/vm/{vm}"
            for cluster in filter(_DIRECTORY.fullmatch, destination.list_directories(""))
            for vm in filter(_DIRECTORY.fullmatch, destination.list_directories(f"{cluster}/vm"))
        ]


def read_repositories(job: ReadRepositories, progress: ReportProgress) -> list[FoundRepository]:
    """See ``ReadRepositories``. A destination that fails ends the job; a repository that cannot be read does not."""
    with open_destination(job.destination, retry_s=_SHORT_RETRY_S) as destination:
        return [_read_repository(job, destination.repository(path), path) for path in job.known]


def _read_repository(job: ReadRepositories, store: Store, path: str) -> FoundRepository:
    snapshots = tuple(sorted(store.list("snapshots")))
    new = sorted(set(snapshots).difference(job.known[path]))
    if not new:
        return FoundRepository(path=path, snapshots=snapshots)
    try:
        repository, key = _open_with_any(store, path, job.keys)
    except HostError as error:
        if error.code not in (_WRONG_KEY, errors.DAMAGED):
            raise
        return FoundRepository(path=path, snapshots=snapshots, problem=error.body())
    found = repository.read_from_each(new, job.manifest_name, _MAX_MANIFEST_BYTES)
    manifests = {snapshot: content for snapshot, content in found.items() if isinstance(content, bytes)}
    problem = next((error.body() for error in found.values() if isinstance(error, HostError)), None)
    return FoundRepository(path=path, snapshots=snapshots, key=key, manifests=manifests, problem=problem)


def _open_with_any(store: Store, path: str, keys: tuple[RecoveryKey, ...]) -> tuple[Repository, str]:
    """Each try takes a moment, so the key that the path names comes first."""
    for key in sorted(keys, key=lambda key: not path.endswith(key.id[:8])):
        try:
            return Repository.open(store, key.text, lock_wait_s=_SHORT_RETRY_S), key.id
        except HostError as error:
            if error.code != _WRONG_KEY:
                raise
    raise errors.wrong_key()
