"""Brings the destinations and recovery keys of a joining node into the cluster, so that its backups stay readable."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from girginosvm.features.backup.destination import records
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.destination.key_commands import StoreRecoveryKey
from girginosvm.features.backup.destination.service import storable, to_spec
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.state.records import Database

_MAX_NAME_LENGTH: Final = 63


def keys_to_bring(db: Database, decrypt: Callable[[str], str]) -> tuple[StoreRecoveryKey, ...]:
    """Return the commands for all keys, in plain text. In the other cluster they only read older backups."""
    return tuple(
        StoreRecoveryKey(id=key.id, text=decrypt(key.sealed_text), origin="joined", confirmed=bool(key.confirmed_at_ms))
        for key in records.all_keys(db)
    )


def destinations_to_bring(db: Database, decrypt: Callable[[str], str]) -> tuple[StoreDestination, ...]:
    """Return the commands for all destinations, with their secrets in plain text."""
    specs = (to_spec(row, decrypt) for row in records.all_destinations(db))
    return tuple(StoreDestination(name=spec.name, settings=spec.settings, secrets=spec.secrets) for spec in specs)


def as_new_destination(db: Database, command: StoreDestination) -> StoreDestination | None:
    """Return the command with a name that is free in the cluster, or None if that has a destination at this place."""
    known = {row.name: row.settings.location for row in records.all_destinations(db)}
    if command.settings.location in known.values():
        return None
    name, number = command.name, 1
    while name in known:
        number += 1
        name = f"{command.name[: _MAX_NAME_LENGTH - len(str(number)) - 1]}-{number}"
    settings = msgspec.structs.replace(command.settings, read_only=True) if is_rehearsal(db) else command.settings
    return msgspec.structs.replace(command, name=name, settings=storable(db, settings))
