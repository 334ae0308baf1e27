"""Limits the rate of transfers."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable


class BandwidthLimit:
    """One limit for all threads; 0 is none. Time without transfers is not saved up."""

    def __init__(
        self, bytes_s: int, now: Callable[[], float] = time.monotonic, sleep: Callable[[float], None] = time.sleep
    ) -> None:
        self._bytes_s = bytes_s
        self._now = now
        self._sleep = sleep
        self._lock = threading.Lock()
        self._free_at = now()

    def wait(self, size: int) -> None:
        """Return when ``size`` bytes may be transferred."""
        if not self._bytes_s:
            return
        with self._lock:
            now = self._now()
            start = max(self._free_at, now)
            self._free_at = start + size / self._bytes_s
        self._sleep(start - now)
