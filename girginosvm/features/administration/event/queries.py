"""These queries list, stream and verify the event log. The state layer owns its table and chains the rows by hash."""

from typing import Annotated, ClassVar, Final

import msgspec

from girginosvm.core.access import Role, is_allowed
from girginosvm.core.action import ChunkedQuery, ListQuery, Query, StreamingRequest, action
from girginosvm.core.errors import HostError, Invalid
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.administration.event import timelines
from girginosvm.features.administration.event.responses import Event, Events, VerifyResult
from girginosvm.features.administration.event.service import Retention, retention
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.actors import ShownActor, actor_columns, show_actor
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.event_chain import ChainPosition
from girginosvm.state.pagination import load_page, wanted_values
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.sqlite import SHOWN_TEXT

_ACTOR: Final = actor_columns("actor", "actor_name")
COLUMNS: Final = {name: name for name in ("id", "kind", "noun", "subject_id", "why")} | {
    "text": f"{SHOWN_TEXT}(text, 'event.' || kind)",
    "index": "created_index",
    "at": "at_ms",
    **_ACTOR,
    # This is all that a row shows, for `search~word`. An actor that is a node may be stored by its ID.
    "search": f"concat_ws(' ', {SHOWN_TEXT}(text, 'event.' || kind), kind, {_ACTOR['actor']}, why, node, "
    "(SELECT group_concat(n.name, ' ') FROM node n WHERE n.id IN (node, actor_name)))",
}
# Permissions needed in addition to `event.read`, by the resource and by the kind of the event.
_RESOURCE_PERMISSIONS: Final = {"user": "user.read", "token": "token.read", "provider": "provider.read"}
_KIND_PERMISSIONS: Final = {
    "membership.token-created": "membership.token",
    "membership.token-revoked": "membership.token",
}
# The row filter leaves a user of single projects only those about projects that the user administers.
_GRANT_KINDS: Final = ("access.granted", "access.revoked")


class _StoredEvent(Record, frozen=True, kw_only=True, rename={"resource": "noun", "reason": "why", "number": "n"}):
    id: str
    log_index: int
    number: int
    at_ms: int
    kind: str
    resource: str
    subject_id: str
    text: str
    actor: str
    actor_name: str
    address: str
    reason: str
    node: str


def visible_events(events: tuple[Event, ...], role: Role) -> tuple[Event, ...]:
    """Return the events that a role may read, with the actor's address only if it may list users."""
    resources, kinds = _hidden_resources_and_kinds(role)
    shown = _GRANT_KINDS if role is Role.NONE else ()
    visible = tuple(
        event for event in events if event.kind in shown or (event.noun not in resources and event.kind not in kinds)
    )
    if is_allowed(role, "user.read"):
        return visible
    return tuple(msgspec.structs.replace(event, actor_address="") for event in visible)


