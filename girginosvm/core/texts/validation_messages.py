"""Converts msgspec's validation errors into messages for users."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from msgspec import inspect

from girginosvm.core.texts.messages import MESSAGES, Message, message
from girginosvm.core.texts.phrases import phrase

_BOUND: Final = re.compile(r"Expected `(?:int|float)(?: \| null)?` (>=|<=) (-?[\d.]+)")
_LENGTH: Final = re.compile(r"Expected `(\w+)(?: \| null)?` of length (>=|<=) (\d+)")
_TYPE: Final = re.compile(r"Expected `([\w| ]+)`(?:, got `(\w+)`)?")
_UNKNOWN_FIELD: Final = re.compile(r"Object contains unknown field `(.*)`", re.DOTALL)
_MAX_VALUE_CHARS: Final = 40
# Descriptions of expected values, by their English text.
_EXPECTED_VALUES: Final = {text: code for code, text in MESSAGES.items() if code.startswith("wants.")}


def describe_validation_error(error: str, value: Any, metadata: Mapping[str, Any]) -> Message | str:
    """Return the message for an error text of msgspec, or the text itself if it is unknown.

    ``metadata`` is that of the field: its ``unit``, the description of its pattern in ``wants``, and its ``choices``.
    The value of a secret is never repeated.
    """
    if match := _BOUND.fullmatch(error):
        unit = f" {metadata['unit']}" if metadata.get("unit") else ""
        code = "fault.low" if match[1] == ">=" else "fault.high"
        return message(code, bound=f"{match[2]}{unit}", value=f"{value}{unit}")
    if match := _LENGTH.fullmatch(error):
        return _wrong_length(match[1], match[2], match[3], len(value))
    if error.startswith("Expected `str` matching regex"):
        expected = metadata.get("wants") or "text that matches " + error.removeprefix("Expected `str` matching regex ")
        return _wrong_value(expected) if metadata.get("secret") else _wrong_format(expected, value)
    if error.startswith("Invalid enum value") and metadata.get("choices"):
        return _wrong_format(_join_alternatives(metadata["choices"]), value)
    if (match := _UNKNOWN_FIELD.fullmatch(error)) and metadata.get("keys"):
        return unknown_key(match[1], metadata["keys"])
    if match := _TYPE.fullmatch(error):
        expected = _join_alternatives([_type_name(kind) for kind in match[1].split(" | ")])
        if not match[2]:
            return _wrong_value(expected)
        return message("fault.kind", wants=_expected_value(expected), was=_expected_value(_type_name(match[2])))
    return error


def unknown_key(name: str, keys: Iterable[str]) -> Message:
    """Return the message for a key that an object cannot have."""
    return phrase("unknown key {name}; the keys are {keys}", name=repr(name[:_MAX_VALUE_CHARS]), keys=", ".join(keys))


@functools.lru_cache(maxsize=256)
def describe_type(value_type: Any, path: tuple[str, ...] = ()) -> Mapping[str, Any]:
    """Return the metadata of a type for ``describe_validation_error``, with its ``type`` if that is int or bool.

    A list is described by its entries. ``path`` names a field inside the type; ``keys`` are the fields of a struct.
    """
    return _describe(inspect.type_info(value_type), path)


def _describe(info: inspect.Type, path: tuple[str, ...]) -> dict[str, Any]:
    match info:
        case inspect.Metadata():
            return _describe(info.type, path) | ({} if path else info.extra or {})
        case inspect.UnionType():
            return {name: value for member in info.types for name, value in _describe(member, path).items()}
        case inspect.CollectionType():
            return _describe(info.item_type, path)
        case inspect.StructType():
            fields = {field.encode_name: field.type for field in info.fields}
            return _describe(fields[path[0]], path[1:]) if path and path[0] in fields else {"keys": tuple(fields)}
        case inspect.LiteralType():
            return {"choices": tuple(map(str, info.values))}
        case inspect.IntType() | inspect.BoolType():
            return {"type": "int" if isinstance(info, inspect.IntType) else "bool"}
    return {}


def _join_alternatives(texts: Sequence[str]) -> str:
    *others, last = texts
    return f"{', '.join(others)} or {last}" if others else last


def _type_name(kind: str) -> str:
    return MESSAGES.get(f"wants.{kind}", kind)


def _expected_value(text: str) -> str | list[Message]:
    """Return a description as the value of a message, so that it can be translated as well."""
    return [message(_EXPECTED_VALUES[text])] if text in _EXPECTED_VALUES else text


def _wrong_value(expected: str) -> Message:
    return message("fault.wanted", wants=_expected_value(expected))


def _wrong_format(expected: str, value: Any) -> Message:
    text = str(value)
    shown = repr(text if len(text) <= _MAX_VALUE_CHARS else text[:_MAX_VALUE_CHARS] + "...")
    return message("fault.form", wants=_expected_value(expected), value=shown)


def _wrong_length(kind: str, comparison: str, bound: str, length: int) -> Message:
    if comparison == ">=" and bound == "1":
        return message("fault.empty")
    codes = ("fault.short", "fault.long") if kind == "str" else ("fault.few", "fault.many")
    return message(codes[comparison != ">="], count=bound, length=str(length))
