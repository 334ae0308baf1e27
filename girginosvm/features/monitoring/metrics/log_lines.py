"""Makes readable lines without secrets from entries of the journal, and filters them."""

from __future__ import annotations

import contextlib
from typing import Any, Final

import msgspec

from girginosvm.core.texts.redaction import Redactor
from girginosvm.features.monitoring.metrics.node_log_requests import LogLine, Severity, ShowNodeLog
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.hypervisor.system_log import Entry

MAX_LENGTH: Final = 4000
_SEVERITIES: Final[tuple[Severity, ...]] = ("error", "warning", "info", "debug")
_BY_PRIORITY: Final[dict[int, Severity]] = {4: "warning", 5: "info", 6: "info", 7: "debug"}


def matching_line(entry: Entry, request: ShowNodeLog, redactor: Redactor) -> LogLine | None:
    """Return the line for an entry, or None if the request does not ask for it."""
    severity, text = _describe(entry)
    wanted = request.text.casefold()
    if _SEVERITIES.index(severity) > _SEVERITIES.index(request.severity) or wanted not in text.casefold():
        return None
    text = redactor.redact(text)
    if wanted not in text.casefold():  # or a search would reveal a secret, letter by letter
        return None
    if len(text) > MAX_LENGTH:  # the end of a traceback says most
        text = f"{text[: MAX_LENGTH // 2]} … {text[-MAX_LENGTH // 2 :]}"
    return LogLine(rfc3339(entry.at_ms), severity, entry.source, entry.unit, text)


def _describe(entry: Entry) -> tuple[Severity, str]:
    """Return severity and text. ``core.logger`` writes JSON to standard error, where all lines have one priority."""
    if entry.source == "girginosvm" and entry.message.startswith("{"):
        with contextlib.suppress(msgspec.DecodeError):
            row = msgspec.json.decode(entry.message, type=dict[str, Any])
            if row.get("level") in _SEVERITIES and "event" in row:
                fields = (f"{name}={value}" for name, value in row.items() if name not in ("at_ms", "level", "event"))
                return row["level"], " ".join((str(row["event"]), *fields))
    return _BY_PRIORITY.get(entry.priority, "error"), entry.message
