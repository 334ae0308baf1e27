"""Limits how often the passwords of tenants can be guessed, with the same figures as for operators.

The counters are in the memory of this node, because anybody on the internet could otherwise fill the log.

A success takes back only its own attempt. Anybody can have a user with another person's e-mail address, in their own
customer, and could otherwise sign in with that to reset the counters.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.features.access.auth import sign_in_attempts as rules

_MAX_ENTRIES: Final = 50_000


class SignInLimits:
    """Counts attempts for each e-mail address and source, for each source, and for each e-mail address."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._attempts: dict[Hashable, tuple[int, int]] = {}  # count and time of the last one; the oldest first

    def count_sign_in(self, email: str, address: str, *, is_known_source: bool) -> int:
        """Count an attempt before its password is checked. Raises Unauthenticated ``locked-out`` if it is too early.

        Returns the rest of a pause in ms, or 0. Only a known source gets past a pause.
        """
        pair, source, account = self._keys(email, address)
        self._check_lockout(pair)
        pause_ms = max(
            self._remaining_pause_ms(source, rules.MAX_ADDRESS_ATTEMPTS),
            self._remaining_pause_ms(account, rules.MAX_ACCOUNT_ATTEMPTS),
        )
        if pause_ms and not is_known_source:
            raise rules.lockout_error(pause_ms)
        for key in (pair, source, account):
            self._count(key)
        return pause_ms

    def take_back(self, email: str, address: str) -> None:
        """Take back an attempt that has succeeded, or whose password was not checked."""
        for key in self._keys(email, address):
            self._take_back(key)

    def take_back_password_use(self, customer: str, email: str) -> None:
        """Take back the count of a correct password with which a user has only confirmed who they are."""
        self._take_back(("password", customer, email))

    def _take_back(self, key: Hashable) -> None:
        count, last_ms = self._attempts.get(key, (0, 0))
        if count > 1:
            self._attempts[key] = (count - 1, last_ms)
        else:
            self._attempts.pop(key, None)

    def count_password_use(self, customer: str, email: str) -> None:
        """Count a password that a user sets, or gives again while signed in. Raises Unauthenticated ``locked-out``.

        A new password is a guess, too: the next sign-in shows whether the user of another customer has the same one.
        """
        key = ("password", customer, email)
        self._check_lockout(key)
        self._count(key)

    @staticmethod
    def _keys(email: str, address: str) -> tuple[Hashable, Hashable, Hashable]:
        source = rules.normalize_source(address)
        return ("pair", email, source), ("source", source), ("email", email)

    def _recent(self, key: Hashable) -> tuple[int, int]:
        """Return the number of attempts and the age of the last one. Old ones are forgotten."""
        count, last_ms = self._attempts.get(key, (0, 0))
        age_ms = self._clock.monotonic_ms() - last_ms
        return (count if age_ms < rules.LOCKOUT_MS else 0), age_ms

    def _check_lockout(self, key: Hashable) -> None:
        count, age_ms = self._recent(key)
        if count >= rules.MAX_ATTEMPTS:
            raise rules.lockout_error(rules.LOCKOUT_MS - age_ms)

    def _remaining_pause_ms(self, key: Hashable, limit: int) -> int:
        count, age_ms = self._recent(key)
        return max(0, min(rules.PAUSE_MS * (count // limit), rules.MAX_PAUSE_MS) - age_ms)

    def _count(self, key: Hashable) -> None:
        count, _ = self._recent(key)
        self._attempts.pop(key, None)
        self._attempts[key] = (count + 1, self._clock.monotonic_ms())
        if len(self._attempts) > _MAX_ENTRIES:
            del self._attempts[next(iter(self._attempts))]
