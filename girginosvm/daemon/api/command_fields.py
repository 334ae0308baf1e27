"""Checks and converts the values of a command before it enters the log."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache

import msgspec

from girginosvm.core.action import Command, Request
from girginosvm.core.errors import (
    Invalid,
    field_error,
)
from girginosvm.core.fields import field_metadata
from girginosvm.core.texts.phrases import phrase


def reject_nul(command: Request) -> None:
    """Raise Invalid if a text has a NUL character: SQLite would cut it off there."""
    for name in command.__struct_fields__:
        if _has_nul(getattr(command, name)):
            detail = phrase("must not contain a NUL character")
            raise Invalid(
                "body-invalid",
                phrase("{name}: {detail}", name=name, detail=detail),
                errors=(field_error(f"/{name}", detail),),
            )


def _has_nul(value: object) -> bool:
    match value:
        case str():
            return "\0" in value
        case list() | tuple():
            return any(map(_has_nul, value))
        case dict():
            return any(map(_has_nul, (*value, *value.values())))
        case msgspec.Struct():
            return any(_has_nul(getattr(value, name)) for name in value.__struct_fields__)
    return False


def without_repeats(command: Command) -> Command:
    """Return the command with each entry of its sets once, in the order of their first occurrence."""
    lists = {name: getattr(command, name) for name, _ in fields_with("unique", type(command))}
    changes = {name: tuple(dict.fromkeys(entries)) for name, entries in lists.items() if entries}
    return msgspec.structs.replace(command, **changes) if changes else command


def protect_secrets[S: msgspec.Struct](struct: S, methods: Mapping[str, Callable[[str], str]]) -> S:
    """Replace the values of secret fields by what the function for their method returns.

    A secret field is a text, a dictionary of texts, or a tuple of structs with secret fields of their own.
    """
    changes: dict[str, object] = {}
    for name, method in fields_with("secret", type(struct)):
        match value := getattr(struct, name):
            case tuple():
                changes[name] = tuple(protect_secrets(item, methods) for item in value)
            case dict():
                changes[name] = {key: text and methods[method](text) for key, text in value.items()}
            case _ if value:
                changes[name] = methods[method](value)
    return msgspec.structs.replace(struct, **changes) if changes else struct


@cache
def fields_with(attribute: str, kind: type[msgspec.Struct]) -> tuple[tuple[str, str], ...]:
    """The fields that have this attribute in their metadata, with its value."""
    fields = field_metadata(kind)
    return tuple((name, metadata[attribute]) for name, metadata in fields.items() if metadata.get(attribute))


def check_readable(kind: type[Command], body: bytes) -> None:
    """Reject a command that no node could decode.

    Hashed, encrypted and looked up values may be longer than the user's. The state machine would reject them too,
    but only after every voter has written the entry.
    """
    try:
        msgspec.msgpack.decode(body, type=kind)
    except msgspec.ValidationError as error:
        raise Invalid("body-invalid", phrase("{action}: {reason}", action=kind.action.name, reason=error)) from error
