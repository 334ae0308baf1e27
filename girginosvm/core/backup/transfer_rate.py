"""Turns the byte counts of a job into percent, rate and time left."""

from __future__ import annotations

from collections import deque
from typing import Final

import msgspec

from girginosvm.core.backup.contacts import Contact
from girginosvm.core.clock import Clock
from girginosvm.core.errors import ErrorInfo

_WINDOW_MS: Final = 30_000
_MIN_SPAN_MS: Final = 1_000


class Transfer(msgspec.Struct, frozen=True):
    """How much data an operation has processed. ``rate_bytes_s``: the mean of the last 30 seconds. It and
    ``remaining_s`` are null until they are known. ``retrying``: why the destination cannot be used, while the node
    keeps trying."""

    done_bytes: int
    total_bytes: int
    rate_bytes_s: int | None = None
    remaining_s: int | None = None
    retrying: ErrorInfo | None = None

    @property
    def percent(self) -> int | None:
        """None while the total is unknown."""
        return min(100, self.done_bytes * 100 // self.total_bytes) if self.total_bytes else None


class TransferMeter:
    """Keeps the recent byte counts of one job, and its latest contact with each destination."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._samples: deque[tuple[int, int]] = deque()  # time in ms, bytes done
        self._total_bytes = 0
        self.retrying: ErrorInfo | None = None
        self.contacts: dict[str, Contact] = {}

    def record(self, done_bytes: int, total_bytes: int) -> None:
        """Note a count. One that is lower than the last begins a new measurement, as for the next step of a job."""
        if self._samples and done_bytes < self._samples[-1][1]:
            self._samples.clear()
        now = self._clock.monotonic_ms()
        self._samples.append((now, done_bytes))
        self._total_bytes = total_bytes
        self._drop_before(now - _WINDOW_MS)

    def read(self) -> Transfer | None:
        """Return the progress now. The rate of a job that has stalled falls to 0."""
        if not self._samples:
            return Transfer(0, 0, retrying=self.retrying) if self.retrying else None
        now = self._clock.monotonic_ms()
        self._drop_before(now - _WINDOW_MS)
        (since_ms, before), done, total = self._samples[0], self._samples[-1][1], self._total_bytes
        if self.retrying or now - since_ms < _MIN_SPAN_MS:
            return Transfer(done, total, retrying=self.retrying)
        rate = (done - before) * 1000 // (now - since_ms)
        return Transfer(done, total, rate, -(-max(0, total - done) // rate) if rate and total else None)

    def _drop_before(self, start_ms: int) -> None:
        """Keep one sample from before the window, because it has the count at the window's start."""
        while len(self._samples) > 1 and self._samples[1][0] <= start_ms:
            self._samples.popleft()
