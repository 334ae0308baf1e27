"""Checks the keys and values that ``parse_document`` has read.

Each function raises ValueError with the key, and with what may be written there.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Any, Final

import msgspec

from girginosvm.core.parsing.text import parse_choice
from girginosvm.core.parsing.units import parse_whole_number
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.validation_messages import describe_type, describe_validation_error, unknown_key

_BOOLEANS: Final = dict.fromkeys(("true", "yes", "on", "1"), True) | dict.fromkeys(("false", "no", "off", "0"), False)


class DocumentObject(dict[str, Any]):
    """An object with keys whose value was written as null, and not left out. ``nulls`` are these keys."""

    __slots__ = ("nulls",)
    nulls: tuple[str, ...]


def with_nulls(mapping: dict[str, Any], nulls: tuple[str, ...]) -> dict[str, Any]:
    """Return an object that remembers these keys. One without any stays as it is, which needs less memory."""
    if not nulls:
        return mapping
    marked = DocumentObject(mapping)
    marked.nulls = nulls
    return marked


def without_nulls(entry: Any, keys: Collection[str]) -> Any:
    """Leave out those of these keys that were written as null, which is how programs write "none".

    Only keys whose default is "none" belong here. Where it is "all", a null must not come to mean that.
    """
    if not isinstance(entry, DocumentObject):
        return entry
    return {name: value for name, value in entry.items() if name not in keys or name not in entry.nulls}


def read_keys(entry: Any, keys: Collection[str], aliases: Mapping[str, str] | None = None) -> dict[str, Any]:
    """Return an object that has no other keys than these. ``aliases`` has further spellings, with their keys."""
    fields = dict(read_value("", entry, dict[str, Any]))
    for alias, name in (aliases or {}).items():
        if alias in fields:
            if name in fields:
                raise given_twice(alias, name)
            fields[name] = fields.pop(alias)
    for name in fields:
        if name not in keys:
            raise ValueError(unknown_key(name, keys))
    return fields


def without_missing(fields: Mapping[str, Any], harmless: Collection[str]) -> dict[str, Any]:
    """Leave out the ``harmless`` keys that have no value, and refuse all others without one.

    A value gets lost when its line is commented out, or a template has nothing to fill in. The default of most keys
    allows more than any value does.
    """
    for name, value in fields.items():
        if value is None and name not in harmless:
            raise no_value(name)
    return {name: value for name, value in fields.items() if value is not None}


def read_list(name: str, value: Any) -> list[str]:
    """Return the texts of a list. A single text counts as a list with one entry."""
    entries = value if isinstance(value, list) else [value]
    if None in entries:
        raise ValueError(phrase("{name} has an entry without a value; fill it in, or remove it", name=name))
    return [read_value(name, entry, str) for entry in entries]


def read_words(name: str, value: Any) -> list[str]:
    """Return the words of a list or a text. They are separated as in an option: by commas, semicolons or blanks."""
    return [word for text in read_list(name, value) for word in re.split(r"[,;\s]+", text) if word]


def read_value(name: str, value: Any, value_type: Any) -> Any:
    """Convert a value to the type of its field, and check the bounds of that type."""
    description = describe_type(value_type)
    if isinstance(value, str):
        value = _from_text(name, value, description)
    try:
        return msgspec.convert(value, value_type)
    except msgspec.ValidationError as error:
        reason, _, position = str(error).partition(" - at `$[")
        wrong = value[int(position.partition("]")[0])] if position else value
        raise _at_key(name, describe_validation_error(reason, wrong, description)) from error


def no_value(name: str) -> ValueError:
    """Return the error for a key whose value is missing."""
    return ValueError(phrase("{name} has no value; write one, or remove the key to get its default", name=name))


def given_twice(first: str, second: str) -> ValueError:
    """Return the error for two keys that set one field."""
    return ValueError(phrase("{first} and {second} mean the same; remove one of them", first=first, second=second))


def _from_text(name: str, text: str, description: Mapping[str, Any]) -> Any:
    try:
        if description.get("type") == "int":
            return parse_whole_number(text)
        if description.get("type") == "bool":
            return _BOOLEANS[parse_choice(text, _BOOLEANS)]
    except (ValueError, KeyError) as error:
        wants = [message("wants.int" if description["type"] == "int" else "wants.bool")]
        raise _at_key(name, message("fault.form", wants=wants, value=repr(text[:40]))) from error
    return parse_choice(text, description.get("choices", ()))


def _at_key(name: str, reason: Message | str) -> ValueError:
    return ValueError(phrase("{name}: {reason}", name=name, reason=reason) if name else reason)
