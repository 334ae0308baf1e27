"""The settings and the moves of balancing as records, and the functions that load them."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.features.monitoring.balance.plan_types import PlannedMove
from girginosvm.state.records import Database, Record

HOUR_MS: Final = 3_600_000
DAY_MS: Final = 24 * HOUR_MS
# A move that has not begun after this time never does.
EXPIRY_MS: Final = HOUR_MS


class Policy(Record, frozen=True, kw_only=True):
    """The settings. ``minutes``: how long a shortage has to last. ``time_zone`` has its rule behind its name."""

    is_automatic: bool = False
    hours: str = ""
    time_zone: str = ""
    minutes: int = 5
    places_by_load: bool = False


class StoredMove(Record, frozen=True, kw_only=True):
    """A move that is ``waiting``, ``started`` or ``dropped``, and has been since ``at_ms``."""

    number: int
    source: str
    target: str
    details: str
    is_automatic: bool
    actor: str
    state: str
    why: str  # the message that says why it was dropped
    at_ms: int

    @property
    def planned(self) -> PlannedMove:
        """The move as its plan had it."""
        return msgspec.json.decode(self.details, type=PlannedMove)


def load_policy(db: Database) -> Policy:
    """Return the settings. Everything is off below feature level 4."""
    return (db.has_table("balance_policy") and db.load_one(Policy, "SELECT * FROM balance_policy")) or Policy()


def waiting_moves(db: Database, now_ms: int) -> list[StoredMove]:
    """Return the moves that have yet to begin, in the order of their plans."""
    sql = "SELECT * FROM balance_move WHERE state = 'waiting' AND at_ms > ? ORDER BY number"
    return db.load(StoredMove, sql, (now_ms - EXPIRY_MS,)) if db.has_table("balance_move") else []
