"""Limits how fast the tenants of one customer change things, so that no customer can fill the log."""

from __future__ import annotations

from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.errors import Unavailable
from girginosvm.core.texts.phrases import phrase

CHANGES_PER_S: Final = 10


class ChangeLimit:
    """Counts the changes of each customer on this node, anew in every second."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._second = 0
        self._count_by_customer: dict[str, int] = {}

    def count(self, customer: str) -> None:
        """Count a change. Raises Unavailable ``too-many`` if the customer has reached the limit."""
        second = self._clock.monotonic_ms() // 1000
        if second != self._second:
            self._second, self._count_by_customer = second, {}
        count = self._count_by_customer[customer] = self._count_by_customer.get(customer, 0) + 1
        if count > CHANGES_PER_S:
            detail = phrase("at most {count} changes a second are allowed; send them more slowly", count=CHANGES_PER_S)
            raise Unavailable("too-many", detail, retry_after_s=1)
