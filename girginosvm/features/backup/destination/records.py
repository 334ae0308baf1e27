"""The rows of destinations and recovery keys as records."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.backup.destinations import DestinationKind, DestinationMode, DestinationSettings
from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database, Record

# ``first`` and ``rotated`` keys were made by this cluster. The others only read backups of other clusters.
KeyOrigin = Literal["first", "rotated", "added", "joined"]


class StoredDestination(
    Record, frozen=True, kw_only=True, rename={"settings_json": "settings", "secrets_json": "secrets"}
):
    """A destination. Each of its secrets is encrypted with the cluster key."""

    id: str
    name: str
    kind: DestinationKind
    settings_json: str
    secrets_json: str
    created_at_ms: int

    @property
    def settings(self) -> DestinationSettings:
        """What is no secret."""
        return msgspec.json.decode(self.settings_json, type=DestinationSettings)

    @property
    def sealed_secrets(self) -> dict[str, str]:
        """The encrypted secrets by their names."""
        return msgspec.json.decode(self.secrets_json, type=dict[str, str])

    @property
    def mode(self) -> DestinationMode:
        """What the cluster may do there."""
        return self.settings.mode

    @property
    def is_on_own_disk(self) -> bool:
        """Whether it is a directory that is on no network file system, so that each node may have another one."""
        return self.kind == "local" and not self.settings.shared


class StoredKey(Record, frozen=True, kw_only=True):
    """A recovery key. New backups use the current one."""

    id: str
    created_index: int
    sealed_text: str
    is_current: bool
    origin: KeyOrigin
    created_at_ms: int
    confirmed_at_ms: int

    @property
    def repository_suffix(self) -> str:
        """What is appended to the names of its repositories."""
        return "" if self.origin == "first" else f".{self.id[:8]}"


def find_destination(db: Database, text: str) -> StoredDestination | None:
    """Return the destination with this ID or name, or None."""
    sql = "SELECT * FROM destination WHERE id = ?1 OR name = ?1 ORDER BY id != ?1, id"
    return db.load_one(StoredDestination, sql, (text,))


def get_destination(db: Database, destination: str) -> StoredDestination:
    """Return a destination. Raises NotFound if there is none."""
    row = find_destination(db, destination)
    if row is None:
        detail = phrase("there is no destination {destination}", destination=destination)
        raise NotFound("destination-missing", detail, hint="girginosvm backup destination list")
    return row


def all_destinations(db: Database) -> list[StoredDestination]:
    """Return all destinations, by name."""
    return db.load(StoredDestination, "SELECT * FROM destination ORDER BY name")


def all_keys(db: Database) -> list[StoredKey]:
    """Return all keys: the current one first, then the newest."""
    return db.load(StoredKey, "SELECT * FROM backup_key ORDER BY is_current DESC, created_index DESC, id")


def current_key(db: Database) -> StoredKey | None:
    """Return the key of new backups, or None before the first was needed."""
    return db.load_one(StoredKey, "SELECT * FROM backup_key WHERE is_current")


def get_key(db: Database, key: str) -> StoredKey:
    """Return the key with this ID. Raises NotFound if there is none."""
    row = db.load_one(StoredKey, "SELECT * FROM backup_key WHERE id = ?", (key,))
    if row is None:
        detail = phrase("the cluster does not have the recovery key {key}", key=key)
        raise NotFound("recovery-key-missing", detail, hint="girginosvm backup key list")
    return row
