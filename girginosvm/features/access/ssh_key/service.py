"""Checks the keys and names that users type, and describes saved keys."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing.pasted_keys import tidy_pasted_keys
from girginosvm.core.parsing.ssh_keys import fingerprint, parse_authorized_keys, split_key
from girginosvm.core.parsing.stable_text import is_printable
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.ssh_key.commands import SaveSshKey
from girginosvm.features.access.ssh_key.records import MAX_NAME_LENGTH, SavedKey
from girginosvm.features.shared.timestamps import rfc3339

_SUFFIX_LENGTH: Final = 6


class SshKey(msgspec.Struct, frozen=True, kw_only=True):
    """A saved public key. ``fingerprint`` is as `ssh-keygen -l` shows it."""

    id: str
    name: str
    public_key: str
    fingerprint: str
    created_by: str
    created_at: str


def parse_keys(text: str, pointer: str) -> tuple[str, ...]:
    """Return the keys in the text of an authorized_keys file. Raises Invalid, about the field ``pointer``."""
    try:
        return parse_authorized_keys((text,)) if text.strip() else ()
    except Invalid as error:
        (fault,) = error.field_errors
        raise _invalid(pointer, fault.message or fault.detail) from error


def _invalid(pointer: str, detail: Message | str) -> Invalid:
    return Invalid("body-invalid", detail, errors=(field_error(pointer, detail),))


def checked_name(text: str) -> str:
    """Return the name of a key with single spaces. Raises Invalid."""
    name = " ".join(text.split())
    if not name or not is_printable(name):
        raise _invalid("/name", phrase("expected one line of at most {maximum} characters", maximum=MAX_NAME_LENGTH))
    return name


def _name_for(key: str, saved: list[SavedKey]) -> str:
    """Return the key's comment, or else its type. If another key has that name, a part of the fingerprint is added."""
    kind, _, comment = split_key(key)
    name = " ".join((comment or kind)[: MAX_NAME_LENGTH - _SUFFIX_LENGTH - 1].split())
    suffix = fingerprint(key).removeprefix("SHA256:")[:_SUFFIX_LENGTH]
    return f"{name} {suffix}" if any(each.name == name for each in saved) else name


def saving_command(customer: str, pasted: str, name: str, saved: list[SavedKey]) -> SaveSshKey:
    """Return the command that adds one pasted key to ``saved``. Raises Invalid."""
    keys = parse_keys(tidy_pasted_keys(pasted), "/public_key")
    if len(keys) != 1:
        detail = (
            phrase("the text contains several keys; save each key separately")
            if keys
            else phrase("there is no SSH key")
        )
        raise _invalid("/public_key", detail)
    name = checked_name(name) if name.strip() else _name_for(keys[0], saved)
    return SaveSshKey(customer=customer, name=name, public_key=keys[0], fingerprint=fingerprint(keys[0]))


def describe_key(key: SavedKey) -> SshKey:
    """Return a saved key as the API shows it."""
    return SshKey(
        id=key.id,
        name=key.name,
        public_key=key.public_key,
        fingerprint=key.fingerprint,
        created_by=key.created_by,
        created_at=rfc3339(key.created_at_ms),
    )
