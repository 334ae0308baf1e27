"""Checks the codes of second factors, through the log or, without a leader, on this node alone."""

from __future__ import annotations

from typing import NamedTuple

from girginosvm.core.access import Actor
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api.sign_in.context import SignInContext
from girginosvm.features.access.auth.second_factor import recovery_codes, service, totp
from girginosvm.features.access.auth.second_factor.commands import UseCode
from girginosvm.features.access.auth.second_factor.service import SecondFactor


class _Unlogged(NamedTuple):
    """What happened to the codes of a user while there was no leader. The time is that of the monotonic clock."""

    last_step: int = 0
    failures: int = 0
    failed_at_ms: int = 0


def wrong_code() -> Message:
    """Return the text for a code that is not accepted."""
    return phrase("the code is wrong or was used already; wait for the next one, and check the clock of the device")


class CodeChecker:
    """Accepts each code once, and counts the wrong ones."""

    def __init__(self, context: SignInContext) -> None:
        self._context = context
        self._unlogged: dict[str, _Unlogged] = {}  # by the ID of the second factor

    async def use(self, factor: SecondFactor, code: str, actor: Actor) -> bool:
        """Return whether the log accepts a code or recovery code. Raises Unauthenticated ``locked-out``."""
        # Text that is not a recovery code stays out of the log: it may be a password in the wrong field.
        code_hash = recovery_codes.digest(code)
        if await self._context.read(lambda reader: service.has_recovery_code(reader, factor.user, code_hash)):
            command = UseCode(user=factor.user, factor=factor.id, recovery_hash=code_hash)
        else:
            command = UseCode(user=factor.user, factor=factor.id, step=self._matching_step(factor, code) or 0)
        return bool((await self._context.propose(command, actor)).value["accepted"])

    async def use_without_leader(self, factor: SecondFactor, code: str) -> bool:
        """Return whether a code of the app is correct. Recovery codes are not, since they could not be used up."""
        service.check_pause(factor.failures, factor.failed_at_ms, await self._context.read(self._context.now_ms))
        known, now_ms = self._unlogged.get(factor.id, _Unlogged()), self._context.clock.monotonic_ms()
        service.check_pause(known.failures, known.failed_at_ms, now_ms)
        step = self._matching_step(factor, code)
        self._unlogged[factor.id] = _Unlogged(step) if step else _Unlogged(known.last_step, known.failures + 1, now_ms)
        return step is not None

    def _matching_step(self, factor: SecondFactor, code: str) -> int | None:
        last_step = max(factor.last_step, self._unlogged.get(factor.id, _Unlogged()).last_step)
        secret = self._context.decrypt(factor.sealed_secret)
        return totp.matching_step(secret, code, wall_ms=self._context.clock.wall_ms(), last_step=last_step)
