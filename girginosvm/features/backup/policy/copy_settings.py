"""Reads and shows the options with which a policy copies its backups to a second destination."""

from __future__ import annotations

import re
from typing import Final

import msgspec
from msgspec import UNSET

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.copies.commands import require_second_place
from girginosvm.features.backup.policy.records import CopySettings
from girginosvm.features.backup.policy.retention import Retention
from girginosvm.state.records import Database

SAME: Final = "same"
_RULES: Final = ("last", "hourly", "daily", "weekly", "monthly", "yearly")
_RULE: Final = re.compile(rf"\s*({'|'.join(_RULES)})\s*=\s*([0-9]{{1,3}})\s*")
_MAX_COUNT: Final = 400


def changed_copy(
    db: Database, before: CopySettings | msgspec.UnsetType, source: str, *, is_on: bool | None, to: str, keep: str
) -> CopySettings | msgspec.UnsetType:
    """Return the settings for copies after a request. ``source`` is the destination that the policy will have."""
    if is_on is False and (to or keep):
        raise _invalid("/copy", phrase("--no-copy cannot be combined with --copy-to or --copy-keep"))
    if is_on is False or not (before or is_on or to or keep):
        return UNSET
    if not (destination := to or (before.destination if before else "")):
        raise _invalid("/copy_to", phrase("name the destination of the copies with --copy-to"))
    if not to and destination == source:
        text = phrase("the policy copies to this destination; add --no-copy, or name another one with --copy-to")
        raise _invalid("/copy_to", text)
    if to:
        require_second_place(db, source, destination, "/copy_to")
    return CopySettings(destination, _parse_retention(keep) if keep else before.retention if before else None)


def retention_text(copy: CopySettings) -> str:
    """Return the retention of the copies as `--copy-keep` takes it."""
    counts = ((rule, getattr(copy.retention, rule, 0)) for rule in _RULES)
    return ",".join(f"{rule}={count}" for rule, count in counts if count) or SAME


def _parse_retention(text: str) -> Retention | None:
    if text.strip().lower() == SAME:
        return None
    parts = text.lower().split(",")
    counts = {match[1]: int(match[2]) for part in parts if (match := _RULE.fullmatch(part))}
    if len(counts) != len(parts) or not 0 < max(counts.values()) <= _MAX_COUNT:
        detail = phrase(
            "{value} is not a valid retention; write same, or numbers of up to 400, such as daily=7,monthly=12",
            value=repr(text),
        )
        raise _invalid("/copy_keep", detail)
    return Retention(**{rule: count for rule, count in counts.items() if count})


def _invalid(pointer: str, detail: Message) -> Invalid:
    return Invalid("body-invalid", detail, errors=(field_error(pointer, detail),))
