"""Looks at the second destination before a copy: it may be another disk by now, or may have lost files."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from functools import partial
from typing import Final

from girginosvm.core.backup.destinations import RecoveryKey
from girginosvm.core.backup.vm_jobs import FoundRepository, ReadRepositories
from girginosvm.core.errors import Invalid
from girginosvm.features.backup.center_backup.presence import unlist_missing_archives
from girginosvm.features.backup.copies.records import Copy, listed_archives, listed_copies, listed_repositories
from girginosvm.features.backup.copies.target_report import FoundCopy, ReportCopyTarget
from girginosvm.features.backup.deleted.records import deleted_in
from girginosvm.features.backup.destination.service import load_destination, load_keys
from girginosvm.features.backup.vm_backup.losses import MAX_LOSSES, ReportLostBackups
from girginosvm.features.backup.vm_backup.manifest import MANIFEST_FILE, decode_manifest
from girginosvm.features.backup.vm_backup.places import original_of
from girginosvm.features.backup.vm_backup.records import StoredBackup, backups_in
from girginosvm.features.backup.vm_backup.reporting import deliver
from girginosvm.features.backup.vm_backup.service import NOT_FOUND
from girginosvm.features.backup.vm_deletion.reading import compare_records
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader

_REPOSITORIES_IN_A_JOB: Final = 25
_REPORT_LEVEL: Final = 5


async def compare_archives(context: NodeContext, copy: Copy) -> set[str]:
    """Take the archives that the second destination lacks off its list, and return their names."""
    rows = await context.read(partial(listed_archives, copy=copy))
    return {row.name for row in await unlist_missing_archives(context, copy.destination, rows)}


async def compare_backups(context: NodeContext, copy: Copy) -> None:
    """Let the list say which of the request's backups the second destination has now. Raises if it does not answer."""
    if not copy.policy:  # another disk also lacks the records of deleted VMs
        await compare_records(context, copy.destination)
    paths = await context.read(partial(listed_repositories, copy=copy))
    for start in range(0, len(paths), _REPOSITORIES_IN_A_JOB):
        some = paths[start : start + _REPOSITORIES_IN_A_JOB]
        # Read before the destination is, so that a backup that is completed meanwhile does not count as missing.
        rows = await context.read(partial(listed_copies, copy=copy, repositories=some))
        snapshots = await _find_snapshots(context, copy, rows)
        found = [
            FoundCopy(row.id, snapshots[row.id])
            for row in rows
            if row.id in snapshots and (row.damage == NOT_FOUND or row.snapshot != snapshots[row.id])
        ]
        missing = [row.id for row in reversed(rows) if row.id not in snapshots and not row.damage]
        await _report(context, copy, found, missing)


async def _find_snapshots(context: NodeContext, copy: Copy, rows: list[StoredBackup]) -> dict[str, str]:
    """Return the snapshot of each row that is there. On another disk, the same backup has another one.

    As a rule the names of the files answer that. Only a repository that lacks a listed name is opened.
    """
    listing = await _read(context, copy, {row.repository for row in rows}, keys=())
    present = {(each.path, snapshot) for each in listing for snapshot in each.snapshots}
    snapshots = {row.id: row.snapshot for row in rows if (row.repository, row.snapshot) in present}
    unseen = [row for row in rows if row.id not in snapshots]
    paths = {row.repository for row in unseen} & {each.path for each in listing if each.snapshots}
    if paths:
        others = dict(_identify(await _read(context, copy, paths, await load_keys(context))))
        originals = await context.read(lambda reader: [original_of(reader, row.id) for row in unseen])
        for row, original in zip(unseen, originals, strict=True):
            if snapshot := others.get((row.repository, original, row.taken_at_ms)):
                snapshots[row.id] = snapshot
    return snapshots


async def _read(
    context: NodeContext, copy: Copy, paths: set[str], keys: tuple[RecoveryKey, ...]
) -> list[FoundRepository]:
    """Without keys, the worker only lists the snapshots."""

    def load_known(reader: Reader) -> dict[str, tuple[str, ...]]:
        known = {}
        for path in sorted(paths):
            deleted = [row.backup for row in deleted_in(reader, copy.destination, path)]
            known[path] = tuple(row.snapshot for row in backups_in(reader, copy.destination, path) + deleted)
        return known

    if not paths:
        return []
    destination, known = await load_destination(context, copy.destination), await context.read(load_known)
    job = ReadRepositories(destination=destination, keys=keys, known=known, manifest_name=MANIFEST_FILE)
    return await context.workers.run(job, operation=copy.operation)


def _identify(found: list[FoundRepository]) -> Iterator[tuple[tuple[str, str, int], str]]:
    """Yield repository, ID and time of each backup that was read, with its snapshot."""
    for repository in found:
        for snapshot, content in repository.manifests.items():
            with contextlib.suppress(Invalid):
                manifest = decode_manifest(content)
                yield (repository.path, manifest.backup, manifest.taken_at_ms), snapshot


async def _report(context: NodeContext, copy: Copy, found: list[FoundCopy], missing: list[str]) -> None:
    """Below feature level 5, a backup with another snapshot counts as lost until its copy has found it."""
    if await context.read(lambda reader: reader.level) < _REPORT_LEVEL:
        for ids in _batches([*missing, *(each.id for each in found)]):
            await deliver(context, ReportLostBackups(destination=copy.destination, node=copy.node, missing=ids))
        return
    for copies in _batches(found):
        await deliver(context, ReportCopyTarget(copy=copy.operation, node=copy.node, found=copies))
    for ids in _batches(missing):
        await deliver(context, ReportCopyTarget(copy=copy.operation, node=copy.node, missing=ids))


def _batches[T](items: list[T]) -> Iterator[tuple[T, ...]]:
    return (tuple(items[start : start + MAX_LOSSES]) for start in range(0, len(items), MAX_LOSSES))
