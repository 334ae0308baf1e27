"""Encryption as restic does it: AES-256 in counter mode, authenticated by Poly1305-AES; and compression."""

from __future__ import annotations

import os
import threading
from dataclasses import dataclass, field
from typing import Final

import zstandard
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

type Buffer = bytes | bytearray | memoryview

_NONCE_BYTES: Final = 16
_TAG_BYTES: Final = 16
OVERHEAD_BYTES: Final = _NONCE_BYTES + _TAG_BYTES
# A smaller hash table than level 1 has by default: a tenth less processor time for 2 % more data.
_COMPRESSION: Final = zstandard.ZstdCompressionParameters.from_level(1, hash_log=13)


@dataclass(frozen=True)
class Key:
    """The three keys that restic calls ``encrypt``, ``mac.k`` and ``mac.r``."""

    encryption: bytes = field(repr=False)
    mac_k: bytes = field(repr=False)
    mac_r: bytes = field(repr=False)

    @staticmethod
    def from_bytes(material: bytes) -> Key:
        """Return the key that consists of these 64 bytes."""
        return Key(material[:32], material[32:48], material[48:])

    def seal_parts(self, plain: Buffer) -> tuple[bytes, bytes, bytes]:
        """Return nonce, ciphertext and tag, for callers that need not copy them into one piece."""
        nonce = os.urandom(_NONCE_BYTES)
        ciphertext = self._apply_stream(nonce, plain)
        return nonce, ciphertext, Poly1305.generate_tag(self._one_time_key(nonce), ciphertext)

    def seal(self, plain: Buffer) -> bytes:
        return b"".join(self.seal_parts(plain))

    def unseal(self, sealed: Buffer) -> bytes | None:
        """Return the plaintext, or None if the data was changed or belongs to another key."""
        if len(sealed) < OVERHEAD_BYTES:
            return None
        view = memoryview(sealed)
        nonce, ciphertext, tag = bytes(view[:_NONCE_BYTES]), view[_NONCE_BYTES:-_TAG_BYTES], bytes(view[-_TAG_BYTES:])
        try:
            Poly1305.verify_tag(self._one_time_key(nonce), ciphertext, tag)
        except InvalidSignature:
            return None
        return self._apply_stream(nonce, ciphertext)

    def _apply_stream(self, nonce: bytes, data: Buffer) -> bytes:
        return Cipher(algorithms.AES(self.encryption), modes.CTR(nonce)).encryptor().update(data)

    def _one_time_key(self, nonce: bytes) -> bytes:
        """Return r and AES_k(nonce). The latter is the first block of the key stream that begins at the nonce."""
        return self.mac_r + Cipher(algorithms.AES(self.mac_k), modes.CTR(nonce)).encryptor().update(bytes(16))


class _Codecs(threading.local):
    """A context of zstd serves one thread at a time."""

    def __init__(self) -> None:
        self.compressor = zstandard.ZstdCompressor(compression_params=_COMPRESSION)
        self.decompressor = zstandard.ZstdDecompressor()


_codecs: Final = _Codecs()


def compress(data: Buffer) -> bytes:
    return _codecs.compressor.compress(data)


def decompress(data: Buffer, length: int = 0) -> bytes:
    """Return the content of a frame that has been authenticated. ``length`` is its size, where that is known."""
    if length:
        return _codecs.decompressor.decompress(data, max_output_size=length)
    return _codecs.decompressor.decompressobj().decompress(data)
