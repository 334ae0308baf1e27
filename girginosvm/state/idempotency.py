"""Results of requests, kept for a day. A repeated request gets the recorded result and is not executed again."""

from __future__ import annotations

from typing import Final

import apsw
import msgspec

from girginosvm.core import codec, ids
from girginosvm.core.codec import Envelope, Outcome
from girginosvm.core.errors import Invalid, PreconditionFailed, Problem
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.sqlite import fetch_all

RESULT_RETENTION_MS: Final = 24 * 3600 * 1000


def find_result(db: apsw.Connection, envelope: Envelope, index: int) -> Outcome | None:
    """Return the recorded result of a repeated request, or None if the request is new.

    A request is repeated if an earlier one had the same ID, or the same actor and idempotency key. The result is a
    problem if the two requests differ. ``index`` is the log entry of the repeated request.
    """
    rows = fetch_all(db, "SELECT * FROM request WHERE request_id = ?", (envelope.request_id,))
    if not rows and envelope.idempotency_key:
        params = (envelope.actor.id, envelope.idempotency_key)
        rows = fetch_all(db, "SELECT * FROM request WHERE actor = ? AND key = ?", params)
    if not rows:
        return None
    row = rows[0]
    if row["actor"] != envelope.actor.id or row["digest"] != envelope.request_digest:
        detail = phrase("this Idempotency-Key was used for a different request; use a new key")
        return Outcome(index, problem=Invalid("idempotency-mismatch", detail).body())
    return msgspec.structs.replace(codec.decode_outcome(row["outcome"]), replayed=True)


def check_request_id(request_id: str, at_ms: int) -> Problem | None:
    """Return why a request without a recorded result must not be executed at ``at_ms``, or None if it may be."""
    try:
        created_ms = ids.uuid7_timestamp_ms(request_id)
    except ValueError as error:
        return Invalid("request-id-invalid", str(error))
    if not ids.is_uuid(request_id):  # the same id in another spelling would be executed again
        return Invalid(
            "request-id-invalid",
            phrase("invalid request ID {request_id}: expected a UUID in lowercase with hyphens", request_id=request_id),
        )
    if created_ms < at_ms - RESULT_RETENTION_MS:
        detail = phrase("the request is older than 24 hours and was not executed; check this node's clock")
        return PreconditionFailed("stale-request", detail)
    return None


def save_result(db: apsw.Connection, envelope: Envelope, outcome: bytes, at_ms: int) -> None:
    """Record the result of a request. Raises apsw.ConstraintError if there is one already."""
    # If the client's clock is ahead, the result is kept until the request is stale. So it can never be executed twice.
    created_ms = max(at_ms, ids.uuid7_timestamp_ms(envelope.request_id))
    db.execute(
        "INSERT INTO request VALUES (?, ?, ?, ?, ?, ?)",
        (
            envelope.request_id,
            envelope.actor.id,
            envelope.idempotency_key or None,
            envelope.request_digest,
            outcome,
            created_ms,
        ),
    )


def delete_expired(db: apsw.Connection, at_ms: int) -> None:
    """Delete the results of requests that are too old to be executed at ``at_ms``."""
    db.execute("DELETE FROM request WHERE at_ms < ?", (at_ms - RESULT_RETENTION_MS,))


def recorded_result(db: apsw.Connection, request_id: str) -> bytes | None:
    """The encoded result of a request, for an entry that is applied again."""
    rows = fetch_all(db, "SELECT outcome FROM request WHERE request_id = ?", (request_id,))
    return bytes(rows[0]["outcome"]) if rows else None
