"""The rows of destinations and recovery keys as records."""

from __future__ import annotations

import hashlib
from typing import Literal

import msgspec

from girginosvm.core.backup.destinations import Deletion, DestinationKind, DestinationMode, DestinationSettings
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
        """What is not secret."""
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
    def revision(self) -> str:
        """A text that changes with the settings. A report has it, since it is valid only for these."""
        return hashlib.sha256(self.settings_json.encode()).hexdigest()[:16]

    @property
    def is_on_own_disk(self) -> bool:
        """Whether it is a directory that is on no network file system, so that each node may have another one."""
        return self.kind == "local" and not self.settings.shared


class Space(Record, frozen=True, kw_only=True):
    """The last measurement of a destination. ``node`` is empty unless each node has a directory of its own."""

    node: str
    used_bytes: int
    free_bytes: int | None
    measured_at_ms: int


class DeletionTest(Record, frozen=True, kw_only=True):
    """What the server of an append-only destination has last done with the deletion of a test file."""

    result: Deletion
    tested_at_ms: int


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


def space_of(db: Database, destination: str) -> list[Space]:
    """Return the measurements of a destination: one, or one of each node, or none yet."""
    return db.load(Space, "SELECT * FROM destination_space WHERE destination = ? ORDER BY node", (destination,))


def deletion_test_of(db: Database, destination: str) -> DeletionTest | None:
    """Return the last test of a deletion with the present settings, or None."""
    return db.load_one(DeletionTest, "SELECT * FROM destination_deletion WHERE destination = ?", (destination,))


def clusters_with_backups(db: Database, destination: str, node: str = "") -> tuple[str, ...]:
    """Return the clusters that have intact backups at a destination. With a node, only those on its own disk."""
    sql = """SELECT cluster FROM vm_backup
WHERE destination = ?1 AND ?2 IN ('', node) AND snapshot <> '' AND damage = ''
UNION SELECT cluster FROM center_backup WHERE destination = ?1 AND ?2 IN ('', node) AND state = 'ready'"""
    return tuple(db.column(sql, (destination, node)))


def all_keys(db: Database) -> list[StoredKey]:
    """Return all keys: the current one first, then the newest."""
    return db.load(StoredKey, "SELECT * FROM backup_key ORDER BY is_current DESC, created_index DESC, id")


def current_key(db: Database) -> StoredKey | None:
    """Return the key of new backups, or None before the first was needed."""
    return db.load_one(StoredKey, "SELECT * FROM backup_key WHERE is_current")


def waiting_key(db: Database) -> StoredKey | None:
    """Return the key of a rotation that takes effect when the key is confirmed, or None."""
    sql = """SELECT * FROM backup_key WHERE origin = 'rotated' AND NOT confirmed_at_ms
AND created_index > (SELECT created_index FROM backup_key WHERE is_current) ORDER BY created_index DESC, id LIMIT 1"""
    return db.load_one(StoredKey, sql)


def confirms_first(db: Database) -> bool:
    """Whether a rotated key is used only after its confirmation."""
    return db.one("SELECT 1 FROM backup_key_rule") is not None


def get_key(db: Database, key: str) -> StoredKey:
    """Return the key with this ID. Raises NotFound if there is none."""
    row = db.load_one(StoredKey, "SELECT * FROM backup_key WHERE id = ?", (key,))
    if row is None:
        detail = phrase("the cluster does not have the recovery key {key}", key=key)
        raise NotFound("recovery-key-missing", detail, hint="girginosvm backup key list")
    return row
