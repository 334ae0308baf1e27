"""Collects the events of a command until they are appended to the chain, and decides whose name each one gets."""

from __future__ import annotations

import hashlib
from typing import Any, Final, NamedTuple

import msgspec

MAX_VALUE_BYTES: Final = 800  # enough for an SSH key with RSA and 4,096 bits


def without_long_values(fields: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of an event with ``NAME_sha256`` in place of each long text ``NAME``."""
    kept = {}
    for name, value in fields.items():
        if isinstance(value, str) and len(data := value.encode()) > MAX_VALUE_BYTES:
            kept[f"{name}_sha256"] = hashlib.sha256(data).hexdigest()
        else:
            kept[name] = value
    return kept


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

    def hash_long_values(self) -> None:
        """Replace each long text in the fields of the events by its hash."""
        self._events = [msgspec.structs.replace(each, fields=without_long_values(each.fields)) for each in self._events]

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
