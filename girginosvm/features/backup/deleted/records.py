"""The rows of deleted backups and of the rules for deletions as records, and the functions that load them."""

from __future__ import annotations

from typing import Any, Literal

import msgspec

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.places import original_of
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.state.records import Database, Record

Kind = Literal["vm", "center"]


class DeletedRow(Record, frozen=True, kw_only=True):
    """A backup of a VM, or an archive of the center, that has left its list but not its destination."""

    id: str
    kind: Kind
    name: str  # of the VM, or of the archive
    vm: str
    project_id: str
    destination: str
    repository: str
    taken_at_ms: int
    purge_at_ms: int
    is_inherited: bool  # it was deleted before the center was restored, or the cluster recovered
    location: str  # of its destination when its time began
    listed_row: str

    @property
    def columns(self) -> dict[str, Any]:
        """The row that it had in its list."""
        return msgspec.json.decode(self.listed_row, type=dict[str, Any])

    @property
    def backup(self) -> StoredBackup:
        """The backup of a VM as it was listed."""
        return msgspec.convert(self.columns, StoredBackup, strict=False)


class Rules(Record, frozen=True, kw_only=True):
    """How backups are deleted. The defaults hold below feature level 4."""

    keep_ms: int = 0
    former_keep_ms: int = 0  # a longer time, which still applies until ``former_until_ms``
    former_until_ms: int = 0
    admin_only: bool = False
    has_begun: bool = True  # the cluster has or had a destination

    def delay_ms(self, now_ms: int) -> int:
        """Return how long a backup that is deleted now can be brought back."""
        return max(self.keep_ms, self.former_keep_ms if now_ms < self.former_until_ms else 0)


def load_rules(db: Database) -> Rules:
    """Return the cluster's rules for deletions."""
    return db.load_one(Rules, "SELECT * FROM deletion_rules") or Rules()


def find_deleted(db: Database, backup: str) -> DeletedRow | None:
    """Return the deleted backup with this ID, or None."""
    return db.load_one(DeletedRow, "SELECT * FROM deleted_backup WHERE id = ?", (backup,))


def get_deleted(db: Database, backup: str) -> DeletedRow:
    """Return a deleted backup. Raises NotFound ``deleted-backup-missing``."""
    row = find_deleted(db, backup)
    if row is None:
        detail = phrase("there is no deleted backup {backup} that could be brought back", backup=backup)
        raise NotFound("deleted-backup-missing", detail, hint="girginosvm vm backup list --deleted")
    return row


def refuse_deleted(db: Database, text: str) -> None:
    """Raise NotFound, with the way back, if a text is the ID of a deleted backup or at least 8 characters of it."""
    prefix, sql = text.strip().lower(), "SELECT min(id) FROM deleted_backup WHERE kind = 'vm' AND id >= ? AND id < ?"
    if len(prefix) >= 8 and db.has_table("deleted_backup") and (backup := db.value(sql, (prefix, f"{prefix}g"))):
        hint = phrase("to bring it back: girginosvm vm backup undelete {backup}", backup=backup)
        raise NotFound("vm-backup-missing", phrase("backup {backup} was deleted", backup=backup), hint=hint)


def deleted_in(db: Database, destination: str, repository: str) -> list[DeletedRow]:
    """Return the deleted backups in one repository. The archives of the center have an empty one."""
    sql = "SELECT * FROM deleted_backup WHERE destination = ? AND repository = ? ORDER BY taken_at_ms, id"
    return db.load(DeletedRow, sql, (destination, repository))


def deleted_places(db: Database, destination: str, vm: str, taken_at_ms: int, original: str) -> list[DeletedRow]:
    """Return the deleted places that a backup has at a destination, in any repository."""
    sql = "SELECT * FROM deleted_backup WHERE vm = ? AND taken_at_ms = ? AND +destination = ? ORDER BY id"
    rows = db.load(DeletedRow, sql, (vm, taken_at_ms, destination))
    return [row for row in rows if original_of(db, row.id) == original]


def has_damaged_deletions(db: Database, destination: str, repository: str) -> bool:
    """Whether a repository still has a damaged backup that was deleted. restic refuses to prune beside it."""
    return any(row.backup.damage for row in deleted_in(db, destination, repository))


def find_deleted_archive(db: Database, destination: str, name: str) -> DeletedRow | None:
    """Return the deleted archive of the center with this name at a destination, or None."""
    sql = "SELECT * FROM deleted_backup WHERE destination = ? AND repository = '' AND name = ? ORDER BY id LIMIT 1"
    return db.load_one(DeletedRow, sql, (destination, name))


def keys_at(db: Database, destination: str) -> list[str]:
    """Return the recovery keys of all listed and deleted backups at a destination."""
    tables = ("deleted_backup", "vm_backup", "center_backup")
    keys = " UNION ".join(f"SELECT key FROM {table} WHERE destination = ?1" for table in tables)
    return db.column(f"{keys} ORDER BY 1", (destination,))


def is_being_purged(db: Database, backup: str) -> bool:
    """Whether a node is removing the files of a deleted backup."""
    sql = "SELECT 1 FROM vm_backup WHERE id = ?1 UNION ALL SELECT 1 FROM center_backup WHERE id = ?1 LIMIT 1"
    return bool(db.value(sql, (backup,)))


def resolve(db: Database, text: str) -> str | None:
    """Return the ID if a deleted backup has it."""
    return text if find_deleted(db, text) else None
