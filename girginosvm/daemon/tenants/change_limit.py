"""Limits how much tenants change, so that they neither fill the log nor occupy the center.

A change costs 1, and 1 more for each KiB of its body. A request can name further cost, as for a password hash.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.errors import Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.http.portal.admission import Budget, Rate

CHANGES_PER_S: Final = 10
# The cost that one customer may cause, and all together. Each burst has room for the largest request.
CUSTOMER_COST: Final = Rate(10, 400)
TOTAL_COST: Final = Rate(30, 800)
# A change that takes longer waits for something, such as a leader, and does not occupy the center.
MAX_WAIT_FOR_TURN_S: Final = 1.0


class ChangeLimit:
    """Counts the changes of each customer on this node, anew in every second, and their cost."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._second = 0
        self._count_by_customer: dict[str, int] = {}
        self._budget = Budget(CUSTOMER_COST, TOTAL_COST, lambda: clock.monotonic_ms() / 1000)
        self._turn = asyncio.Lock()

    @contextlib.asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """Run one change of tenants at a time, so that an operator's change shares the center with one at most."""
        async with contextlib.AsyncExitStack() as stack:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(MAX_WAIT_FOR_TURN_S):
                    await stack.enter_async_context(self._turn)
            yield

    def count(self, customer: str, body_bytes: int) -> None:
        """Count a change. Raises Unavailable ``too-many`` or ``portal-busy`` if a limit is reached."""
        second = self._clock.monotonic_ms() // 1000
        if second != self._second:
            self._second, self._count_by_customer = second, {}
        count = self._count_by_customer[customer] = self._count_by_customer.get(customer, 0) + 1
        if count > CHANGES_PER_S:
            detail = phrase("at most {count} changes a second are allowed; send them more slowly", count=CHANGES_PER_S)
            raise Unavailable("too-many", detail, retry_after_s=1)
        self._budget.spend(customer, 1 + body_bytes // 1024)

    def charge(self, customer: str, cost: int) -> None:
        """Count further cost of a change that was admitted. It delays the next ones, so that each can get through."""
        self._budget.charge(customer, cost)
