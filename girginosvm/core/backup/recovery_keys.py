"""The text of a recovery key: an ``age`` identity (c2sp.org/age), which is Bech32 (BIP 173) in upper case."""

from __future__ import annotations

import hashlib
import re
import secrets
from typing import Final

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

PREFIX: Final = "AGE-SECRET-KEY-1"
_ALPHABET: Final = "QPZRY9X8GF2TVDW0S3JN54KHCE6MUA7L"
_GENERATOR: Final = (0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3)
_KEY_BYTES: Final = 32
_DATA_CHARACTERS: Final = 52
_CHECKSUM_CHARACTERS: Final = 6
_LENGTH: Final = _DATA_CHARACTERS + _CHECKSUM_CHARACTERS
_BARE_PREFIX: Final = PREFIX.replace("-", "")
# The alphabet has none of these letters, so each can only be the character that it looks like.
_LOOK_ALIKES: Final = str.maketrans("OI1B", "0LL8")


def generate_key() -> str:
    """Return the text of a new random key."""
    return key_from_bytes(secrets.token_bytes(_KEY_BYTES))


def key_from_bytes(secret: bytes) -> str:
    """Return the text of the key that consists of 32 random bytes."""
    if len(secret) != _KEY_BYTES:
        raise ValueError(f"a key has {_KEY_BYTES} bytes")
    values = _five_bit_groups(int.from_bytes(secret) << 4, _DATA_CHARACTERS)
    checksum = _five_bit_groups(_remainder([*values, *[0] * _CHECKSUM_CHARACTERS]) ^ 1, _CHECKSUM_CHARACTERS)
    return PREFIX + "".join(_ALPHABET[value] for value in (*values, *checksum))


def key_id(text: str) -> str:
    """Return the ID of a key. It reveals neither the key nor its public half."""
    return hashlib.sha256(f"girginosvm recovery key 1 {text}".encode()).hexdigest()[:16]


def parse_keys(text: str) -> tuple[str, ...]:
    """Return the keys in a typed text or in a file, in their exact form.

    Case, blanks, hyphens, quotes and line breaks do not matter, nor does other text around the keys. Raises Invalid
    ``recovery-key-invalid``, which never contains the text, if there is no key or if one has a mistake.
    """
    lines = [line for line in text.splitlines() if not line.lstrip("\ufeff \t").startswith("#")]
    compact = re.sub("[^A-Z0-9]", "", "".join(lines).upper())
    _, *candidates = compact.split(_BARE_PREFIX)
    if not candidates:
        raise _invalid(phrase("this is not a recovery key: a key begins with {prefix}", prefix=PREFIX))
    return tuple(dict.fromkeys(_checked(candidate[:_LENGTH].translate(_LOOK_ALIKES)) for candidate in candidates))


def parse_key(text: str) -> str:
    """Return the only key in a text, as ``parse_keys`` does."""
    key, *others = parse_keys(text)
    if others:
        raise _invalid(phrase("there are {count} recovery keys in the text; give one", count=len(others) + 1))
    return key


def _checked(characters: str) -> str:
    if len(characters) < _LENGTH:
        raise _invalid(
            phrase(
                "the recovery key is incomplete: it has {count} of {length} characters after {prefix}",
                count=len(characters),
                length=_LENGTH,
                prefix=PREFIX,
            )
        )
    if _remainder([_ALPHABET.index(character) for character in characters]) != 1:
        raise _invalid(phrase("the recovery key has a typing mistake: its checksum is wrong"))
    return PREFIX + characters


def _invalid(detail: Message) -> Invalid:
    return Invalid("recovery-key-invalid", detail, errors=(field_error("/recovery_key", detail),))


def _five_bit_groups(number: int, count: int) -> list[int]:
    return [number >> 5 * position & 31 for position in reversed(range(count))]


def _remainder(values: list[int]) -> int:
    """Return the Bech32 checksum polynomial of the prefix and these values. It is 1 for a valid key."""
    prefix = PREFIX[:-1].lower().encode()
    remainder = 1
    for value in (*(byte >> 5 for byte in prefix), 0, *(byte & 31 for byte in prefix), *values):
        overflow, remainder = remainder >> 25, (remainder & 0x1FFFFFF) << 5 ^ value
        for bit, term in enumerate(_GENERATOR):
            remainder ^= term if overflow >> bit & 1 else 0
    return remainder
