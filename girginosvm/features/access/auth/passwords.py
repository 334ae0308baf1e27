"""Rejects passwords that are easy to guess.

The check runs on the node before the password is hashed. ``apply`` never does it, because the log has only the hash.
"""

from __future__ import annotations

import re
from functools import cache
from itertools import pairwise
from typing import Final

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.system.package_data import ASSETS
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

MIN_LENGTH: Final = 12
# A common word stays common with up to this many digits and signs around it, such as a year.
_MAX_AFFIX_LENGTH: Final = 8
_SUBSTITUTIONS: Final = (str.maketrans("0134579@$", "oieastgas"), str.maketrans("0134579@$", "oleastgas"))
_KEYBOARD_ROWS: Final = "qwertyuiopasdfghjklzxcvbnm" * 2
_AFFIX: Final = re.compile(r"^[\W\d_]+|[\W\d_]+$")


def check(password: str, email: str = "", *, field: str = "password") -> None:
    """Raise Invalid ``password-weak`` if the password is short, common, a pattern, or the account's own address.

    ``field`` is its name in the request.
    """
    reason = weakness(password, email)
    if reason:
        raise Invalid(
            "password-weak",
            phrase("the password is too weak: {reason}", reason=reason),
            errors=(field_error(f"/{field}", reason),),
            hint=phrase("use for example four unrelated words"),
        )


def weakness(password: str, email: str = "") -> Message | str:
    """Return why a password is easy to guess, or an empty string."""
    text = password.casefold()
    if len(password) < MIN_LENGTH:
        return phrase("it has fewer than {min_length} characters", min_length=MIN_LENGTH)
    if _is_repetition(text):
        return phrase("it repeats the same few characters")
    if _count_breaks(text) <= 1:
        return phrase("it is a sequence such as 123456 or abcdef")
    word = _AFFIX.sub("", text)
    if len(text) - len(word) <= _MAX_AFFIX_LENGTH or _count_breaks(text.replace(word, "", 1)) <= 1:
        if word in _KEYBOARD_ROWS or word in _KEYBOARD_ROWS[::-1] or _spellings(word) & common_passwords():
            return phrase("it is one of the most common passwords")
        name, _, domain = email.casefold().partition("@")
        if name and word in (name, domain, f"{name}@{domain}", _AFFIX.sub("", name), domain.partition(".")[0]):
            return phrase("it is the user's own e-mail address")
    return ""


@cache
def common_passwords() -> frozenset[str]:
    """Return the list of common passwords shipped with the release, without digits and signs at either end."""
    lines = (ASSETS / "common-passwords.txt").read_text(encoding="utf-8").splitlines()
    return frozenset(_AFFIX.sub("", line) for line in lines if not line.startswith("#"))


def _spellings(word: str) -> frozenset[str]:
    return frozenset({word, *(word.translate(table) for table in _SUBSTITUTIONS)})


def _is_repetition(text: str) -> bool:
    """Return whether the text repeats one piece of fewer than 12 characters."""
    return any(
        all(letter == text[n % length] for n, letter in enumerate(text))
        for length in range(1, min(MIN_LENGTH, len(text) // 2 + 1))
    )


def _count_breaks(text: str) -> int:
    """Count the characters that neither repeat nor continue the one before, as 1234 and cba do. 9 and 0 continue."""
    return sum(1 for left, right in pairwise(text) if abs(ord(right) - ord(left)) > 1 and {left, right} != {"9", "0"})
