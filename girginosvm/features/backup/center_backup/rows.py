"""Takes the row of an archive out of the list and puts it back, for deleted backups."""

from __future__ import annotations

from typing import Any

from girginosvm.features.backup.center_backup.records import StoredBackup
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


def is_listed(db: Database, destination: str, name: str) -> bool:
    """Whether the list has an archive of this name at a destination, in any state."""
    return bool(db.value("SELECT 1 FROM center_backup WHERE name = ? AND destination = ? LIMIT 1", (name, destination)))


def row_of(tx: Tx, backup: str) -> dict[str, Any]:
    """Return all columns of an archive's row, or none."""
    return tx.one("SELECT * FROM center_backup WHERE id = ?", (backup,)) or {}


def unlist(tx: Tx, backup: str) -> None:
    """Delete the row of an archive. Its file is not touched."""
    tx.execute("DELETE FROM center_backup WHERE id = ?", (backup,))


def relist(tx: Tx, row: dict[str, Any]) -> StoredBackup:
    """Insert a row that ``row_of`` has returned."""
    tx.insert("center_backup", **row)
    return tx.load(StoredBackup, "SELECT * FROM center_backup WHERE id = ?", (row["id"],))[0]
