"""What all ways to sign in share."""

from __future__ import annotations

import base64
from collections.abc import Callable
from typing import Final, NamedTuple

from girginosvm.core.access import Actor, Role
from girginosvm.core.clock import Clock, LogClock, RandomSource
from girginosvm.core.errors import Forbidden, Unauthenticated
from girginosvm.core.logger import Logger
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.agent.reporter import Propose
from girginosvm.features.access.auth import responses, tokens
from girginosvm.features.access.auth.second_factor import service as second_factors
from girginosvm.features.shared.context import ReadFn
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.http.backend import Result
from girginosvm.state.reader import Reader

_SESSION_TOKEN_BYTES: Final = 32


class SignInContext(NamedTuple):
    """The database, the log and the clocks of this node. ``propose`` proposes a command in the name of the node."""

    read: ReadFn
    propose: Propose
    decrypt: Callable[[str], str]
    clock: Clock
    log_clock: LogClock
    random_source: RandomSource
    log: Logger

    def new_secret(self, prefix: str, size: int) -> str:
        """Return ``size`` random bytes as text that fits into a URL."""
        return prefix + base64.urlsafe_b64encode(self.random_source.random_bytes(size)).decode().rstrip("=")

    def new_session_token(self) -> str:
        """Return a token for a session."""
        return self.new_secret("gvm-", _SESSION_TOKEN_BYTES)

    def now_ms(self, reader: Reader) -> int:
        """Return the current time of the log. All expiry times are stored in it."""
        return self.log_clock.now_ms(reader.log_time_ms)

    def format_time(self, reader: Reader, time_ms: int) -> str:
        """Convert a time of the log to this node's clock, in RFC 3339 format."""
        return rfc3339(self.log_clock.to_wall_ms(time_ms, reader.log_time_ms))

    async def session_result(self, result: Result, token: str) -> Result:
        """Return the response for a new or renewed session. ``result`` is that of the command."""

        def describe(reader: Reader) -> responses.Session:
            owner = tokens.find_token_owner(reader, tokens.digest(token), 0)
            if owner is None:  # another command has ended it already
                raise tokens.invalid_token()
            return responses.Session(
                token=token,
                expires_at=self.format_time(reader, result.value["expires_at_ms"]),
                email=owner.name,
                role=owner.role.value,
                must_change_password=owner.must_change,
                must_enable_second_factor=second_factors.must_set_up(reader, owner.id),
            )

        return Result(value=await self.read(describe), index=result.index)


def sign_in_failed() -> Unauthenticated:
    """Return the same error for every reason, so that it does not reveal which accounts exist."""
    return Unauthenticated("sign-in-failed", phrase("wrong e-mail address or password"))


def require_session(actor: Actor | None) -> Actor:
    """Return the actor if it is a user who has signed in. Raises Forbidden ``not-a-session``."""
    if actor is None or actor.kind != "session":
        raise Forbidden("not-a-session", phrase("this request needs a user's session; API tokens and root have none"))
    return actor


def node_actor(address: str, name: str = "sign-in") -> Actor:
    """Return the node as the author of a command. ``name`` is the user it acts for, as shown in the event log."""
    return Actor("node", "sign-in", name, Role.ADMIN, address)
