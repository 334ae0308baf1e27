"""Carries user, address and reason of a request through its operation into the event log.

The request gets an event at once, so it is in the hash chain even if the work never ends. The events of the report that
ends the work name the same user. Features get both by starting and finishing operations.
"""

from __future__ import annotations

import re
from typing import Final

from girginosvm.core.texts.messages import event_text
from girginosvm.state.event_buffer import Requester, Subject
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# The subject of work on a part of a VM is the VM's ID, a slash or a blank, and the name of the part.
_PART_OF_VM: Final = re.compile("([^/ ]+)[/ ].+")


class _Request(Record, frozen=True, kw_only=True):
    """The request of an operation. ``actor_id`` is empty if a node has made it, or if it is older than level 3."""

    noun: str
    subject_id: str
    actor: str
    actor_id: str = ""
    address: str = ""
    why: str = ""


@since(level=3)
def record(tx: Tx, operation: str) -> None:
    """Store the sender of this command with a new operation, unless it is a node that acts on its own."""
    if not tx.actor.is_node:
        tx.execute(
            "UPDATE operation SET actor_id = ?, address = ?, why = ? WHERE id = ?",
            (tx.actor.id, tx.actor.address, tx.reason, operation),
        )


def log_request(tx: Tx, operation: str, kind: str, name: str) -> None:
    """Log the event ``KIND-asked`` for a user's operation, unless the command has its own event about the object."""
    request = _load(tx, operation)
    if request is not None and not _has_own_event(tx, kind):
        tx.fallback_event(f"{kind}-asked", _event_subject(request), event_text(f"{kind}-asked", name=name))


@since(level=5, before=lambda *_: False)
def _has_own_event(tx: Tx, kind: str) -> bool:
    """Return whether the event's text has more values than the name. Only the command itself can log such an event."""
    return "{" in event_text(f"{kind}-asked", name="").text


def attribute_events(tx: Tx, operation: str, subject: Subject | None = None) -> None:
    """Let the events of a node's report name the user who requested the operation, if they are about its object.

    ``subject`` names another object instead. A user who ends the operation of another one keeps their own name.
    """
    request = _load(tx, operation) if tx.actor.is_node else None
    if request is not None:
        requester = Requester(request.actor_id, request.actor, request.address, request.why)
        tx.events.attribute(subject or _event_subject(request), requester)


def _load(tx: Tx, operation: str) -> _Request | None:
    request = tx.load_one(_Request, "SELECT * FROM operation WHERE id = ?", (operation,))
    return request if request and request.actor_id else None


def _event_subject(request: _Request) -> Subject:
    if part := _PART_OF_VM.fullmatch(request.subject_id):
        return Subject("vm", part[1])
    is_only_one = request.subject_id.startswith(f"{request.noun}-")  # such as center-certificate; others have a UUID
    return Subject(request.noun, "" if is_only_one else request.subject_id)
