"""Recognizes the logo and the support contact that operators give the tenant portal."""

from __future__ import annotations

import re
from typing import Final

# Formats that cannot contain scripts or links, by their first bytes. SVG can.
_LOGO_FORMATS: Final = {
    "image/png": re.compile(rb"\x89PNG\r\n\x1a\n"),
    "image/jpeg": re.compile(rb"\xff\xd8\xff"),
    "image/webp": re.compile(rb"RIFF....WEBP", re.DOTALL),
}
_WEB_ADDRESS: Final = re.compile(r"https?://[^\s/]+\S*", re.IGNORECASE)
_EMAIL: Final = re.compile(r"[\w.+-]+@[\w-]+(\.[\w-]+)+")
_PHONE: Final = re.compile(r"\+?[0-9(][0-9 ()./-]{5,24}")


def logo_media_type(data: bytes) -> str:
    """Return the media type of a PNG, JPEG or WebP image, and an empty text for anything else."""
    return next((media_type for media_type, start in _LOGO_FORMATS.items() if start.match(data)), "")


def support_url(contact: str) -> str:
    """Return the link for a web address, an e-mail address or a phone number, and an empty text for other words."""
    if _WEB_ADDRESS.fullmatch(contact):
        return contact
    if _EMAIL.fullmatch(contact):
        return f"mailto:{contact}"
    return f"tel:{re.sub(r'[^0-9+]', '', contact)}" if _PHONE.fullmatch(contact) else ""
