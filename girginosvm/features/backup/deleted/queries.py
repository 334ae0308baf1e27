"""Lists the deleted backups, and shows the rules for deletions."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.parsing.units import format_duration
from girginosvm.features.backup.deleted.records import Kind, Rules, load_rules
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row

_SQL: Final = """SELECT b.id, b.created_index, b.kind, b.name, b.vm, ifnull(listed_row ->> 'project', '') AS project,
  d.name AS destination, listed_row ->> 'policy' AS policy, listed_row ->> 'size_bytes' AS size_bytes, taken_at_ms,
  deleted_at_ms, deleted_by, purge_at_ms
FROM deleted_backup b CROSS JOIN destination d ON d.id = b.destination"""
_COLUMNS: Final = {
    **{name: name for name in ("id", "kind", "name", "vm", "project", "destination", "policy", "deleted_by")},
    **{name: f"{name}_ms" for name in ("taken_at", "deleted_at", "purge_at")},
}


class DeletedBackup(msgspec.Struct, frozen=True, kw_only=True):
    """``kind``: `vm`, or `center` for an archive. ``name`` is that of the VM or of the archive. ``taken_at`` is null
    for an archive that no list had. ``purge_at``: when its files are removed; null if this cluster leaves them, as at
    an append-only destination."""

    id: str
    kind: Kind
    name: str
    vm: str
    project: str
    destination: str
    policy: str
    size_bytes: int
    taken_at: str | None
    deleted_at: str
    deleted_by: str
    purge_at: str | None


class DeletedBackups(msgspec.Struct, frozen=True):
    """One page of deleted backups."""

    items: list[DeletedBackup]
    next: str
    applied_index: int


class BackupDeletionRules(msgspec.Struct, frozen=True, kw_only=True):
    """``keep``: how long a backup that is deleted now can be brought back, or `off`. A shorter time, ``next_keep``,
    applies from ``next_keep_at`` on. ``admin_only``: only administrators end a protection, or delete a backup that a
    policy has made."""

    keep: str
    next_keep: str = ""
    next_keep_at: str | None = None
    admin_only: bool


def as_text(keep_ms: int) -> str:
    """Return a time as `backup deletion set --keep-for` takes it."""
    return format_duration(keep_ms // 1000) or "off"


def describe(rules: Rules, now_ms: int) -> BackupDeletionRules:
    """Return the rules as they apply at a log time."""
    delay_ms = rules.delay_ms(now_ms)
    answer = BackupDeletionRules(keep=as_text(delay_ms), admin_only=rules.admin_only)
    if delay_ms == rules.keep_ms:
        return answer
    return msgspec.structs.replace(
        answer, next_keep=as_text(rules.keep_ms), next_keep_at=rfc3339(rules.former_until_ms)
    )


def _to_response(row: Row) -> DeletedBackup:
    times = {name: row[f"{name}_ms"] for name in ("taken_at", "deleted_at", "purge_at")}
    return msgspec.convert(row | {name: rfc3339(ms) if ms else None for name, ms in times.items()}, DeletedBackup)


@action(
    "GET /v1/deleted-backups",
    cli="backup deleted list",
    permission="vmbackup.read",
    summary="List the deleted backups that can be brought back, last deleted first",
    response=DeletedBackups,
    examples=("girginosvm vm backup list --deleted --filter name=web01",),
)
class ListDeletedBackups(ListQuery, frozen=True, kw_only=True):
    """Backups of VMs, and archives of the center at destinations, whether a user or a policy has deleted them."""

    def fetch(self, reader: Reader) -> DeletedBackups:
        request = msgspec.structs.replace(self, sort=self.sort or "-deleted_at")
        sql, indexed = f"SELECT * FROM ({_SQL}) WHERE true", frozenset({"deleted_at"})
        rows, cursor = fetch_page(reader, sql, _COLUMNS, request, indexed_fields=indexed)
        return DeletedBackups([_to_response(row) for row in rows], cursor, reader.applied_index)


@action(
    "GET /v1/backup-deletion",
    cli="backup deletion show",
    permission="vmbackup.read",
    summary="Show how long deleted backups can be brought back, and who may delete",
    response=BackupDeletionRules,
)
class ShowDeletionRules(Query, frozen=True, kw_only=True):
    """A new cluster keeps deleted backups for seven days. A cluster that was upgraded from 0.3.0 removes them at once,
    until you change that with `backup deletion set`."""

    etag_rows = (("deletion_rules", "one"),)

    def fetch(self, reader: Reader) -> BackupDeletionRules:
        return describe(load_rules(reader), reader.log_time_ms)
