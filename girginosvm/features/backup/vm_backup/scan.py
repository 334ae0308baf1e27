"""Compares the repositories at a destination with the list of backups, and reports the differences in batches."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from functools import partial
from typing import Final

import msgspec

from girginosvm.core import codec
from girginosvm.core.backup.vm_jobs import FoundRepository, ListRepositories, ReadRepositories
from girginosvm.core.errors import HostError, Invalid, NotFound, PreconditionFailed, as_problem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.deleted.records import deleted_in, find_deleted
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.service import load_destination, load_keys
from girginosvm.features.backup.vm_backup.manifest import MANIFEST_FILE, decode_manifest
from girginosvm.features.backup.vm_backup.records import BackupScan, StoredBackup, backups_in, find_backup
from girginosvm.features.backup.vm_backup.reporting import deliver
from girginosvm.features.backup.vm_backup.reports import CompleteBackup, Failure
from girginosvm.features.backup.vm_backup.scan_commands import MAX_ROWS, ReportScan
from girginosvm.features.backup.vm_backup.service import NOT_FOUND, has_lost_its_node, needed_node
from girginosvm.features.backup.vm_deletion.reading import compare_records
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

_REPOSITORIES_IN_A_JOB: Final = 25
_MAX_REPORT_BYTES: Final = codec.MAX_COMMAND_BYTES // 2


async def scan_destination(context: NodeContext, scan: BackupScan) -> None:
    """Carry out a scan and report its end. It can be repeated."""
    with contextlib.suppress(PreconditionFailed):
        scanner, failure = _Scanner(context, scan), None
        try:
            await scanner.run()
        except Exception as error:
            failure = Failure.of(as_problem(error))
        await deliver(context, scanner.report(is_last=True, failure=failure))


class _Scanner:
    def __init__(self, context: NodeContext, scan: BackupScan) -> None:
        self._context = context
        self._scan = scan
        self._unreadable: dict[str, tuple[str, Message | str]] = {}  # error code and reason, by repository
        self._missing: list[tuple[int, str, str]] = []  # time, ID and snapshot
        self._is_empty = True  # no repository has a snapshot
        self.report = partial(ReportScan, destination=scan.destination, node=scan.node, scan=scan.created_index)

    async def run(self) -> None:
        """Raises at the end if the destination has lost all backups, or if some repositories could not be read."""
        context = self._context
        destination, keys = await load_destination(context, self._scan.destination), await load_keys(context)
        found = await context.workers.run(ListRepositories(destination))
        await compare_records(context, self._scan.destination)  # first, so that no deleted VM looks wanted meanwhile
        paths = sorted({*found, *await context.read(self._load_paths)})
        for start in range(0, len(paths), _REPOSITORIES_IN_A_JOB):
            # Read before the destination is, so that a backup that is completed meanwhile does not count as missing.
            listed = await context.read(partial(self._load_backups, paths[start : start + _REPOSITORIES_IN_A_JOB]))
            known = await context.read(partial(_known_snapshots, listed))
            job = ReadRepositories(destination=destination, keys=keys, known=known, manifest_name=MANIFEST_FILE)
            await self._report_differences(listed, await context.workers.run(job))
        # The newest first, and after all that was found: whether a backup is lost depends on the later ones.
        missing = await context.read(self._still_missing)
        loss = await context.read(lambda reader: _loss_of_all(reader, missing)) if self._is_empty else None
        failure = Failure.of(loss) if loss else None
        for start in range(0, len(missing), MAX_ROWS):
            await deliver(context, self.report(missing=tuple(missing[start : start + MAX_ROWS]), failure=failure))
        if loss:
            raise loss
        if self._unreadable:
            path, (code, reason) = next(iter(self._unreadable.items()))
            detail = phrase(
                "repositories that could not be read: {count}; the backups in all others are listed. {path}: {reason}",
                count=len(self._unreadable),
                path=path,
                reason=reason,
            )
            raise HostError(code, detail)

    def _load_paths(self, reader: Reader) -> list[str]:
        sql = (
            "SELECT repository FROM vm_backup WHERE destination = ?1 "
            "UNION SELECT repository FROM deleted_backup WHERE destination = ?1 AND repository <> ''"
        )
        return reader.column(sql, (self._scan.destination,))

    def _load_backups(self, paths: list[str], reader: Reader) -> dict[str, list[StoredBackup]]:
        """Return the listed and the deleted backups."""
        destination = self._scan.destination
        return {
            path: backups_in(reader, destination, path) + [row.backup for row in deleted_in(reader, destination, path)]
            for path in paths
        }

    async def _report_differences(self, listed: dict[str, list[StoredBackup]], found: list[FoundRepository]) -> None:
        new = [backup for repository in found for backup in _last_attempts_first(self._new_backups(repository))]
        for batch in _batches(new):
            await deliver(self._context, self.report(found=batch))
        seen = {each.path: set(each.snapshots) for each in found}
        self._is_empty = self._is_empty and not any(seen.values())
        unseen = [row for path, snapshots in seen.items() for row in listed[path] if row.snapshot not in snapshots]
        own = await self._context.read(
            lambda reader: [row for row in unseen if needed_node(reader, row) in ("", self._scan.node)]
        )
        self._missing += [(row.taken_at_ms, row.id, row.snapshot) for row in own]

    def _still_missing(self, reader: Reader) -> list[str]:
        """This scan or a copy may have given a backup another snapshot meanwhile."""
        return [
            backup
            for _, backup, snapshot in sorted(self._missing, reverse=True)
            if (row := find_backup(reader, backup)) is None or row.snapshot == snapshot
        ]

    def _new_backups(self, repository: FoundRepository) -> Iterator[CompleteBackup]:
        if (problem := repository.problem) is not None:
            self._unreadable[repository.path] = problem.code, problem.detail_message or problem.detail
        for snapshot, content in repository.manifests.items():
            try:
                yield _to_backup(repository, snapshot, content)
            except Invalid as error:
                self._unreadable[repository.path] = error.code, error.cause


def _no_loss(reader: Reader, missing: list[str]) -> NotFound | None:
    return None


@since(level=5, before=_no_loss)
def _loss_of_all(reader: Reader, missing: list[str]) -> NotFound | None:
    """Return the error for an empty destination, unless the list expects nothing there either.

    The own disk of this node says nothing about the backups of a host that was removed.
    """
    rows = [row for backup in missing if (row := find_backup(reader, backup))]
    rows = [row for row in rows if not (row.deleter or has_lost_its_node(reader, row))]
    if not rows:
        return None
    detail = phrase(
        "destination {name} has no backup of any VM, but the list has {count} there, now marked as damaged; "
        "bring its files back and scan again, or delete these backups if they are lost",
        name=get_destination(reader, rows[0].destination).name,
        count=len(rows),
    )
    return NotFound("vm-backup-missing", detail)


def _known_snapshots(listed: dict[str, list[StoredBackup]], reader: Reader) -> dict[str, tuple[str, ...]]:
    """A backup that has lost its node is reported again, so that it gets the one that has found it.

    So is one that the last scan has not found, and one that was deleted before the center was restored.
    """

    def is_known(row: StoredBackup) -> bool:
        if deleted := find_deleted(reader, row.id):
            return not deleted.is_inherited
        return row.damage != NOT_FOUND and not has_lost_its_node(reader, row)

    return {path: tuple(row.snapshot for row in backups if is_known(row)) for path, backups in listed.items()}


def _to_backup(repository: FoundRepository, snapshot: str, content: bytes) -> CompleteBackup:
    manifest = decode_manifest(content)
    if repository.path.partition(".")[0] != f"{manifest.cluster}/vm/{manifest.vm.id}":
        raise Invalid(
            "backup-unusable", phrase("the repository contains a backup of another VM: {name}", name=manifest.vm.name)
        )
    return CompleteBackup(
        id=manifest.backup,
        cluster=manifest.cluster,
        repository=repository.path,
        key=repository.key,
        snapshot=snapshot,
        taken_at_ms=manifest.taken_at_ms,
        consistency=manifest.consistency,
        spec=manifest.vm,
    )


def _last_attempts_first(backups: Iterator[CompleteBackup]) -> list[CompleteBackup]:
    """Of several snapshots with one ID, the list takes the first. Only the last attempt can have been reported."""
    by_id: dict[str, list[CompleteBackup]] = {}
    for backup in sorted(backups, key=lambda backup: backup.taken_at_ms):
        by_id.setdefault(backup.id, []).append(backup)
    return [backup for attempts in by_id.values() for backup in reversed(attempts)]


def _batches(backups: list[CompleteBackup]) -> Iterator[tuple[CompleteBackup, ...]]:
    """Split backups into reports that fit into a log entry."""
    batch: list[CompleteBackup] = []
    batch_bytes = 0
    for backup in backups:
        size = len(msgspec.msgpack.encode(backup))
        if batch and (len(batch) == MAX_ROWS or batch_bytes + size > _MAX_REPORT_BYTES):
            yield tuple(batch)
            batch, batch_bytes = [], 0
        batch.append(backup)
        batch_bytes += size
    if batch:
        yield tuple(batch)
