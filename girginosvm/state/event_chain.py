"""The hash chain over events, and its verification.

The hash of an event is the SHA-256 of the previous hash and its row, so a changed or missing event is detected. The
newest hash is stored in ``machine_state``, so missing events at the end are detected, too.

Old events are deleted from the beginning (``Tx.prune_events``). The position of the last deleted one is stored, and an
event in the chain contains the same: if the beginning is deleted in another way, the two do not match.
"""

from __future__ import annotations

import hashlib
from typing import Any, Final, NamedTuple

import apsw
import msgspec

from girginosvm.state.sqlite import fetch_all
from girginosvm.state.tx import Tx

# The event that records the deletion of old ones. Its fields are the position of the last deleted event.
PRUNED: Final = "event.pruned"
_INSERT_EVENT: Final = f"INSERT INTO event VALUES ({', '.join('?' * 15)})"


class ChainHead(NamedTuple):
    """Number of the next event in its log entry, and the hash of the last event."""

    next_number: int
    hash: bytes


def append_events(db: apsw.Connection, tx: Tx, head: ChainHead) -> ChainHead:
    """Write the events of a command at the end of the chain. Returns its new head."""
    number, chain = head
    for event, requester in tx.events.final_events():
        row = (
            tx.index,
            number,
            tx.new_id(),
            tx.log_time_ms,
            event.kind,
            event.subject.noun,
            event.subject.id,
            event.text,
            requester.actor_id,
            requester.name,
            requester.address,
            requester.reason,
            tx.node,
            msgspec.json.encode(event.fields, order="deterministic").decode(),
        )
        chain = next_hash(chain, row)
        db.execute(_INSERT_EVENT, (*row, chain))
        number += 1
    return ChainHead(number, chain)


def next_hash(previous: bytes, row: tuple[Any, ...]) -> bytes:
    """Return the hash of an event, from the hash of the previous event and its own row."""
    return hashlib.sha256(previous + msgspec.msgpack.encode(row)).digest()


class ChainPosition(NamedTuple):
    """The last verified event: its log entry, its number in the entry, its hash, and the number of events up to it."""

    log_index: int = 0
    event_number: int = -1
    hash: bytes = b""
    event_count: int = 0


class ChainCheck(NamedTuple):
    """The result of a verification up to ``position``.

    ``is_complete``: the whole chain is correct. ``broken_at``: the log index of the first wrong event, or of the last
    event if events are missing after it; None if no error was found.
    """

    position: ChainPosition
    is_complete: bool
    broken_at: int | None


def pruned_position(db: apsw.Connection) -> ChainPosition:
    """Return the position of the last event that was deleted because of its age."""
    if not fetch_all(db, "SELECT 1 FROM sqlite_schema WHERE name = 'event_anchor'"):  # the table does not exist yet
        return ChainPosition()
    rows = fetch_all(db, "SELECT log_index, n, chain, events FROM event_anchor")
    return ChainPosition(*rows[0].values()) if rows else ChainPosition()


def _pruning_is_recorded(db: apsw.Connection, pruned: ChainPosition) -> bool:
    """Return whether the newest event about a deletion names the position ``pruned``."""
    if not pruned.log_index:
        return True
    rows = fetch_all(
        db,
        "SELECT fields FROM event WHERE noun = 'event' AND subject_id = '' AND kind = ? "
        "ORDER BY log_index DESC, n DESC LIMIT 1",
        (PRUNED,),
    )
    expected = {
        "entry": pruned.log_index,
        "number": pruned.event_number,
        "chain": pruned.hash.hex(),
        "events": pruned.event_count,
    }
    return bool(rows) and msgspec.json.decode(rows[0]["fields"]) == expected


def verify_from(db: apsw.Connection, since: ChainPosition, limit: int) -> ChainCheck:
    """Verify at most ``limit`` events after ``since`` (200,000 take about a second).

    If events after ``since`` were deleted in the meantime, the verification begins after the deleted ones.
    """
    pruned = pruned_position(db)
    if (since.log_index, since.event_number) < (pruned.log_index, pruned.event_number):
        since = pruned._replace(event_count=since.event_count)
    log_index, number, chain, count = since
    rows = db.execute(
        "SELECT * FROM event WHERE (log_index, n) > (?, ?) ORDER BY log_index, n LIMIT ?", (log_index, number, limit)
    )
    for row in rows:
        expected = next_hash(chain, tuple(row[:14]))
        if expected != row[14]:
            position = ChainPosition(log_index, number, chain, count)
            return ChainCheck(position, is_complete=False, broken_at=int(row[0]))
        log_index, number, chain, count = int(row[0]), int(row[1]), expected, count + 1
    position = ChainPosition(log_index, number, chain, count)
    if count - since.event_count == limit:
        return ChainCheck(position, is_complete=False, broken_at=None)
    if not _pruning_is_recorded(db, pruned):
        return ChainCheck(position, is_complete=False, broken_at=pruned.log_index)
    head = fetch_all(db, "SELECT event_chain FROM machine_state")
    is_complete = bool(head) and head[0]["event_chain"] == chain
    return ChainCheck(position, is_complete, None if is_complete else log_index)


def verify_tail(db: apsw.Connection, limit: int) -> ChainCheck:
    """Verify the last ``limit`` events. The hash of the event before them is taken as correct."""
    row = db.execute(
        "SELECT log_index, n, chain FROM event ORDER BY log_index DESC, n DESC LIMIT 1 OFFSET ?", (limit,)
    ).fetchone()
    since = ChainPosition() if row is None else ChainPosition(int(row[0]), int(row[1]), row[2])
    return verify_from(db, since, limit + 1)
