"""Decides how an alert changes when its cause is seen, or is not. Pure.

An alert waits for the delay of its rule, starts, and ends when its cause has been gone for a while. That while grows
each time the cause comes back, so a cause that flaps stays one alert.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.stored_messages import encode_message
from girginosvm.features.monitoring.alert.records import Severity, StoredAlert

# How long the cause must be gone, by the number of times that it has come back.
QUIET_MS: Final = (30_000, 120_000, 600_000, 3_600_000)
# An occurrence that begins within this time after the end of the last one counts as a return of its cause.
REPEAT_WINDOW_MS: Final = 3_600_000
MAX_VALUE_LENGTH: Final = 300

_Text = Annotated[str, msgspec.Meta(max_length=400)]


class Cause(msgspec.Struct, frozen=True, kw_only=True):
    """Something that is wrong with one object."""

    resource: Annotated[_Text, field("Kind of the object, such as vm.")]
    object: Annotated[_Text, field("ID of the object; unique within the rule.")]
    name: Annotated[_Text, field("Name of the object.")]
    message: Annotated[Message, field("What is wrong.")]
    advice: Annotated[Message, field("What to do next.")]
    node: Annotated[_Text, field("ID of the node on which the object is.")] = ""
    since_ms: Annotated[int, field("When it began; 0: not known.", ge=0, le=2**63 - 1)] = 0
    is_hidden: Annotated[bool, field("Another alert or planned work explains it.")] = False


class RuleSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of a rule that are in effect."""

    enabled: bool
    delay_ms: Annotated[int, msgspec.Meta(ge=0, le=2**53)]
    severity: Severity


def first_seen(rule: str, cause: Cause, settings: RuleSettings, now_ms: int) -> StoredAlert:
    """Return the row for a new cause. It has no ID yet, and waits for its delay."""
    return StoredAlert(
        id="",
        created_index=0,
        rule=rule,
        object=cause.object,
        resource=cause.resource,
        object_name=cause.name,
        node=cause.node,
        severity=settings.severity,
        message_json=encode_message(cause.message, max_length=MAX_VALUE_LENGTH),
        advice_json=encode_message(cause.advice, max_length=MAX_VALUE_LENGTH),
        since_ms=min(cause.since_ms or now_ms, now_ms),
        seen_ms=now_ms,
    )


def advance(row: StoredAlert, cause: Cause | None, settings: RuleSettings, now_ms: int) -> StoredAlert | None:
    """Return an open alert as it should be now, or None if it goes without having started."""
    if not row.started_ms:
        # What a node has reported before it went away is old when it returns, so the delay then counts anew.
        if cause is None or cause.is_hidden or not settings.enabled:
            return None
        if now_ms < row.seen_ms + settings.delay_ms:
            return row
        return replace(_describe(row, cause, settings), started_ms=now_ms)
    if not settings.enabled:
        return replace(row, ended_ms=now_ms)
    if cause is not None and not cause.is_hidden:
        repeats = row.repeats + bool(row.cleared_ms)
        return replace(_describe(row, cause, settings), is_hidden=False, cleared_ms=0, repeats=repeats)
    if cause is not None and not row.cleared_ms:
        return replace(row, is_hidden=True)
    row = replace(row, cleared_ms=row.cleared_ms or now_ms)
    return replace(row, ended_ms=now_ms) if now_ms >= _end_ms(row) else row


def next_change_ms(row: StoredAlert, settings: RuleSettings) -> int | None:
    """Return when an open alert starts or ends if its cause stays as it is, or None if it does neither."""
    if not row.started_ms:
        return row.seen_ms + settings.delay_ms
    return _end_ms(row) if row.cleared_ms else None


def _end_ms(row: StoredAlert) -> int:
    return row.cleared_ms + QUIET_MS[min(row.repeats, len(QUIET_MS) - 1)]


def _describe(row: StoredAlert, cause: Cause, settings: RuleSettings) -> StoredAlert:
    return replace(
        row,
        object_name=cause.name,
        node=cause.node,
        severity=settings.severity,
        message_json=encode_message(cause.message, max_length=MAX_VALUE_LENGTH),
        advice_json=encode_message(cause.advice, max_length=MAX_VALUE_LENGTH),
    )
