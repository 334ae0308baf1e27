"""Stores how long events and operations are kept, and finds out when old events are to be deleted."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.fields import field
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

# Rows that one log entry deletes. Applying it takes a few milliseconds.
PRUNE_BATCH: Final = 500
DAY_MS: Final = 24 * 3600 * 1000
# Younger rows are never deleted: outcomes of requests are kept for a day and refer to their operation.
MIN_RETENTION_MS: Final = 2 * DAY_MS
EventDays = Annotated[int, field("Days to keep events; 0: forever.", ge=0, le=36_500)]
OperationDays = Annotated[int, field("Days to keep completed operations; 0: forever.", ge=0, le=36_500)]


class Retention(msgspec.Struct, frozen=True):
    """How many days all nodes keep events and completed operations; 0: forever."""

    event_days: int = 400
    operation_days: int = 90


def retention(db: Reader | Tx) -> Retention:
    """Return the current retention settings, or the defaults if none were set."""
    row = db.one("SELECT event_days, operation_days FROM retention")
    return Retention(**row) if row else Retention()


def set_retention(tx: Tx, settings: Retention) -> None:
    """Replace the retention settings."""
    tx.execute("DELETE FROM retention")
    tx.insert("retention", one=1, event_days=settings.event_days, operation_days=settings.operation_days)


def has_expired(reader: Reader, before_ms: int) -> bool:
    """Return whether a full batch of events is older than ``before_ms``.

    Each deletion writes an event itself, so deleting events one by one would never shorten the log.
    """
    at_ms = reader.value("SELECT at_ms FROM event ORDER BY log_index, n LIMIT 1 OFFSET ?", (PRUNE_BATCH - 1,))
    return at_ms is not None and at_ms < before_ms
