"""Decodes text files as editors save them, compares words without regard to case, and removes secrets from URLs.

Imported by the command line: the standard library only.
"""

from __future__ import annotations

import codecs
import os
import re
from collections.abc import Callable, Collection
from typing import Final

# Byte order marks (Unicode 15, 23.8). UTF-32 comes before UTF-16, because one of its marks begins with that of UTF-16.
_BYTE_ORDER_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_MAX_FILE_BYTES: Final = 64 * 1024 * 1024  # protects against a device or disk image given by mistake
# Turkish keyboards have these letters in place of I and i. Unicode does not fold either of them to "i".
_TURKISH_TO_LATIN: Final = str.maketrans({"İ": "i", "ı": "i"})
# The words of other firewalls.
_SYNONYMS: Final = {
    "allow": "accept",
    "deny": "drop",
    "ingress": "in",
    "inbound": "in",
    "egress": "out",
    "outbound": "out",
    "all": "any",
    "lacp": "802.3ad",
}


class NotText(ValueError):
    """The bytes are not text. The message never contains them, because they may be a secret."""


def is_der(data: bytes) -> bool:
    """Return whether the bytes begin as certificates, keys and their containers do in DER (X.690). No text does."""
    return re.match(rb"0(?:[\x80-\x83]|[\x01-\x7f](?:\x02\x01|0.\x06))", data, re.DOTALL) is not None


def decode_key_file(data: bytes) -> str:
    """Decode a file with certificates or a key. One in DER becomes base64, which ``pem.to_pem`` reads."""
    if not is_der(data):
        return decode_text(data)
    import base64  # rarely needed

    return base64.b64encode(data).decode()


def decode_text(data: bytes) -> str:
    """Decode UTF-8, or UTF-16 and UTF-32 with a byte order mark. Line ends become ``\\n``."""
    if is_der(data):
        raise NotText("not text, but a certificate or key in the binary format DER")
    mark_length, encoding = next(
        ((len(mark), encoding) for mark, encoding in _BYTE_ORDER_MARKS if data.startswith(mark)), (0, "utf-8")
    )
    try:
        text = data[mark_length:].decode(encoding)
    except UnicodeDecodeError as error:
        position = mark_length + error.start + 1
        raise NotText(f"not text in {encoding.upper()} (byte {position}); save it as UTF-8") from None
    if "\0" in text:
        raise NotText("not text: it contains zero bytes; save it as UTF-8")
    return text.replace("\r\n", "\n").replace("\r", "\n")


def read_text(path: str | os.PathLike[str], decode: Callable[[bytes], str] = decode_text) -> str:
    """Return the text of a file. Raises OSError if it cannot be read, NotText if it is not text."""
    with open(path, "rb") as file:
        data = file.read(_MAX_FILE_BYTES + 1)
    if len(data) > _MAX_FILE_BYTES:
        raise NotText(f"larger than {_MAX_FILE_BYTES // 1024**2} MiB")
    return decode(data)


def fold_case(word: str) -> str:
    """Return ``word`` for a comparison that ignores case: ``INFO``, ``Info`` and ``İnfo`` become ``info``."""
    return word.strip().translate(_TURKISH_TO_LATIN).casefold()


def parse_choice(text: str, choices: Collection[str]) -> str:
    """Return the choice that ``text`` names, in any case or by a synonym. Any other text is returned as it is."""
    word = fold_case(text)
    return next((choice for choice in (word, _SYNONYMS.get(word, word)) if choice in choices), text)


def lowercase_email(email: str) -> str:
    """Return an e-mail address in lower case. ``ADMİN``, typed on a Turkish keyboard, becomes ``admin``."""
    return email.strip().translate(_TURKISH_TO_LATIN).lower()


def strip_accents(word: str) -> str:
    """Return ``word`` in lower case and without accents: ``Şişli`` becomes ``sisli``."""
    import unicodedata  # imported here to keep the command line fast

    return "".join(char for char in unicodedata.normalize("NFKD", fold_case(word)) if not unicodedata.combining(char))


def redact_url(url: str) -> str:
    """Return the URL without user information and without the values of its query string."""
    scheme, separator, rest = url.partition("://")
    host, slash, path = rest.partition("/")
    path, query, _ = path.partition("?")
    return f"{scheme}://{host.rpartition('@')[2]}{slash}{path}{'?...' if query else ''}" if separator else url
