"""Phrases are the translatable texts of errors: messages whose code is their English template.

As in gettext, the template stands where the error is raised, so a feature needs no list of its errors. The panel looks
the template up in ``assets/web/i18n/tr_errors.js``; a test compares that file with the calls of ``phrase``.
"""

from __future__ import annotations

from collections.abc import Iterable

from girginosvm.core.texts.messages import Message


def phrase(template: str, /, **values: object) -> Message:
    """Return the message for a literal template with ``{name}`` placeholders.

    A value that is a message is translated too. Any other is shown as ``str`` gives it, in every language, so it must
    hold neither English words nor a secret.
    """
    return Message(
        template, {name: [value] if isinstance(value, Message) else str(value) for name, value in values.items()}
    )


def clauses(parts: Iterable[Message | str]) -> Message:
    """Join texts with semicolons."""
    *others, joined = parts
    for part in reversed(others):
        joined = phrase("{first}; {rest}", first=part, rest=joined)
    return joined if isinstance(joined, Message) else phrase("{text}", text=joined)


def listed(parts: Iterable[Message]) -> Message:
    """Join messages with commas."""
    return Message("{text}", {"text": list(parts)})
