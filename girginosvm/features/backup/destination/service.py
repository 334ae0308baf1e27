"""Gives other features destinations and recovery keys, with their secrets decrypted."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated

import msgspec

from girginosvm.core.backup.destinations import DestinationSettings, DestinationSpec, RecoveryKey, restriction
from girginosvm.core.backup.recovery_keys import generate_key, key_id
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.destination import records
from girginosvm.features.backup.destination.key_commands import StoreRecoveryKey
from girginosvm.features.backup.destination.records import KeyOrigin, StoredDestination, StoredKey
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

DestinationRef = Annotated[
    str, field("Destination, by name or ID.", resource="destination", min_length=1, max_length=63)
]


def may_write(db: Database, destination: str) -> bool:
    """Whether the cluster may add backups and archives at a destination: it is not read-only."""
    return records.get_destination(db, destination).settings.may_write


def may_delete(db: Database, destination: str) -> bool:
    """Whether the cluster may delete, prune and repair at a destination: it is neither read-only nor append-only."""
    return records.get_destination(db, destination).settings.may_delete


def require_writable(db: Database, destination: str) -> None:
    """Raise Conflict ``destination-restricted`` for a read-only destination.

    No destination has a mode below feature level 4, so commands of all versions can call this.
    """
    if not may_write(db, destination):
        raise _restricted(records.get_destination(db, destination))


def require_deletable(db: Database, destination: str) -> None:
    """Raise Conflict ``destination-restricted`` for a read-only or append-only destination, in all versions."""
    if not may_delete(db, destination):
        raise _restricted(records.get_destination(db, destination))


def _restricted(row: StoredDestination) -> Conflict:
    hint = f"girginosvm backup destination show {row.name}"
    return Conflict("destination-restricted", restriction(row.name, row.mode), hint=hint)


def require_mode_allowed(db: Database, settings: DestinationSettings) -> None:
    """Raise Conflict ``cluster-rehearsal`` if a rehearsal could write to a destination with these settings.

    That holds for every place, since one of the original can have many addresses.
    """
    if settings.may_write and is_rehearsal(db):
        raise Conflict(
            "cluster-rehearsal",
            phrase("this cluster is a rehearsal, so all its destinations stay read-only"),
            hint=phrase("to read a further destination, add it with --read-only"),
        )


def make_read_only(tx: Tx, destination: str) -> None:
    """Let the cluster change nothing at a destination from now on. Only a command of feature level 4 may call this."""
    row = records.get_destination(tx, destination)
    store_settings(tx, row, msgspec.structs.replace(row.settings, read_only=True))


def store_settings(tx: Tx, row: StoredDestination, settings: DestinationSettings) -> None:
    """Change the settings of a destination. What is known about the former place or key is forgotten."""
    tx.execute("UPDATE destination SET settings = ? WHERE id = ?", (msgspec.json.encode(settings).decode(), row.id))
    if settings.location != row.settings.location or settings.shared != row.settings.shared:
        tx.execute("DELETE FROM destination_space WHERE destination = ?", (row.id,))
        tx.execute("DELETE FROM destination_contact WHERE destination = ?", (row.id,))
    if msgspec.structs.replace(row.settings, has_marker=settings.has_marker) != settings:
        tx.execute("DELETE FROM destination_deletion WHERE destination = ?", (row.id,))
    if settings.mode != row.mode:
        kind = f"destination.{settings.mode}"
        tx.event(kind, "destination", row.id, event_text(kind, name=row.name))


@since(level=4, before=lambda db, settings: msgspec.structs.replace(settings, has_marker=False))
def storable(db: Database, settings: DestinationSettings) -> DestinationSettings:
    """Return the settings, without the marker below feature level 4. The first measurement finds it again."""
    return settings


async def load_destination(context: NodeContext, destination: str) -> DestinationSpec:
    """Return a destination for a worker. Raises NotFound ``destination-missing``."""
    row = await context.read(lambda reader: records.get_destination(reader, destination))
    return on_this_node(context, to_spec(row, context.decrypt))


def on_this_node(context: NodeContext, spec: DestinationSpec) -> DestinationSpec:
    """Return a destination with the directory in which the workers of this node count their connections to it."""
    directory = context.settings.runtime_path("connections", spec.id or "new")
    return msgspec.structs.replace(spec, connections_directory=str(directory))


def to_spec(row: StoredDestination, decrypt: Callable[[str], str]) -> DestinationSpec:
    """Return a destination with its secrets in plain text."""
    plain = {name: decrypt(text) for name, text in row.sealed_secrets.items()}
    return DestinationSpec(id=row.id, name=row.name, secrets=plain, **msgspec.structs.asdict(row.settings))


async def ensure_key(context: NodeContext) -> RecoveryKey:
    """Return the key for new backups. Only the first call in a cluster needs a quorum: it creates the key."""
    row = await context.read(records.current_key)
    if row is None:
        await context.propose(new_key("first"))  # of two nodes that do this at once, the first one wins
        row = await context.read(records.current_key)
    assert row is not None
    return to_key(row, context.decrypt)


async def load_key(context: NodeContext, key: str) -> RecoveryKey:
    """Return the key with this ID. Raises NotFound ``recovery-key-missing``."""
    return to_key(await context.read(lambda reader: records.get_key(reader, key)), context.decrypt)


async def load_keys(context: NodeContext) -> tuple[RecoveryKey, ...]:
    """Return all keys: the current one first, then the newest."""
    return tuple(to_key(row, context.decrypt) for row in await context.read(records.all_keys))


def to_key(row: StoredKey, decrypt: Callable[[str], str]) -> RecoveryKey:
    """Return a key with its text."""
    return RecoveryKey(row.id, decrypt(row.sealed_text), row.repository_suffix)


def new_key(origin: KeyOrigin) -> StoreRecoveryKey:
    """Return the command that stores a new random key."""
    text = generate_key()
    return StoreRecoveryKey(id=key_id(text), text=text, origin=origin)


def repository_path(cluster: str, vm: str, key: RecoveryKey | StoredKey) -> str:
    """Return the directory for new backups of a VM below a destination. Each key has repositories of its own."""
    return f"{cluster}/vm/{vm}{key.repository_suffix}"
