"""The state of a destination: what the last contacts of all nodes say together (ADR 0132)."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from girginosvm.core.backup.contacts import Fault
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.backup.destination.records import StoredDestination, all_destinations, get_destination
from girginosvm.features.cluster.chore.working_node import absent_nodes
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.records import Database, Record

StateName = Literal["unknown", "ok", "unreachable", "refused", "unwritable", "full"]
# With these faults nothing can be restored. With the others, only nothing can be added.
UNREADABLE: Final = ("unreachable", "refused")
_CONTACTS: Final = """SELECT c.*, node.name AS node_name FROM destination_contact c JOIN node ON node.id = c.node
WHERE destination = ? ORDER BY node.name"""
_UNANSWERED_SCAN: Final = """SELECT ended_at_ms FROM scan_result s WHERE destination = ? AND NOT has_answered
AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE destination = s.destination AND taken_at_ms > s.ended_at_ms)
AND NOT EXISTS (SELECT 1 FROM center_backup WHERE destination = s.destination AND taken_at_ms > s.ended_at_ms
  AND state = 'ready')"""


class NodeContact(Record, frozen=True, kw_only=True):
    """The last contact that a node has reported. ``since_*``: when it began to fail, or to succeed."""

    node: str
    node_name: str
    state: Literal["ok"] | Fault
    problem: str
    since_ms: int
    since_index: int
    tried_ms: int
    tried_index: int
    answered_ms: int


class DestinationState(msgspec.Struct, frozen=True, kw_only=True):
    """``only_on`` has the names of the failing nodes by their IDs, if the destination works on other nodes.

    ``is_from_scan``: no node has reported a contact, and the last scan has got no answer.
    """

    id: str
    name: str
    state: StateName
    since_ms: int = 0
    answered_ms: int = 0
    only_on: dict[str, str] = {}
    problem: Message | None = None
    is_from_scan: bool = False

    @property
    def is_failing(self) -> bool:
        """Whether at least one node cannot use it."""
        return self.state not in ("ok", "unknown")

    def fails_on(self, node: str = "") -> bool:
        """Return whether a node cannot use it. Without a node: whether none is known that can."""
        return self.is_failing and (not self.only_on or node in self.only_on)

    def is_unreadable(self, node: str = "") -> bool:
        """Return whether a node cannot restore from it. Without a node: whether none is known that can."""
        return self.state in UNREADABLE and self.fails_on(node)

    @property
    def time(self) -> str:
        """When it began to fail, for a sentence."""
        return f"{rfc3339(self.since_ms)[:16].replace('T', ' ')} UTC"

    @property
    def command(self) -> str:
        """The arguments of the command that tries it again, and says why that fails."""
        return f"vm backup scan {self.name}" if self.is_from_scan else f"backup destination test {self.name}"

    @property
    def said(self) -> Message:
        """What is wrong with a failing destination, without the reason."""
        name, time = self.name, self.time
        said = {
            "unreachable": phrase("destination {name} does not answer, since {time}", name=name, time=time),
            "refused": phrase("destination {name} refuses access, since {time}", name=name, time=time),
            "unwritable": phrase("destination {name} refuses changes, since {time}", name=name, time=time),
            "full": phrase("destination {name} is full, since {time}", name=name, time=time),
        }[self.state]
        nodes = ", ".join(self.only_on.values())
        return phrase("{state} (only on {nodes})", state=said, nodes=nodes) if nodes else said


def contacts_of(db: Database, destination: str) -> list[NodeContact]:
    """Return the last contact of each node that has reported one."""
    return db.load(NodeContact, _CONTACTS, (destination,))


def state_of(db: Database, destination: str) -> DestinationState:
    """Return the state of the destination with this ID or name."""
    return _combine(db, get_destination(db, destination))


def all_states(db: Database) -> list[DestinationState]:
    """Return the states of all destinations, by name."""
    return [_combine(db, row) for row in all_destinations(db)] if db.has_table("destination") else []


def failing_destinations(db: Database) -> dict[str, DestinationState]:
    """Return the states of the destinations that at least one node cannot use, by their IDs."""
    return {each.id: each for each in all_states(db) if each.is_failing}


def unreadable_destinations(db: Database, node: str = "") -> list[str]:
    """Return the IDs of the destinations from which a node cannot restore; without a node, from which none can."""
    return sorted(each.id for each in all_states(db) if each.is_unreadable(node))


def _combine(db: Database, row: StoredDestination) -> DestinationState:
    contacts = contacts_of(db, row.id)
    if not contacts:
        return _from_last_scan(db, row)
    known = DestinationState(id=row.id, name=row.name, state="ok", answered_ms=max(c.answered_ms for c in contacts))
    failed = [each for each in contacts if each.state != "ok"]
    if not failed:
        return known
    # An answer from before the failure says nothing about now, unless it came from another disk.
    begun_index = 0 if row.is_on_own_disk else max(each.since_index for each in failed)
    works_elsewhere = any(each.state == "ok" and each.tried_index > begun_index for each in contacts)
    if works_elsewhere:  # a node that is away cannot try again, so its failure would stay for ever
        absent = absent_nodes(db)
        failed = [each for each in failed if each.node not in absent]
    if not failed:
        return known
    last = max(failed, key=lambda each: each.tried_index)
    is_partial = works_elsewhere and (row.is_on_own_disk or last.state != "full")
    return msgspec.structs.replace(
        known,
        state=last.state,
        since_ms=min(each.since_ms for each in failed),
        only_on={each.node: each.node_name for each in failed} if is_partial else {},
        problem=decode_message(last.problem, "") if last.problem else None,
    )


def _from_last_scan(db: Database, row: StoredDestination) -> DestinationState:
    """Below feature level 5 no contact is reported, and only a scan records that a destination has not answered."""
    ended_ms = db.value(_UNANSWERED_SCAN, (row.id,))
    if ended_ms is None:
        return DestinationState(id=row.id, name=row.name, state="unknown")
    return DestinationState(id=row.id, name=row.name, state="unreachable", since_ms=ended_ms, is_from_scan=True)
