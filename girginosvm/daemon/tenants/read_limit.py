"""Limits the processor time for the lists and other reads of tenants, which grows with a customer's VMs and history."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.daemon.tenants.call import AgentAccess
from girginosvm.http.portal.admission import Budget, Rate
from girginosvm.state.reader import Reader

# The milliseconds of one customer, and of all together.
CUSTOMER_MS: Final = Rate(150, 2000)
TOTAL_MS: Final = Rate(400, 6000)


class ReadLimit:
    """Measures each read, and refuses further ones while a customer, or all together, have used too much."""

    def __init__(self, agent: AgentAccess, clock: Clock) -> None:
        self._agent = agent
        self._budget = Budget(CUSTOMER_MS, TOTAL_MS, lambda: clock.monotonic_ms() / 1000)

    async def read[T](self, customer: str, fetch: Callable[[Reader], T]) -> T:
        """Call ``fetch`` in one read transaction. Raises Unavailable ``too-many`` or ``portal-busy``."""
        self._budget.spend(customer)
        used_s = 0.0

        def measured(reader: Reader) -> T:
            nonlocal used_s
            began_s = time.thread_time()
            try:
                return fetch(reader)
            finally:
                used_s += time.thread_time() - began_s

        try:
            return await self._agent.read(measured)
        finally:
            self._budget.charge(customer, int(used_s * 1000))
