"""Sessions that begin while the cluster has no leader. They may only read, and only this node knows them.

Ordinary sessions and the count of failed sign-in attempts are in the replicated database, which cannot be changed then.
"""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.clock import Clock
from girginosvm.features.access.auth import sign_in_attempts
from girginosvm.features.access.auth.tokens import TokenOwner

DURATION_MS: Final = 30 * 60 * 1000
_MAX_TRACKED_SOURCES: Final = 10_000


class ReadOnlySession(msgspec.Struct, frozen=True):
    """A session, and the hash of the password and the ID of the second factor with which it began."""

    owner: TokenOwner
    password_hash: str
    factor: str


class ReadOnlySessions:
    """Keeps the sessions in memory, by the hash of their token, and the attempts of each source address."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._sessions: dict[str, tuple[ReadOnlySession, int]] = {}  # with the end
        self._attempts: dict[str, tuple[list[str], int]] = {}  # the name of each, the time of the last one

    def record_attempt(self, name: str, address: str) -> None:
        """Count an attempt before its password is checked. Raises Unauthenticated ``locked-out`` after ten."""
        source, now_ms = sign_in_attempts.normalize_source(address), self._clock.monotonic_ms()
        names, last_ms = self._attempts.pop(source, ([], now_ms))
        if now_ms >= last_ms + sign_in_attempts.LOCKOUT_MS:
            names = []
        if len(names) >= sign_in_attempts.MAX_ATTEMPTS:
            self._attempts[source] = (names, last_ms)
            raise sign_in_attempts.lockout_error(last_ms + sign_in_attempts.LOCKOUT_MS - now_ms)
        self._attempts[source] = ([*names, name], now_ms)
        if len(self._attempts) > _MAX_TRACKED_SOURCES:
            del self._attempts[next(iter(self._attempts))]  # the one with the oldest attempt

    def clear_attempts(self, name: str, address: str) -> None:
        """Forget the attempts for a name that has signed in. Those for other names stay: they may be guesses."""
        source = sign_in_attempts.normalize_source(address)
        if source in self._attempts:
            names, last_ms = self._attempts[source]
            self._attempts[source] = ([other for other in names if other != name], last_ms)

    def open(self, token_hash: str, owner: TokenOwner, password_hash: str, factor: str) -> None:
        """Begin a session of 30 minutes after a correct password."""
        now_ms = self._clock.monotonic_ms()
        self._sessions = {key: session for key, session in self._sessions.items() if session[1] > now_ms}
        viewer = msgspec.structs.replace(owner, role=Role.VIEWER)
        self._sessions[token_hash] = (ReadOnlySession(viewer, password_hash, factor), now_ms + DURATION_MS)

    def find(self, token_hash: str) -> ReadOnlySession | None:
        """Return a session that has not ended. The caller checks that its user may still sign in."""
        session, end_ms = self._sessions.get(token_hash, (None, 0))
        return session if end_ms > self._clock.monotonic_ms() else None

    def close(self, token_hash: str) -> bool:
        """End a session. Returns False if there is none with this token."""
        return self._sessions.pop(token_hash, None) is not None
