"""Lets the handler of an agent request propose a command in the name of the request's user."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Iterator
from contextvars import ContextVar
from typing import Any, Final

from girginosvm.core.action import Command

Propose = Callable[[Command], Awaitable[Any]]
_PROPOSE: Final[ContextVar[tuple[Propose, Propose]]] = ContextVar("propose_as_user")


async def propose_as_user(command: Command) -> Any:
    """Propose a command and return its result. Its events name the user and the reason of the request.

    The command may be one that only nodes send. It gets the request's idempotency key, so a request has at most one.
    """
    return await _PROPOSE.get()[0](command)


async def propose_part_as_user(command: Command) -> Any:
    """Propose one of several commands of a request. It has no idempotency key, so a repetition must do no harm."""
    return await _PROPOSE.get()[1](command)


@contextlib.contextmanager
def handling_request(propose: Propose, propose_part: Propose | None = None) -> Iterator[None]:
    """Set what ``propose_as_user`` and ``propose_part_as_user`` call in this task, while a handler runs."""
    token = _PROPOSE.set((propose, propose_part or propose))
    try:
        yield
    finally:
        _PROPOSE.reset(token)
