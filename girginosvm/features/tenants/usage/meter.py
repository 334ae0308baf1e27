"""Turns readings of the counters of interfaces into the bytes that each VM has received and sent."""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import Final, NamedTuple

from girginosvm.core.host.vm_types import Counters

_FORGET_AFTER_MS: Final = 3_600_000


class _Reading(NamedTuple):
    received_bytes: int
    sent_bytes: int
    at_ms: int


class TrafficMeter:
    """Sums up the bytes since they were last taken. In doubt it loses bytes, and never counts one twice.

    The first reading of an interface counts nothing, since an earlier process may have reported its bytes. Each
    interface is followed by itself, because the sum of a VM also goes back when one of them is removed.
    """

    def __init__(self) -> None:
        self._last: dict[tuple[str, str], _Reading] = {}
        self._unreported: dict[str, tuple[int, int]] = {}

    def observe(self, counters: Mapping[str, Counters], free_taps: Container[str], now_ms: int) -> None:
        """Add what has passed the interfaces since their last reading, except for those in ``free_taps``.

        A VM may be missing in a reading while it runs, so its last reading stays for a while.
        """
        self._last = {key: last for key, last in self._last.items() if now_ms - last.at_ms < _FORGET_AFTER_MS}
        for vm, values in counters.items():
            for tap, received, sent in values.interfaces:
                last, self._last[vm, tap] = self._last.get((vm, tap)), _Reading(received, sent, now_ms)
                if last is None or tap in free_taps:
                    continue
                if received < last.received_bytes or sent < last.sent_bytes:  # the VM was started again
                    self.add(vm, received, sent)
                else:
                    self.add(vm, received - last.received_bytes, sent - last.sent_bytes)

    def add(self, vm: str, received_bytes: int, sent_bytes: int) -> None:
        """Add bytes to those that wait for a report."""
        if received_bytes or sent_bytes:
            received, sent = self._unreported.get(vm, (0, 0))
            self._unreported[vm] = (received + received_bytes, sent + sent_bytes)

    def take(self, limit: int) -> tuple[tuple[str, int, int], ...]:
        """Remove and return the ID and the received and sent bytes of at most ``limit`` VMs."""
        return tuple((vm, *self._unreported.pop(vm)) for vm in list(self._unreported)[:limit])
