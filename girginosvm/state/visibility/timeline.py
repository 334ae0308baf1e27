"""Finds the log entries that concern some objects, so that a page of their history does not read that of all others.

An index has the history of each object in order. They are merged with a queue (sqlite.org/lang_with.html), which takes
one search for each object, and one for each entry that is found. A timeline only tells where to look: which rows a
user sees is decided by the query and its row filter.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.state.records import Database

_END: Final = 2**62  # after all entries


class Strand(NamedTuple):
    """The rows that some objects have in one table.

    ``owners``: a SELECT with the columns ``owner`` and ``since``, which is the first entry that counts for that object.
    ``table`` has an index of ``owner_column`` and ``entry_column``, after the columns that ``condition`` fixes.
    """

    owners: str
    table: str
    owner_column: str
    entry_column: str
    condition: str = "true"

    def where(self, owners: str) -> str:
        """Return the condition for the rows of one object. ``owners`` is the name of the table with that object."""
        return f"{self.condition} AND {self.owner_column} = {owners}.owner"


Timeline = tuple[Strand, ...]


def from_the_start(ids: str) -> str:
    """Return the ``owners`` of a strand for a SELECT with the column ``id``. Their whole history counts."""
    return f"SELECT id AS owner, 0 AS since FROM ({ids})"


def all_entries(timeline: Timeline) -> str:
    """Return a SELECT for the index of each entry."""
    return " UNION ALL ".join(
        f"SELECT {each.entry_column} FROM ({each.owners}) one CROSS JOIN {each.table} "
        f"WHERE {each.where('one')} AND {each.entry_column} >= one.since"
        for each in timeline
    )


def next_entries(
    db: Database, timeline: Timeline, start: int | None, count: int, *, descending: bool
) -> tuple[list[int], bool]:
    """Return the entries from ``start`` on without a gap, for about ``count`` rows, and whether they are all."""
    sign = -1 if descending else 1
    first = -_END if start is None else sign * max(-_END, min(start, _END))
    strands = [db.column(_merge(each, descending), (first, count)) for each in timeline]
    # A strand that has more is known only as far as it was read.
    last = min(steps[-1] if steps else _END for steps in strands)
    return [sign * step for steps in strands for step in steps if step <= last and step != _END], last == _END


def _merge(strand: Strand, descending: bool) -> str:
    """Return a SELECT for ``?2`` steps from ``?1`` on. A step is the index of an entry, negative in descending order.

    An object without further entries has the step ``_END``, so the last step tells whether there are more.
    """
    entry = strand.entry_column

    def step(owners: str, first: str) -> str:
        found, bounds = f"min({entry})", f"{entry} >= max({first}, {owners}.since)"
        if descending:
            found, bounds = f"max({entry})", f"{entry} BETWEEN {owners}.since AND -({first})"
        search = f"SELECT {found} FROM {strand.table} WHERE {strand.where(owners)} AND {bounds}"
        return f"ifnull({'-' if descending else ''}({search}), {_END})"

    return f"""WITH RECURSIVE merged (owner, since, step) AS (
      SELECT owner, since, {step("one", "?1")} FROM ({strand.owners}) one UNION ALL
      SELECT owner, since, {step("merged", "merged.step + 1")} FROM merged WHERE step < {_END} ORDER BY 3 LIMIT ?2
    ) SELECT step FROM merged ORDER BY step"""
