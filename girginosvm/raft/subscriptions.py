"""Subscriptions to applied entries."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

import msgspec

from girginosvm.core.log_entries import ChangedVms


class TablesChanged(msgspec.Struct, frozen=True):
    """An entry was applied and has changed these tables."""

    index: int
    timestamp_ms: int
    tables: tuple[str, ...]
    vms: ChangedVms | None = None  # None: any VM may have changed


class Subscriber(Protocol):
    """Is called in the order of the log, and must return at once."""

    def on_change(self, change: TablesChanged) -> None:
        """An entry was applied."""
        ...

    def on_resync(self) -> None:
        """A snapshot has replaced entries: read everything again."""
        ...

    def on_close(self) -> None:
        """The subscription has ended."""
        ...


class Subscribers:
    """The subscribers of one node. Use it in one event loop only."""

    def __init__(self) -> None:
        self._subscribers: list[Subscriber] = []

    def subscribe(self, subscriber: Subscriber) -> Callable[[], None]:
        """Add a subscriber. Returns the function that removes it."""
        self._subscribers.append(subscriber)
        return lambda: self._remove(subscriber)

    def publish(self, change: TablesChanged) -> None:
        """Report an applied entry to all subscribers."""
        for subscriber in list(self._subscribers):
            subscriber.on_change(change)

    def publish_resync(self) -> None:
        """Tell all subscribers to read everything again."""
        for subscriber in list(self._subscribers):
            subscriber.on_resync()

    def close(self) -> None:
        """End all subscriptions."""
        subscribers, self._subscribers = self._subscribers, []
        for subscriber in subscribers:
            subscriber.on_close()

    def _remove(self, subscriber: Subscriber) -> None:
        self._subscribers = [other for other in self._subscribers if other is not subscriber]
