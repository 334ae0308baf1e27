"""Requests that are sent again with the same Idempotency-Key while the first one is still running."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final

from girginosvm.core.errors import Invalid, OutcomeUnknown
from girginosvm.core.texts.phrases import phrase

# Less than the command line waits for a response, so that the user sees the reason.
_WAIT_S: Final = 50.0


class RequestDeduplicator[T]:
    """Gives a repeated request the result of the first one, including a secret that is shown only once."""

    def __init__(self, *, wait_s: float = _WAIT_S) -> None:
        self._wait_s = wait_s
        self._running: dict[tuple[str, str], tuple[object, asyncio.Task[T]]] = {}

    async def run_once(
        self, actor: str, key: str, request: object, work: Callable[[], Coroutine[Any, Any, T]]
    ) -> tuple[T, bool]:
        """Run ``work``, or wait for the same request that is already running.

        Returns the result, and whether it is that of an earlier request. ``request`` is compared to tell whether two
        are the same. Raises Invalid ``idempotency-mismatch`` if they differ, and OutcomeUnknown ``request-in-flight``
        if the first one takes too long.
        """
        scope = (actor, key)
        if scope not in self._running:
            task = asyncio.create_task(work())
            self._running[scope] = (request, task)
            try:
                return await task, False
            finally:
                del self._running[scope]
        first_request, task = self._running[scope]
        if first_request != request:
            raise key_reused()
        await asyncio.wait({task}, timeout=self._wait_s)
        if not task.done():
            raise OutcomeUnknown(
                "request-in-flight",
                phrase("the first request with this Idempotency-Key is still running"),
                hint=phrase("repeat the request with the same key to get its result"),
            )
        return task.result(), True


def key_reused() -> Invalid:
    """The error for one Idempotency-Key with two different requests."""
    return Invalid(
        "idempotency-mismatch", phrase("this Idempotency-Key was used for a different request; use a new key")
    )
