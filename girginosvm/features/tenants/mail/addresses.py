"""Checks e-mail addresses before they get into a header or an SMTP command. Pure."""

from __future__ import annotations

import re
import unicodedata
from typing import Final

_ATOM: Final = r"[A-Za-z0-9#$&'*+/=?^_`{|}~-]+"  # without % and !, with which old servers pass an e-mail on
_LOCAL_PART: Final = re.compile(rf"{_ATOM}(\.{_ATOM})*")
_DOMAIN: Final = re.compile(r"[a-z0-9-]+(\.[a-z0-9-]+)+")


def _ascii_label(label: str) -> str:
    """Raise UnicodeError if Python's codec would make another name of the label, as it makes strasse of straße."""
    encoded = label.encode("idna").lower()
    if not label.isascii() and encoded.decode("idna") != unicodedata.normalize("NFC", label.lower()):
        raise UnicodeError(label)
    return encoded.decode()


def smtp_address(text: str) -> str:
    """Return an address in ASCII, or an empty text if it is anything but one plain address."""
    local, _, domain = text.rpartition("@")
    try:
        domain = ".".join(map(_ascii_label, domain.split(".")))
    except UnicodeError:
        return ""
    is_plain = _LOCAL_PART.fullmatch(local) and "=?" not in local and _DOMAIN.fullmatch(domain)
    return f"{local}@{domain}" if is_plain else ""


def mailbox_of(text: str) -> str:
    """Return what counts as one mailbox for limits. Many providers ignore dots, and whatever follows a plus sign."""
    local, _, domain = (smtp_address(text) or text).lower().rpartition("@")
    return f"{local.partition('+')[0].replace('.', '')}@{domain}"
