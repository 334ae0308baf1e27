"""Verifies passwords with argon2id."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING

from girginosvm.core.clock import RandomSource
from girginosvm.daemon.secrets import HashingLimiter
from girginosvm.features.access.auth.records import Account
from girginosvm.features.access.auth.sign_in_attempts import normalize_source

if TYPE_CHECKING:
    from argon2 import PasswordHasher


class PasswordVerifier:
    """Compares passwords with the stored hashes. The response time does not reveal whether an account exists."""

    def __init__(self, random_source: RandomSource, hashing_limiter: HashingLimiter, *, time_cost: int) -> None:
        from argon2 import PasswordHasher  # slow to import, and the command line imports this package too

        self._hasher = PasswordHasher(time_cost=time_cost)
        self._dummy_hash = _dummy_hash(self._hasher, random_source)
        self._hashing_limiter = hashing_limiter

    async def verify(self, account: Account | None, password: str, address: str) -> bool:
        """Return whether the account exists and has this password. Raises Unavailable if too many checks are
        waiting."""
        stored_hash = account.password_hash if account and account.password_hash else self._dummy_hash
        return await self._hashing_limiter.run(
            self._matches_hash, stored_hash, password, source=normalize_source(address)
        )

    def _matches_hash(self, stored_hash: str, password: str) -> bool:
        from argon2.exceptions import VerificationError

        try:
            return self._hasher.verify(stored_hash, password)
        except VerificationError:
            return False


def _dummy_hash(hasher: PasswordHasher, random_source: RandomSource) -> str:
    """Return a hash that matches no password, and takes as long to verify as one from ``hasher``.

    It is only random bytes in the format of argon2 hashes, because hashing a password at each start takes 0.2 s.
    """
    salt, checksum = (
        base64.b64encode(random_source.random_bytes(length)).decode().rstrip("=")
        for length in (hasher.salt_len, hasher.hash_len)
    )
    costs = f"m={hasher.memory_cost},t={hasher.time_cost},p={hasher.parallelism}"
    return f"$argon2id$v=19${costs}${salt}${checksum}"
