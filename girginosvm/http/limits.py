"""Limits the number of long-running requests, in total and per user."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterator

from girginosvm.core.access import Actor
from girginosvm.core.errors import Unavailable
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase


class ConcurrencyLimit:
    """Limits how many requests of one kind run at once.

    ``subject`` names the kind in messages. ``code`` is the problem code for rejected requests.
    """

    def __init__(self, subject: Message, code: str, *, maximum: int, max_per_actor: int) -> None:
        self._subject = subject
        self._code = code
        self._maximum = maximum
        self._max_per_actor = max_per_actor
        self._count_by_actor: Counter[str] = Counter()

    @contextlib.contextmanager
    def acquire(self, actor: Actor) -> Iterator[None]:
        """Count one more request of this user until the context ends. Raises Unavailable above the limit."""
        if self._count_by_actor[actor.id] >= self._max_per_actor:
            count = f"{self._max_per_actor} {self._subject}"
            detail = phrase(
                "{actor} has {count} open on this node, which is the limit for one user", actor=actor.name, count=count
            )
            raise Unavailable(
                self._code, detail, hint=phrase("close one of them, or connect to another node"), retry_after_s=5
            )
        if self._count_by_actor.total() >= self._maximum:
            detail = phrase(
                "{maximum} {subject} are open on this node, which is its limit",
                maximum=self._maximum,
                subject=self._subject,
            )
            raise Unavailable(self._code, detail, retry_after_s=5)
        self._count_by_actor[actor.id] += 1
        try:
            yield
        finally:
            self._count_by_actor[actor.id] -= 1
            if not self._count_by_actor[actor.id]:
                del self._count_by_actor[actor.id]
