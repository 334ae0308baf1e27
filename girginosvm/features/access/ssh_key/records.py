"""Loads saved SSH keys."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database, Record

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


def keys_of(db: Database, customer: str) -> list[SavedKey]:
    """Return the keys that the users of a customer share, by name."""
    return db.load(SavedKey, "SELECT * FROM ssh_key WHERE customer = ? AND user = '' ORDER BY name, id", (customer,))


def get_key(db: Database, customer: str, key: str) -> SavedKey:
    """Return the key of a customer that has this ID. Raises NotFound ``ssh-key-missing``."""
    found = db.load_one(SavedKey, "SELECT * FROM ssh_key WHERE id = ? AND customer = ? AND user = ''", (key, customer))
    if found is None:
        raise NotFound("ssh-key-missing", phrase("there is no such SSH key"))
    return found
