"""Loads saved SSH keys."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

MAX_SAVED_KEYS: Final = 50
MAX_NAME_LENGTH: Final = 63


class SavedKey(Record, frozen=True, kw_only=True):
    """``public_key`` is a line of authorized_keys, and ``fingerprint`` is as `ssh-keygen -l` shows it."""

    id: str
    name: str
    public_key: str
    fingerprint: str
    created_by: str
    created_at_ms: int


def keys_of(db: Database, customer: str, user: str = "") -> list[SavedKey]:
    """Return the keys that the users of a customer share, or without a customer those of an operator, by name."""
    sql = "SELECT * FROM ssh_key WHERE customer = ? AND user = ? ORDER BY name, id"
    return db.load(SavedKey, sql, (customer, user))


def get_key(db: Database, customer: str, key: str, user: str = "") -> SavedKey:
    """Return the key of a customer or an operator that has this ID. Raises NotFound ``ssh-key-missing``."""
    sql = "SELECT * FROM ssh_key WHERE id = ? AND customer = ? AND user = ?"
    found = db.load_one(SavedKey, sql, (key, customer, user))
    if found is None:
        raise NotFound("ssh-key-missing", phrase("there is no such SSH key"))
    return found


def find_own_key(db: Database, user: str, name_or_id: str) -> SavedKey:
    """Return the key of an operator that has this name or ID. Raises NotFound ``ssh-key-missing``."""
    found = next((key for key in keys_of(db, "", user) if name_or_id in (key.id, key.name)), None)
    if found is None:
        detail = phrase("you have saved no SSH key named {name}", name=name_or_id)
        raise NotFound("ssh-key-missing", detail, hint="girginosvm user ssh-key list")
    return found


def delete_keys_of(tx: Tx, user: str) -> None:
    """Delete the keys of an operator whose account is deleted, or of an API token that is revoked."""
    tx.execute("DELETE FROM ssh_key WHERE customer = '' AND user = ?", (user,))
