"""Password hashing, and encryption with the cluster key.

Secrets are protected before they enter the log. The cluster key is a file and never in the database.
"""

from __future__ import annotations

import asyncio
import base64
import hmac
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from girginosvm.core.clock import RandomSource
from girginosvm.core.errors import Conflict, HostError, Unavailable
from girginosvm.core.parsing.text import read_text
from girginosvm.core.system import durable_files, path_checks
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

_PREFIX: Final = "sealed:1:"
_KEY_BYTES: Final = 32
_NONCE_BYTES: Final = 12


def already_shown(subject: Message | str, hint: Message | str) -> Conflict:
    """The error for a repeated Idempotency-Key whose first result had a secret, of which only the hash is stored.

    ``subject`` names what was created, ``hint`` tells how to get a new one.
    """
    detail = phrase(
        "{subject} was created by the first request with this Idempotency-Key; its secret is shown only once",
        subject=subject,
    )
    return Conflict("secret-shown-once", detail, hint=hint)


class Keyring:
    """The cluster's keys, the newest first: AES-256-GCM (NIST SP 800-38D) with a random 96-bit nonce for each value.

    A new key is added after a member was removed. It encrypts from then on; the older ones stay for decryption. Request
    digests and the fingerprint must never change, so they are made with the oldest key.
    """

    def __init__(self, *keys: bytes, random_source: RandomSource) -> None:
        self._random_source = random_source
        self._use_keys(keys)

    def _use_keys(self, keys: tuple[bytes, ...]) -> None:
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        self.keys = keys
        self._ciphers = [AESGCM(key) for key in keys]
        self._digest_key = hmac.digest(keys[-1], b"girginosvm request digest 1", "sha256")

    def encrypt(self, text: str) -> str:
        """Encrypt with the newest key. An empty text stays empty."""
        if not text:
            return ""
        nonce = self._random_source.random_bytes(_NONCE_BYTES)
        return _PREFIX + base64.b64encode(nonce + self._ciphers[0].encrypt(nonce, text.encode(), b"")).decode()

    def digest(self, data: bytes) -> bytes:
        """Return the HMAC-SHA256 of a request, which is the same on every node.

        A request may have a password. With a plain hash, anyone with a copy of the log could guess it.
        """
        return hmac.digest(self._digest_key, data, "sha256")

    @property
    def fingerprint(self) -> str:
        """Identifies the oldest key, so that the cluster can detect a wrong or damaged one. Does not reveal the key."""
        return hmac.digest(self.keys[-1], b"girginosvm cluster key mark 1", "sha256").hex()

    def decrypt(self, text: str) -> str:
        """Decrypt with any of the keys. Raises HostError ``seal-broken`` if none fits."""
        from cryptography.exceptions import InvalidTag

        if not text:
            return ""
        reason: Exception | None = None
        for cipher in self._ciphers:
            try:
                data = base64.b64decode(text.removeprefix(_PREFIX), validate=True)
                return cipher.decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], b"").decode()
            except (InvalidTag, ValueError) as error:
                reason = error
        raise HostError(
            "seal-broken", phrase("an encrypted value cannot be decrypted with this node's cluster key")
        ) from reason

    def with_fresh_key(self) -> Keyring:
        """Return a keyring with a new random key in front of these."""
        return Keyring(self._random_source.random_bytes(_KEY_BYTES), *self.keys, random_source=self._random_source)

    def add_key(self, new_key: bytes, path: Path) -> bool:
        """Write a new key to the file at ``path``, then use it. Returns False if the keyring has it already."""
        if new_key in self.keys:
            return False
        durable_files.replace_file(path, encode_keys(new_key, *self.keys).encode(), failpoint_name="cluster-key.rename")
        self._use_keys((new_key, *self.keys))
        return True


def encode_keys(*keys: bytes) -> str:
    """Encode keys as in their file: one on each line, the newest first."""
    return "\n".join(base64.b64encode(key).decode() for key in keys)


def load_keyring(
    path: Path, random_source: RandomSource, *, cluster_exists: bool = False, fingerprint: str = ""
) -> Keyring:
    """Load the cluster keys from their file (0600), which is created at the first start.

    Raises HostError ``cluster-key-damaged`` if the file is invalid, if it is missing although the cluster exists, or if
    the key does not match the ``fingerprint`` that the cluster has stored. With another key, stored secrets would be
    lost.
    """
    if not path_checks.exists(path):
        if cluster_exists:
            raise _key_damaged(path, phrase("the file is missing"))
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        new_key = random_source.random_bytes(_KEY_BYTES)
        durable_files.replace_file(path, base64.b64encode(new_key), failpoint_name="cluster-key.rename")
    try:
        # A file that was restored from a copy may have other line endings, and an additional one at the end.
        keys = [base64.b64decode(line, validate=True) for line in read_text(path).rstrip("\n").split("\n")]
    except (OSError, ValueError) as error:
        raise _key_damaged(path, str(error)) from error
    for key in keys:
        if len(key) != _KEY_BYTES:
            raise _key_damaged(
                path, phrase("the key has {count} bytes instead of {key_bytes}", count=len(key), key_bytes=_KEY_BYTES)
            )
    keyring = Keyring(*keys, random_source=random_source)
    if fingerprint and not hmac.compare_digest(fingerprint, keyring.fingerprint):
        raise _key_damaged(path, phrase("it is the key of another cluster, or it was changed"))
    return keyring


def _key_damaged(path: Path, reason: Message | str) -> HostError:
    detail = phrase("cannot use the cluster key {path}: {reason}", path=path, reason=reason)
    return HostError("cluster-key-damaged", detail, hint=phrase("restore the file from a backup or from another node"))


class HashingLimiter:
    """Limits how many passwords are hashed at once. argon2id takes 64 MiB and about 50 ms for each.

    Sign-in and commands with passwords share one limiter, so that neither bypasses the limit.
    """

    def __init__(self, *, max_concurrent: int = 2, max_waiting: int = 32) -> None:
        self._slots = asyncio.Semaphore(max_concurrent)
        self._max_waiting = max_waiting
        self._waiting: list[str] = []  # their sources

    async def run[T](self, work: Callable[..., T], *arguments: Any, source: str = "") -> T:
        """Run ``work(*arguments)`` in a thread. Raises Unavailable ``sign-in-busy`` if too many are waiting.

        One ``source``, such as a client's address, gets only half of the places.
        """
        has_its_share = source and self._waiting.count(source) >= self._max_waiting / 2
        if has_its_share or len(self._waiting) >= self._max_waiting:
            raise Unavailable(
                "sign-in-busy",
                phrase("too many sign-ins at once: {max_waiting} are waiting", max_waiting=len(self._waiting)),
                retry_after_s=2,
            )
        self._waiting.append(source)
        try:
            async with self._slots:
                return await asyncio.to_thread(work, *arguments)
        finally:
            self._waiting.remove(source)


def hash_password(password: str) -> str:
    """Hash a password with argon2id and the library's defaults (the second recommendation of RFC 9106)."""
    from argon2 import PasswordHasher

    return PasswordHasher().hash(password)
