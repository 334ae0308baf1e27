"""What the last scans say about destinations."""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.state.records import Database

_UNREACHABLE: Final = """SELECT destination FROM scan_result s WHERE NOT has_answered
AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE destination = s.destination AND taken_at_ms > s.ended_at_ms)
AND NOT EXISTS (SELECT 1 FROM center_backup WHERE destination = s.destination AND taken_at_ms > s.ended_at_ms
  AND state = 'ready') ORDER BY destination"""
_LAST_SCAN: Final = """SELECT * FROM operation INDEXED BY operation_subject
WHERE subject_id = ? AND state <> 'running' AND kind = 'backup.scan' ORDER BY created_index DESC, id LIMIT 1"""


def unreachable_destinations(db: Database) -> list[str]:
    """Return the destinations that did not answer their last scan, and have taken no backup since."""
    return db.column(_UNREACHABLE) if db.has_table("scan_result") else []


def scan_failure(db: Database, destination: str) -> Message | None:
    """Return why the last scan of a destination has failed, or None if it has not, or if there was none."""
    name, scan = get_destination(db, destination).name, db.one(_LAST_SCAN, (destination,))
    if scan is None and destination in unreachable_destinations(db):  # its operation has expired
        return phrase("destination {name} did not answer its last scan", name=name)
    if scan is None or scan["state"] != "failed":
        return None
    why = (decode_message(scan["problem_message"], "") if scan["problem_message"] else None) or scan["problem"]
    failure = phrase("the last scan of destination {name} has failed: {why}", name=name, why=why)
    if scan["problem_code"] == "repository-key-wrong":
        return clauses([failure, phrase("add the missing key: girginosvm backup key add --key-file FILE")])
    return failure
