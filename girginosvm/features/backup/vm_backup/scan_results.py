"""What the last scans say about destinations."""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.backup.destination.state import state_of, unreadable_destinations
from girginosvm.state.records import Database

_LAST_SCAN: Final = """SELECT * FROM operation INDEXED BY operation_subject
WHERE subject_id = ? AND state <> 'running' AND kind = 'backup.scan' ORDER BY created_index DESC, id LIMIT 1"""


def unreachable_destinations(db: Database) -> list[str]:
    """Return the destinations that no node can read, as far as is known."""
    return unreadable_destinations(db)


def has_missed_scan(db: Database, destination: str) -> bool:
    """Return whether a destination was away at its last scan. It may answer again by now."""
    return db.one("SELECT 1 FROM scan_result WHERE destination = ? AND NOT has_answered", (destination,)) is not None


def scan_failure(db: Database, destination: str) -> Message | None:
    """Return why the last scan of a destination has failed, or else why the next one would, or None."""
    known, scan = state_of(db, destination), db.one(_LAST_SCAN, (destination,))
    if scan is None or scan["state"] != "failed":
        return known.said if known.is_unreadable() else None
    why = (decode_message(scan["problem_message"], "") if scan["problem_message"] else None) or scan["problem"]
    failure = phrase("the last scan of destination {name} has failed: {why}", name=known.name, why=why)
    if scan["problem_code"] == "repository-key-wrong":
        return clauses([failure, phrase("add the missing key: girginosvm backup key add --key-file FILE")])
    return failure
