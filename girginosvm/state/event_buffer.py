"""Collects the events of a command until they are appended to the chain, and decides whose name each one gets."""

from __future__ import annotations

from typing import Any, NamedTuple

import msgspec


class Requester(NamedTuple):
    """Who asked for a change, from which address, and the reason that they gave."""

    actor_id: str
    name: str
    address: str
    reason: str


class Subject(NamedTuple):
    """The object that an event is about. ``id`` is empty if there is only one object of its kind."""

    noun: str
    id: str


class Event(msgspec.Struct, frozen=True):
    """An event before it has its place in the chain. ``text`` is in its stored form."""

    kind: str
    subject: Subject
    text: str
    fields: dict[str, Any]
    is_fallback: bool = False


class EventBuffer:
    """The events of one command. The order of ``add`` and ``attribute`` makes no difference."""

    def __init__(self, sender: Requester) -> None:
        self._sender = sender
        self._events: list[Event] = []
        self._requesters: list[tuple[Subject, Requester]] = []

    def add(self, event: Event) -> None:
        """Add an event. A fallback counts only if the command has no other event about its subject."""
        self._events.append(event)

    def attribute(self, subject: Subject, requester: Requester) -> None:
        """Let all events about a subject name ``requester`` in place of the sender of the command."""
        self._requesters.append((subject, requester))

    def mark(self) -> tuple[int, int]:
        """Return the present position, for ``roll_back``."""
        return len(self._events), len(self._requesters)

    def roll_back(self, mark: tuple[int, int]) -> None:
        """Forget what was added or attributed since a mark."""
        del self._events[mark[0] :], self._requesters[mark[1] :]

    def final_events(self) -> list[tuple[Event, Requester]]:
        """Return the events to write, each with the one whom it names."""
        described = {event.subject for event in self._events if not event.is_fallback}
        requesters = dict(self._requesters)
        return [
            (event, requesters.get(event.subject, self._sender))
            for event in self._events
            if not (event.is_fallback and event.subject in described)
        ]
