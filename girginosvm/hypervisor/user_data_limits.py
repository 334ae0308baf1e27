"""Measures user-data before it is expanded: a few bytes of gzip or YAML aliases can stand for gigabytes."""

from __future__ import annotations

from collections.abc import Iterable
from email import message_from_bytes
from email.message import Message
from typing import Any, Final

import msgspec
import yaml

from girginosvm.core.errors import FieldError, Invalid
from girginosvm.core.parsing.units import format_size

MAX_BYTES: Final = 96 * 1024
MAX_YAML_LEVELS: Final = 64
MAX_MIME_LEVELS: Final = 16
_MAX_HEADER_CHARS: Final = 2048  # the time that Python needs for the parameters of a header grows with its square


def refusal(reason: str) -> Invalid:
    """Return the error for user-data that is over a limit."""
    detail = f"this user-data cannot be used: {reason}"
    return Invalid("user-data-invalid", detail, errors=(FieldError("/user_data", detail),))


class Budget:
    """The bytes that all parts of one user-data may have together, unpacked and with their aliases expanded.

    ``max_values`` limits the keys and values of its YAML, since the time for reading it depends on their number.
    """

    def __init__(self, max_bytes: int = MAX_BYTES, *, max_values: int | None = None) -> None:
        self._max_bytes, self._max_values, self._values = max_bytes, max_values, 0
        self.left_bytes = max_bytes

    def count_value(self) -> None:
        """Count a key or value. Raises Invalid ``user-data-invalid`` when there are too many."""
        self._values += 1
        if self._max_values is not None and self._values > self._max_values:
            raise refusal(f"its YAML has more than {self._max_values:,} keys and values; put long lists into a script")

    def spend(self, size: int, when: str) -> None:
        """Count ``size`` bytes. Raises Invalid ``user-data-invalid`` when that is too much; ``when`` says why."""
        self.left_bytes -= size
        if self.left_bytes < 0:
            raise refusal(
                f"it is larger than {format_size(self._max_bytes)} {when}; let the guest download large files, for "
                "example with #include"
            )


class _Value(msgspec.Struct):
    """What a YAML value amounts to when its aliases are expanded."""

    anchor: str | None
    size: int = 1
    levels: int = 0


def measure_yaml(events: Iterable[yaml.Event], budget: Budget) -> None:
    """Spend what the aliases of a document add to it. Raises Invalid ``user-data-invalid``, also when too deep."""
    anchors: dict[str | None, _Value] = {}
    parents = [_Value(None)]
    for event in events:
        if isinstance(event, yaml.CollectionStartEvent):
            parents.append(_Value(event.anchor))
            _check_levels(len(parents) - 1)
            continue
        if isinstance(event, yaml.CollectionEndEvent):
            value = parents.pop()
            value.levels += 1
        elif isinstance(event, yaml.ScalarEvent):
            value = _Value(event.anchor, len(event.value.encode()) + 1)
        elif isinstance(event, yaml.AliasEvent):
            if any(parent.anchor == event.anchor for parent in parents):
                raise refusal("a YAML alias (*name) is inside the value that it stands for; remove it")
            value = anchors.get(event.anchor, _Value(None))  # the loader names an unknown alias
            budget.spend(value.size, "when its YAML aliases (*name) are expanded")
            _check_levels(len(parents) - 1 + value.levels)
        else:
            continue
        budget.count_value()
        anchors[value.anchor] = value
        parents[-1].size += value.size
        parents[-1].levels = max(parents[-1].levels, value.levels)


def _check_levels(levels: int) -> None:
    if levels > MAX_YAML_LEVELS:
        raise refusal(f"its YAML has more than {MAX_YAML_LEVELS} levels; use fewer lists and keys inside each other")


class _LimitedMessage(Message):
    """A part of a MIME message that stops the parser at a limit."""

    level = 1

    def attach(self, payload: Any) -> None:
        payload.level = self.level + 1
        if payload.level > MAX_MIME_LEVELS:
            raise refusal(f"its MIME message has more than {MAX_MIME_LEVELS} levels; put the parts side by side")
        super().attach(payload)

    def set_raw(self, name: str, value: Any) -> None:
        if len(value) > _MAX_HEADER_CHARS:
            raise refusal(f"a header of its MIME message has more than {_MAX_HEADER_CHARS:,} characters; shorten it")
        super().set_raw(name, value)


def measure_mime_message(text: str) -> None:
    """Raise Invalid ``user-data-invalid`` when a message has too many levels, or a header that is too long."""
    message_from_bytes(text.encode(), _LimitedMessage)
