"""What a job has learned about its destinations. Each open destination notes it, and the worker tells the agent."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from typing import Final, Literal

import msgspec

from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.texts.messages import Message

# ``unreachable``: the server is away, or the share is not mounted. ``refused``: it does not accept the credentials.
# ``unwritable``: it can be read, and forbids changes.
Fault = Literal["unreachable", "refused", "unwritable", "full"]


class Contact(msgspec.Struct, frozen=True):
    """The result of all steps of a job at the destination ``name``. Without a fault, each of them was answered."""

    name: str
    written_bytes: int = 0
    fault: Fault | None = None
    problem: Message | None = None


_CONTACTS: Final[dict[str, Contact]] = {}
_LOCK: Final = threading.Lock()


def note_answer(name: str, written_bytes: int = 0) -> None:
    """Note a step that has succeeded. An earlier fault stays: a job that has failed still removes its lock."""
    with _LOCK:
        known = _CONTACTS.get(name, Contact(name))
        _CONTACTS[name] = msgspec.structs.replace(known, written_bytes=known.written_bytes + written_bytes)


def note_fault(name: str, fault: Fault, problem: Message | None) -> None:
    """Note a step that was given up. The first one counts, since it causes the others."""
    with _LOCK:
        if name not in _CONTACTS or not _CONTACTS[name].fault:
            _CONTACTS[name] = Contact(name, 0, fault, problem)


def take() -> tuple[Contact, ...]:
    """Return what this process has noted, and forget it."""
    with _LOCK:
        taken = tuple(_CONTACTS.values())
        _CONTACTS.clear()
    return taken


def destinations_in(value: object) -> Iterator[DestinationSpec]:
    """Yield the destinations that a job names, at any depth."""
    if isinstance(value, DestinationSpec):
        yield value
    elif isinstance(value, msgspec.Struct):
        yield from destinations_in(msgspec.structs.astuple(value))
    elif isinstance(value, tuple | list | dict):
        for part in value.values() if isinstance(value, dict) else value:
            if not isinstance(part, str):
                yield from destinations_in(part)
