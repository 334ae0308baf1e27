"""What was asked for together with a backup: that it is verified, or that it shares no data with earlier ones."""

from __future__ import annotations

from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


def add_wish(tx: Tx, backup: str, *, verify: bool, is_full: bool = False) -> None:
    """Record the wishes for a backup that was just requested. Below feature level 4 there are none."""
    if verify or is_full:
        tx.insert("backup_wish", backup=backup, verify=int(verify), is_full=int(is_full))


def is_full(db: Database, backup: str) -> bool:
    """Whether a backup that is being made has to begin a new repository."""
    return bool(db.value("SELECT is_full FROM backup_wish WHERE backup = ?", (backup,)))


def waits_for_verification(db: Database, backup: str) -> bool:
    """Whether a backup is to be verified, and that has not begun."""
    return bool(db.value("SELECT verify FROM backup_wish WHERE backup = ?", (backup,)))
