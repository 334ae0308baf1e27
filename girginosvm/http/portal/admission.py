"""Decides which requests the portal passes to the agent, so that no load from the internet overloads that.

Visitors who have not signed in share small budgets. Customers have larger ones, which visitors cannot use up. The
portal cannot check a session or token itself: it remembers those for which the agent has named a customer.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import math
import time
from collections import Counter, OrderedDict
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Final, NamedTuple

from girginosvm.core.errors import Unavailable
from girginosvm.core.texts.phrases import phrase


class Rate(NamedTuple):
    """So many requests a second are allowed in the long run, and ``burst`` of them at once."""

    per_s: float
    burst: int


# Each pair has the rate for one address or customer, and that for all of them together.
FILES: Final = (Rate(100, 1000), Rate(2000, 4000))
VISITOR_READS: Final = (Rate(10, 60), Rate(40, 120))
# These are sign-ins, for which the agent computes a password hash.
VISITOR_WRITES: Final = (Rate(1, 20), Rate(4, 40))
CUSTOMERS: Final = (Rate(30, 200), Rate(200, 400))
MAX_OPEN_PER_CLIENT: Final = 100
_MAX_OPEN: Final = 1000
# When half of these are open, a visitor can have only so many.
_MAX_OPEN_PER_VISITOR_IF_BUSY: Final = 4
MAX_AT_AGENT: Final = 2
# A request that takes longer waits for something, such as an operation, and no longer counts as work of the agent.
_TURN_S: Final = 0.1
_MAX_WAIT_S: Final = 5.0
_MAX_REMEMBERED: Final = 50_000
# After this time, a request counts half among the recent ones of its client.
_HALF_LIFE_S: Final = 600.0


class _Usage(NamedTuple):
    """When the bucket of a client will be full again, and the number of its recent requests at the time ``at``."""

    full_at: float
    recent: float
    at: float


class Budget:
    """Limits the rate of requests for each client and for all together (token buckets).

    For each of its recent requests, a client must leave one token in the common bucket, up to half of that. So clients
    that ask a lot cannot empty it, and those that have asked less are still served.
    """

    def __init__(self, each: Rate, total: Rate, clock: Callable[[], float] = time.monotonic) -> None:
        self._each, self._total, self._clock = each, total, clock
        # A bucket is stored as the time at which it will be full again. The clients that have asked last come last.
        self._usage: OrderedDict[str, _Usage] = OrderedDict()
        self._total_full_at = -math.inf

    def spend(self, client: str, tokens: int = 1) -> None:
        """Count a request. Raises Unavailable ``too-many`` above a limit; such a request takes no token."""
        now = self._clock()
        usage = self._usage.get(client, _Usage(now, 0, now))
        recent = usage.recent * 0.5 ** ((now - usage.at) / _HALF_LIFE_S)
        own = max(usage.full_at, now) + tokens / self._each.per_s
        total = max(self._total_full_at, now) + tokens / self._total.per_s
        if round((own - now) * self._each.per_s, 6) > self._each.burst:
            wait_s = max(1, math.ceil(round(own - now - self._each.burst / self._each.per_s, 6)))
            raise Unavailable("too-many", phrase("too many requests; wait a moment"), retry_after_s=wait_s)
        is_busy = round((total - now) * self._total.per_s + min(recent, self._total.burst / 2), 6) > self._total.burst
        self._usage[client] = _Usage(usage.full_at if is_busy else own, recent + tokens, now)
        self._usage.move_to_end(client)
        if len(self._usage) > _MAX_REMEMBERED:
            self._usage.popitem(last=False)
        if is_busy:
            raise busy()
        self._total_full_at = total

    def charge(self, client: str, tokens: int) -> None:
        """Take further tokens for a request that ``spend`` has admitted. If there are too few, the next ones wait."""
        if usage := self._usage.get(client):
            self._usage[client] = _Usage(usage.full_at + tokens / self._each.per_s, usage.recent + tokens, usage.at)
        self._total_full_at += tokens / self._total.per_s


def busy() -> Unavailable:
    """Return the error for a request that exceeds a limit of the whole portal."""
    return Unavailable("portal-busy", phrase("the portal is busy; try again in a moment"), retry_after_s=2)


class Admission:
    """The limits on the requests that go to the agent."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._visitor_reads = Budget(*VISITOR_READS, clock)
        self._visitor_writes = Budget(*VISITOR_WRITES, clock)
        self._customers = Budget(*CUSTOMERS, clock)
        self._customer_by_credentials: OrderedDict[bytes, str] = OrderedDict()
        self._open: Counter[str] = Counter()
        self._turns = asyncio.Semaphore(MAX_AT_AGENT)

    def remember(self, credentials: str, customer: str) -> None:
        """Record the customer that the agent has named for a session or token; an empty one if it has refused that."""
        key = _digest(credentials)
        self._customer_by_credentials.pop(key, None)
        if credentials and customer:
            self._customer_by_credentials[key] = customer
        if len(self._customer_by_credentials) > _MAX_REMEMBERED:
            self._customer_by_credentials.popitem(last=False)

    @contextlib.contextmanager
    def admit(self, address: str, credentials: str, *, is_read: bool) -> Iterator[None]:
        """Count a request as open until the context ends. Raises Unavailable above a limit."""
        customer = self._customer_by_credentials.get(_digest(credentials), "")
        client = customer or address
        if self._open[client] >= MAX_OPEN_PER_CLIENT:
            raise Unavailable("too-many", phrase("too many requests; wait a moment"), retry_after_s=5)
        has_many = not customer and self._open[client] >= _MAX_OPEN_PER_VISITOR_IF_BUSY
        if self._open.total() >= (_MAX_OPEN // 2 if has_many else _MAX_OPEN):
            raise busy()
        (self._customers if customer else self._visitor_reads if is_read else self._visitor_writes).spend(client)
        self._open[client] += 1
        try:
            yield
        finally:
            self._open[client] -= 1
            if not self._open[client]:
                del self._open[client]

    @contextlib.asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """Wait until the agent works on few requests of the portal. Raises Unavailable if that takes too long.

        So a request of an operator never stands behind more than these, however many wait here.
        """
        try:
            async with asyncio.timeout(_MAX_WAIT_S):
                await self._turns.acquire()
        except TimeoutError:
            raise busy() from None
        with contextlib.ExitStack() as release:
            release.callback(self._turns.release)
            timer = asyncio.get_running_loop().call_later(_TURN_S, release.close)
            try:
                yield
            finally:
                timer.cancel()


def _digest(credentials: str) -> bytes:
    return hashlib.sha256(credentials.encode(errors="replace")).digest()
