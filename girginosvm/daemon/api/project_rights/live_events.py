"""Finds the events of a log entry that a user of single projects gets in the live stream."""

from __future__ import annotations

from typing import Final

from girginosvm.core.access import Actor
from girginosvm.daemon.api.project_rights.admission import limit_reader
from girginosvm.features.administration.event.queries import FollowEvents, events_of_entry
from girginosvm.features.administration.event.responses import Event
from girginosvm.state.reader import Reader, ReaderPool

# The result must include every user and token to whom ``visible_rows`` shows an event of the log entry ?1.
_AUDIENCE: Final = """WITH objects (id) AS (
    SELECT subject_id FROM event WHERE log_index = ?1 AND +noun = 'vm'
    UNION SELECT object FROM event_owner WHERE log_index = ?1),
  holders (id) AS (SELECT holder FROM access_grant WHERE project IN (
    SELECT project FROM vm WHERE id IN objects UNION ALL SELECT project FROM vm_deletion WHERE vm IN objects
    UNION ALL SELECT name FROM project WHERE id IN objects))
  SELECT id FROM holders UNION SELECT user FROM user_group WHERE holder IN holders"""


def audience_of_entry(reader: Reader, index: int) -> frozenset[str]:
    """Return the IDs of the users and API tokens with a grant in a project that the events of an entry are about."""
    return frozenset(reader.column(_AUDIENCE, (index,)))


async def load_audience(readers: ReaderPool, index: int) -> frozenset[str]:
    """See ``audience_of_entry``. The streams of all others need no query for this entry."""
    return await readers.read_inline(lambda reader: audience_of_entry(reader, index))


async def load_project_events(readers: ReaderPool, index: int, actor: Actor) -> tuple[Event, ...]:
    """Return the events of an entry that the actor's present grants cover."""

    def load(reader: Reader) -> tuple[Event, ...]:
        limit_reader(reader, actor, FollowEvents.action.permission)
        return events_of_entry(reader, index)

    return await readers.read_inline(load)