def _hidden_resources_and_kinds(role: Role) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the resources and the kinds whose events this role may not read."""
    resources, kinds = (
        tuple(name for name, permission in permissions.items() if not is_allowed(role, permission))
        for permissions in (_RESOURCE_PERMISSIONS, _KIND_PERMISSIONS)
    )
    return resources, kinds


def _to_events(reader: Reader, rows: list[_StoredEvent]) -> tuple[Event, ...]:
    """Convert rows to responses, with node names instead of node IDs."""
    actors = [(row.actor, row.actor_name) for row in rows]
    shown = {actor: show_actor(reader, *actor) for actor in sorted(set(actors))}
    names = {node: nodes.node_name(reader, node) for node in sorted({row.node for row in rows})}
    return tuple(_to_event(row, shown[actor], names[row.node]) for row, actor in zip(rows, actors, strict=True))


def _to_event(row: _StoredEvent, actor: ShownActor, node: str) -> Event:
    kind, text = row.kind, row.text
    message = decode_message(text, f"event.{kind}")
    return Event(
        id=row.id,
        index=row.log_index,
        at=rfc3339(row.at_ms),
        kind=kind,
        noun=row.resource,
        subject_id=row.subject_id,
        text=message.text if message else text,
        text_said=message,
        actor=actor.name,
        why=row.reason,
        actor_kind=actor.kind,
        actor_customer=actor.customer,
        actor_address=row.address,
        node=node,
    )


def events_of_entry(reader: Reader, index: int, limit: int = 500) -> tuple[Event, ...]:
    """Return the events of one log entry in order, for the live stream."""
    sql = "SELECT * FROM event WHERE log_index = ? ORDER BY n LIMIT ?"
    return _to_events(reader, reader.load(_StoredEvent, sql, (index, limit)))


def events_from(
    reader: Reader, position: tuple[int, int], limit: int, skipped_kinds: tuple[str, ...]
) -> list[tuple[tuple[int, int], Event]]:
    """Return the events from a position on, each with its own: its log index, and its number within that entry."""
    kinds = ", ".join("?" * len(skipped_kinds))
    sql = f"SELECT * FROM event WHERE (log_index, n) >= (?, ?) AND kind NOT IN ({kinds}) ORDER BY log_index, n LIMIT ?"
    rows = reader.load(_StoredEvent, sql, (*position, *skipped_kinds, limit))
    return [((row.log_index, row.number), event) for row, event in zip(rows, _to_events(reader, rows), strict=True)]


def events_about(reader: Reader, resource: str, request: ListQuery) -> Events:
    """Return a page of the events about one kind of object, which every role may read."""
    sql = "SELECT *, log_index AS created_index FROM event WHERE noun = ?"
    rows, next_cursor = load_page(_StoredEvent, reader, sql, COLUMNS, request, sql_params=(resource,))
    return Events(list(visible_events(_to_events(reader, rows), reader.role)), next_cursor, reader.applied_index)


@action(
    "GET /v1/events", cli="event list", permission="event.read", summary="List events, oldest first", response=Events
)
class ListEvents(ListQuery, frozen=True, kw_only=True):
    """The event log shows who changed what, when and why. Events about users, sessions and tokens are shown only to
    users who may list these."""

    def fetch(self, reader: Reader) -> Events:
        resources, kinds = _hidden_resources_and_kinds(reader.role)
        shown = _GRANT_KINDS if reader.row_filter else ()
        marks = [", ".join("?" * len(names)) for names in (resources, kinds, shown)]
        sql = "SELECT *, log_index AS created_index FROM event"
        if resources or kinds:
            sql += f" WHERE noun NOT IN ({marks[0]}) AND kind NOT IN ({marks[1]}) OR kind IN ({marks[2]})"
        rows, next_cursor = load_page(
            _StoredEvent,
            reader,
            sql,
            COLUMNS,
            self,
            indexed_fields=frozenset({"index"}),
            sql_params=(*resources, *kinds, *shown) if resources or kinds else (),
            timeline=timelines.of_list(reader, wanted_values(self)),
        )
        return Events(list(visible_events(_to_events(reader, rows), reader.role)), next_cursor, reader.applied_index)


@action("GET /v1/events/stream", permission="event.read", summary="Stream changes as server-sent events")
class FollowEvents(StreamingRequest, frozen=True, kw_only=True):
    """The first event is `ready`, or `reset` if the client has to load its data again. One `change` follows for each
    log entry. A client resumes with the header Last-Event-ID."""

    media_type: ClassVar[str] = "text/event-stream"

    since: Annotated[str, field("ID of the last event that the client has received.", max_length=100)] = ""


@action(
    "GET /v1/retention",
    cli="retention show",
    permission="event.read",
    summary="Show how long events and operations are kept",
    response=Retention,
)
class ShowRetention(Query, frozen=True, kw_only=True):
    """In days; 0: forever."""

    etag_rows = (("retention", "one"),)

    def fetch(self, reader: Reader) -> Retention:
        return retention(reader)


@action(
    "GET /v1/events/verify",
    cli="event verify",
    permission="event.read",
    summary="Verify that the event log was not altered",
    response=VerifyResult,
    examples=("girginosvm event verify",),
)
class VerifyEvents(ChunkedQuery, frozen=True, kw_only=True):
    """Each event contains a hash of the events before it, so changed, added and removed events are detected. The check
    takes a few seconds for a million events. It fails with the error `history-broken`."""

    limit: Annotated[int, field("Number of events to check in one request.", ge=1, le=20_000)] = 20_000

    def fetch(self, reader: Reader) -> VerifyResult:
        result = reader.verify_events(_parse_position(self.after), self.limit)
        if result.broken_at is not None:
            raise HostError(
                "history-broken",
                phrase(
                    "the event log was altered: events from log entry {broken_at} on do not match their hashes",
                    broken_at=result.broken_at,
                ),
                hint=phrase(
                    "{event_count} events before that are unchanged", event_count=f"{result.position.event_count:,}"
                ),
            )
        log_index, event_number, chain_hash, event_count = result.position
        head = chain_hash.hex()
        next_position = "" if result.is_complete else f"{log_index}.{event_number}.{event_count}.{head}"
        return VerifyResult(
            events=event_count,
            pruned=reader.pruned_event_count(),
            last_index=log_index,
            head=head,
            next=next_position,
            applied_index=reader.applied_index,
        )


def _parse_position(text: str) -> ChainPosition:
    """Parse the ``next`` of an earlier answer; an empty text is the start of the log."""
    if not text:
        return ChainPosition()
    try:
        log_index, event_number, event_count, head = text.split(".")
        position = ChainPosition(int(log_index), int(event_number), bytes.fromhex(head), int(event_count))
    except ValueError as error:
        raise Invalid(
            "list-invalid", phrase("invalid value of `after`: use the `next` of the previous answer")
        ) from error
    if not all(0 <= part < 2**63 for part in (position.log_index, position.event_number, position.event_count)):
        raise Invalid("list-invalid", phrase("invalid value of `after`: use the `next` of the previous answer"))
    return position
