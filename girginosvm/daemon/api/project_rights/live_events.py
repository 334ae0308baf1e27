"""Finds the events of a log entry that a user of single projects gets in the live stream."""

from __future__ import annotations

from girginosvm.core.access import Actor
from girginosvm.daemon.api.project_rights.admission import limit_reader
from girginosvm.features.administration.event.queries import FollowEvents, events_of_entry
from girginosvm.features.administration.event.responses import Event
from girginosvm.state.reader import Reader, ReaderPool


async def load_project_events(readers: ReaderPool, index: int, actor: Actor) -> tuple[Event, ...]:
    """Return the events of an entry that the actor's present grants cover."""

    def load(reader: Reader) -> tuple[Event, ...]:
        limit_reader(reader, actor, FollowEvents.action.permission)
        return events_of_entry(reader, index)

    return await readers.read_inline(load)
