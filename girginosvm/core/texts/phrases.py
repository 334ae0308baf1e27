"""Phrases are the translatable texts of errors: messages whose code is their English template.

As in gettext, the template stands where the error is raised, so a feature needs no list of its errors. The panel looks
the template up in ``assets/web/i18n/tr_errors.js``; a test compares that file with the calls of ``phrase``.
"""

from __future__ import annotations

from collections.abc import Iterable

from girginosvm.core.texts.messages import Message


def phrase(template: str, /, **values: object) -> Message:
    """Return the message for a literal template with ``{name}`` placeholders.

    A value that is a message, or an exception that was raised with one, is translated too. Any other is shown in every
    language as ``str`` gives it. Values reach the client and the log, so none may be a secret.
    """
    return Message(template, {name: _to_value(value) for name, value in values.items()})


def clauses(parts: Iterable[Message | str]) -> Message:
    """Join texts with semicolons."""
    *others, joined = list(parts) or [""]
    for part in reversed(others):
        joined = phrase("{first}; {rest}", first=part, rest=joined)
    return joined if isinstance(joined, Message) else phrase("{text}", text=joined)


def reason_of(error: BaseException) -> Message | str:
    """Return what an exception says: the message that it was raised with, or else its text."""
    return error.args[0] if error.args and isinstance(error.args[0], Message) else str(error)


def _to_value(value: object) -> str | list[Message]:
    if isinstance(value, BaseException):
        value = reason_of(value)
    return [value] if isinstance(value, Message) else str(value)
