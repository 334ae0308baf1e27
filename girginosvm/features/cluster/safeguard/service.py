"""Tells the other features whether a safeguard is on. A reconciler that asks watches the table ``safeguard``."""

from __future__ import annotations

from girginosvm.features.cluster.safeguard.catalogue import SAFEGUARDS, SafeguardName
from girginosvm.state.records import Database
from girginosvm.state.sqlite import Row


def is_safeguard_on(db: Database, name: SafeguardName) -> bool:
    """Whether the stricter rule holds in this cluster. It never does below the feature level of the safeguard."""
    row = db.one("SELECT is_on FROM safeguard WHERE name = ?", (name,)) or _default_of(db, name)
    return bool(row and row["is_on"])


def available_safeguards(db: Database) -> list[SafeguardName]:
    """Return the safeguards whose feature level the cluster has reached."""
    return [name for name in SAFEGUARDS if _default_of(db, name)]


def _default_of(db: Database, name: SafeguardName) -> Row | None:
    return db.one("SELECT is_on FROM safeguard_default WHERE level = ?", (SAFEGUARDS[name].level,))
