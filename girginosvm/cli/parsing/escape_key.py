"""The key that ends `vm console`."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from girginosvm.cli.errors import usage_error

VARIABLE: Final = "GIRGINOSVM_CONSOLE_ESCAPE"
_SPELLING: Final = re.compile(r"(?:(?:ctrl|strg|c)[-+]|\^)([a-z\\\]^_])", re.IGNORECASE | re.ASCII)
# A terminal sends the same byte for these as for a key that every guest needs.
_NEEDED_KEYS: Final = {"H": "Backspace", "I": "Tab", "J": "Enter", "M": "Enter"}


class EscapeKey(NamedTuple):
    """A key as users name it, and as a terminal sends it."""

    name: str
    byte: bytes


DEFAULT: Final = EscapeKey("Ctrl-]", b"\x1d")


def choose(option: str | None, variable: str) -> EscapeKey:
    """Return the key of `--escape`, or else that of the environment variable, or else the default."""
    text, source = (option, "--escape") if option else (variable, VARIABLE)
    if not text:
        return DEFAULT
    hint = "write Ctrl with a letter, such as ctrl-x"
    if not (match := _SPELLING.fullmatch(text.strip())):
        raise usage_error(f"invalid value for {source}: {text!r} is not a key with Ctrl", hint)
    letter = match[1].upper()
    if letter in _NEEDED_KEYS:
        raise usage_error(f"invalid value for {source}: Ctrl-{letter} is the same as {_NEEDED_KEYS[letter]}", hint)
    return EscapeKey(f"Ctrl-{letter}", bytes([ord(letter) & 0x1F]))
