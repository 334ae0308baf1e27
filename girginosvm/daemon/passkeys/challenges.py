"""Challenges that no node stores until they are answered, so that anybody may ask for any number of them.

A challenge has random bytes, its end in log time, and a MAC of both and of its purpose, made with the cluster key. So
every center can check it.
"""

from __future__ import annotations

import hmac
import struct
from collections.abc import Callable
from typing import Final

from girginosvm.core.clock import RandomSource
from girginosvm.features.access.passkey import errors
from girginosvm.features.access.passkey.fields import Challenge

DURATION_MS: Final = 5 * 60_000
_RANDOM_BYTES: Final = 16
_CONTENT: Final = struct.Struct(f">{_RANDOM_BYTES}sQ")
# Returns the same MAC on every node.
Mac = Callable[[bytes], bytes]


class Challenges:
    """Creates and checks challenges. One that was made for a purpose is worthless for any other."""

    def __init__(self, mac: Mac, random_source: RandomSource) -> None:
        self._mac = mac
        self._random_source = random_source

    def create(self, purpose: str, now_ms: int) -> bytes:
        """Return a new challenge."""
        content = _CONTENT.pack(self._random_source.random_bytes(_RANDOM_BYTES), now_ms + DURATION_MS)
        return self._with_mac(content, purpose)

    def check(self, challenge: bytes, purpose: str, now_ms: int) -> Challenge:
        """Return ID and end of a challenge. Raises Forbidden ``passkey-refused`` unless it is ours and still valid."""
        content = challenge[: _CONTENT.size]
        if not hmac.compare_digest(challenge, self._with_mac(content, purpose)):
            raise errors.expired()
        random_bytes, expires_at_ms = _CONTENT.unpack(content)
        if expires_at_ms <= now_ms:
            raise errors.expired()
        return Challenge(random_bytes.hex(), expires_at_ms)

    def _with_mac(self, content: bytes, purpose: str) -> bytes:
        return content + self._mac(b"passkey challenge\0" + content + purpose.encode())
