"""Converts domain names with other letters than ASCII to their form in DNS.

Python's codec follows IDNA 2003, which makes strasse.de of straße.de. Those are two domains with different owners.
"""

from __future__ import annotations

import unicodedata

from girginosvm.core.texts.phrases import phrase


def ascii_domain(text: str) -> str:
    """Return a name in lowercase ASCII. The caller checks that the result is a valid name.

    Raises UnicodeError if a label is empty or too long, and ValueError if the result could be another domain.
    """
    encoded = text.encode("idna").decode().lower()
    for label in text.split("."):
        if not label.isascii() and label.encode("idna").decode("idna") != unicodedata.normalize("NFC", label.lower()):
            raise ValueError(
                phrase("a character such as ß could lead to another domain; write the name in Punycode (xn--...)")
            )
    return encoded
