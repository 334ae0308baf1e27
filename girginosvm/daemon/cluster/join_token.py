"""Encode and decode join tokens: a secret, and the fingerprint of the cluster's CA."""

from __future__ import annotations

import base64
import hashlib
from typing import Final

from girginosvm.core.errors import Invalid
from girginosvm.core.texts.phrases import phrase

SECRET_BYTES: Final = 16
_PREFIX: Final = "ops-"


def encode_token(secret: bytes, fingerprint: str) -> str:
    """Create a token from 16 random bytes and the SHA-256 fingerprint (hex) of the cluster's CA."""
    return _PREFIX + base64.urlsafe_b64encode(secret + bytes.fromhex(fingerprint)).decode()


def ca_fingerprint(token: str) -> str:
    """The CA fingerprint in a token. Raises Invalid ``join-token-unreadable``."""
    try:
        content = base64.urlsafe_b64decode(token.removeprefix(_PREFIX))
    except ValueError:
        content = b""
    if not token.startswith(_PREFIX) or len(content) != SECRET_BYTES + 32:
        raise Invalid(
            "join-token-unreadable",
            phrase("this is not a complete join token"),
            hint=phrase("copy the whole token that girginosvm cluster token create has shown"),
        )
    return content[SECRET_BYTES:].hex()


def hash_token(token: str) -> str:
    """The hash that is stored. A plain SHA-256 is enough, since a token has 128 random bits."""
    return hashlib.sha256(token.encode("utf-8", "surrogatepass")).hexdigest()
