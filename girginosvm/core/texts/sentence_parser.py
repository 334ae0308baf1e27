"""Finds the message of an English sentence that was stored below feature level 3.

It matches the sentence against the stored wording of all messages. That is ambiguous if a value looks like a part of
the sentence, which is why newer rows hold code and values (``stored_messages.py``).
"""

from __future__ import annotations

import re
from functools import cache
from typing import Final

from girginosvm.core.texts.messages import MESSAGES, Message
from girginosvm.core.texts.stored_texts import stored_template

# Values that are messages themselves, by name or by code and name, with the prefix of their codes.
_NESTED_PREFIXES: Final = {
    "wants": "wants",
    "was": "wants",
    "events": "kept",
    "operations": "kept",
    "events_before": "kept",
    "operations_before": "kept",
    "event.cluster.level-raised:why": "level",
    "event.vm.failover-held:why": "ha",
    "level.and:first": "level",
    "level.and:rest": "level",
}
# Values in the stored reasons for the feature level. These are joined by semicolons, and a reason must not take up the
# next one as a part of its last value.
_LEVEL_VALUES: Final = {"level": r"\d+", "name": r"[^;()]+", "names": r"(?:[^;()]|\([^()]*\))+"}


def parse_sentence(text: str, prefix: str) -> Message | None:
    """Return the message whose code begins with ``prefix`` and whose stored wording is ``text``, or None."""
    for code, pattern in _patterns(prefix, len(MESSAGES)):
        if match := pattern.fullmatch(text):
            return Message(code, {name: _parse_value(code, name, value) for name, value in match.groupdict().items()})
    return None


def _parse_value(code: str, name: str, text: str) -> str | list[Message]:
    prefix = _NESTED_PREFIXES.get(name) or _NESTED_PREFIXES.get(f"{code}:{name}")
    nested = parse_sentence(text, prefix) if prefix else None
    return [nested] if nested else text


@cache
def _patterns(prefix: str, _catalogue_size: int) -> tuple[tuple[str, re.Pattern[str]], ...]:
    """Return the patterns for a prefix, those with the most literal text first.

    The size of the catalogue is part of the cache's key, because features add their messages when they are registered.
    """
    texts = [(code, stored_template(code)) for code in MESSAGES if code == prefix or code.startswith(f"{prefix}.")]
    texts.sort(key=lambda entry: len(re.sub(r"\{\w+\}", "", entry[1])), reverse=True)
    value_patterns = _LEVEL_VALUES if prefix == "level" else {}

    def value_pattern(match: re.Match[str]) -> str:
        if match[0] in match.string[: match.start()]:  # the text names this value twice
            return f"(?P={match[1]})"
        return f"(?P<{match[1]}>{value_patterns.get(match[1], '.+?')})"

    return tuple(
        (code, re.compile(re.sub(r"\\\{(\w+)\\\}", value_pattern, re.escape(text)), re.DOTALL)) for code, text in texts
    )
