"""Turns readings of the counters of interfaces into the bytes that each VM has received and sent."""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import Final, NamedTuple

from girginosvm.core.host.vm_types import Counters
from girginosvm.features.tenants.usage.traffic import Account

_FORGET_AFTER_MS: Final = 3_600_000


class _Reading(NamedTuple):
    received_bytes: int
    sent_bytes: int
    at_ms: int
    account: Account | None


class Traffic(NamedTuple):
    """Bytes that wait for a report. ``account`` is None if the VM was not billed when they were counted."""

    vm: str
    received_bytes: int
    sent_bytes: int
    account: Account | None


class TrafficMeter:
    """Sums up the bytes since they were last taken. In doubt it loses bytes, and never counts one twice.

    The first reading of an interface counts nothing, since an earlier process may have reported its bytes. Each
    interface is followed by itself, because the sum of a VM also goes back when one of them is removed.
    """

    def __init__(self) -> None:
        self._last: dict[tuple[str, str], _Reading] = {}
        self._unreported: dict[tuple[str, Account | None], tuple[int, int]] = {}

    def observe(
        self, counters: Mapping[str, Counters], free_taps: Container[str], now_ms: int, accounts: Mapping[str, Account]
    ) -> None:
        """Add what has passed the interfaces since their last reading, except for those in ``free_taps``.

        The bytes go to the account of that earlier reading; to none if the VM has got another customer in between.
        A VM may be missing in a reading while it runs, so its last reading stays for a while.
        """
        self._last = {key: last for key, last in self._last.items() if now_ms - last.at_ms < _FORGET_AFTER_MS}
        for vm, values in counters.items():
            account = accounts.get(vm)
            for tap, received, sent in values.interfaces:
                last, self._last[vm, tap] = self._last.get((vm, tap)), _Reading(received, sent, now_ms, account)
                if last is None or tap in free_taps or _has_changed_hands(last.account, account):
                    continue
                if received < last.received_bytes or sent < last.sent_bytes:  # the VM was started again
                    self.add(Traffic(vm, received, sent, last.account))
                else:
                    self.add(Traffic(vm, received - last.received_bytes, sent - last.sent_bytes, last.account))

    def add(self, traffic: Traffic) -> None:
        """Add bytes to those that wait for a report."""
        if traffic.received_bytes or traffic.sent_bytes:
            key = traffic.vm, traffic.account
            received, sent = self._unreported.get(key, (0, 0))
            self._unreported[key] = (received + traffic.received_bytes, sent + traffic.sent_bytes)

    def take(self, limit: int) -> tuple[Traffic, ...]:
        """Remove and return at most ``limit`` sums, each of one VM and account."""
        return tuple(Traffic(key[0], *self._unreported.pop(key), key[1]) for key in list(self._unreported)[:limit])


def _has_changed_hands(before: Account | None, now: Account | None) -> bool:
    return before is not None and now is not None and before.customer != now.customer
