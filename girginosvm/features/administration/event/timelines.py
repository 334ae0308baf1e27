"""Where the events of some objects are, for lists that must not read all events."""

from __future__ import annotations

import re
from typing import Final

from girginosvm.state.reader import Reader
from girginosvm.state.visibility.row_filter import quote
from girginosvm.state.visibility.timeline import Strand, Timeline, from_the_start

_PLAIN_ID: Final = re.compile(r"[\w./-]*", re.ASCII)
# Each kind of object that has events, with one search for each.
_NOUNS: Final = """WITH RECURSIVE known (id) AS (SELECT min(noun) FROM main.event UNION ALL
  SELECT (SELECT min(noun) FROM main.event WHERE noun > known.id) FROM known WHERE id NOT NULL) SELECT id FROM known"""


def about(resource: str, owners: str) -> Timeline:
    """Return the timeline of the events whose subject is one of some objects of a kind. See ``Strand.owners``."""
    return (Strand(owners, "main.event", "subject_id", "log_index", f"noun = {quote(resource)}"),)


def of_owners(owners: str) -> Timeline:
    """Return the timeline of some VMs with their backups, and of the grants in some projects."""
    return (*about("vm", owners), Strand(owners, "event_owner", "object", "log_index"))


def of_list(reader: Reader, wanted: dict[str, str]) -> Timeline:
    """Return the timeline for a list whose filter asks for these values, or none if all events may belong to it."""
    if "subject_id" in wanted and _PLAIN_ID.fullmatch(subject := wanted["subject_id"]):
        return (Strand(from_the_start(_NOUNS), "main.event", "noun", "log_index", f"subject_id = {quote(subject)}"),)
    if reader.row_filter is None:
        return ()
    return of_owners(from_the_start(reader.row_filter.history_owners))
