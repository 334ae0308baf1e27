"""The transaction in which a command's ``apply`` runs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any, NamedTuple

import apsw
import msgspec

from girginosvm.core import ids
from girginosvm.core.access import Actor
from girginosvm.core.action import Command
from girginosvm.core.codec import Envelope
from girginosvm.core.errors import Problem
from girginosvm.core.holdings import Holding
from girginosvm.core.registry import Backfill
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.stored_messages import encode_message
from girginosvm.state.event_buffer import Event, EventBuffer, Requester, Subject
from girginosvm.state.later_tables import LaterTables
from girginosvm.state.records import Database
from girginosvm.state.sqlite import fetch_all


@cache
def _insert_statement(table: str, columns: tuple[str, ...]) -> str:
    """Return the INSERT statement for these columns of a table.

    The cache needs no limit: the names come from the code, so there are only as many statements as inserts in it.
    """
    return f"INSERT INTO {table} ({', '.join(columns)}) VALUES ({', '.join('?' * len(columns))})"


class Tx(Database):
    """Everything that a command may use: the rows, its request, and the index and time of its log entry.

    Deterministic: every replica that runs the same command with the same arguments writes the same rows.
    """

    def __init__(
        self,
        db: apsw.Connection,
        envelope: Envelope,
        *,
        index: int,
        at_ms: int,
        node: str,
        level: int,
        later_tables: LaterTables,
        holdings: tuple[Holding, ...] = (),
        backfills: dict[str, Backfill] | None = None,
        raise_level: Callable[[int, Iterable[Any]], tuple[str, ...]],
        control: Callable[[str], None],
        run_hooks: Callable[[Tx, Command], None],
        admit: Callable[[Tx, Command], None] = lambda tx, command: None,
    ) -> None:
        self._db = db
        self._later_tables = later_tables
        self._envelope = envelope
        self._id_count = 0
        self._raise_level = raise_level
        self._control = control
        self._run_hooks = run_hooks
        self._admit = admit
        self.level = level  # the active feature level
        self.index = index
        self.log_time_ms = at_ms
        self.node = node  # where the request came in
        self.holdings = holdings  # of all features
        self.backfills = backfills or {}
        actor = envelope.actor
        self.events = EventBuffer(Requester(actor.id, actor.name, actor.address, envelope.reason))
        self.halted_node = ""

    @property
    def actor(self) -> Actor:
        """The user or node that sent the request."""
        return self._envelope.actor

    @property
    def version(self) -> int:
        """The version of the command in the log. ``apply`` must support all versions: old entries are applied again."""
        return self._envelope.version

    @contextmanager
    def as_version(self, version: int) -> Iterator[None]:
        """Set ``version`` within a block.

        A command needs this to apply another one, whose versions are counted separately.
        """
        envelope, self._envelope = self._envelope, msgspec.structs.replace(self._envelope, version=version)
        try:
            yield
        finally:
            self._envelope = envelope

    @contextmanager
    def savepoint(self) -> Iterator[None]:
        """Undo the rows and events of the block if it raises a ``Problem``, so that the command can continue."""
        mark = self.events.mark()
        self._control("SAVEPOINT part")
        try:
            yield
        except Problem:
            self._control("ROLLBACK TO part")
            self._control("RELEASE part")
            self.events.roll_back(mark)
            raise
        self._control("RELEASE part")

    def check_request(self, command: Command) -> None:
        """Run the hooks that precede a command, for one that is applied as a part of another, as in a batch."""
        self._admit(self, command)

    def check_changes(self, command: Command) -> None:
        """Run the hooks that follow a command now, as if ``command`` had made the changes so far.

        A command calls this in a savepoint, so that a hook refuses only that part of it, such as one VM of a batch.
        """
        self._run_hooks(self, command)

    @property
    def reason(self) -> str:
        """The reason that was given with the request."""
        return self._envelope.reason

    def new_id(self) -> str:
        """A new id, the same on every replica: UUIDv5 of the request id and a counter."""
        self._id_count += 1
        return ids.derive_uuid(self._envelope.request_id, self._id_count)

    def execute(self, sql: str, params: Iterable[Any] = ()) -> int:
        """Run a statement and return the number of changed rows. A table of a later level has no rows to change."""
        cursor = self._later_tables.execute(self._db, sql, tuple(params))
        return 0 if cursor is None else self._db.changes()

    def insert(self, table: str, **columns: Any) -> None:
        """Insert a row. Table and column names must come from the code."""
        self._db.execute(_insert_statement(table, tuple(columns)), tuple(columns.values()))

    def next_keys(self, table: str, column: str, *, after: str | int | None, limit: int) -> list[str | int]:
        """Return the values of a column that follow ``after``, in order; the first ones if that is None."""
        condition, params = ("true", ()) if after is None else (f"{column} > ?", (after,))
        return self.column(f"SELECT {column} FROM {table} WHERE {condition} ORDER BY 1 LIMIT ?", (*params, limit))

    def raise_level(self, level: int, steps: Iterable[Any]) -> tuple[str, ...]:
        """Raise the feature level and run its schema changes, ``steps`` (``SchemaStep``). Returns those that ran.

        Raises ApplyHalted on a node whose release does not have them.
        """
        return self._raise_level(level, steps)

    def start_new_incarnation(self) -> str:
        """Mark the state as different from what other nodes of the cluster may have, and return the new incarnation.

        Clients that follow the state by old indexes must read everything again. The new incarnation begins with the
        one that the cluster was founded with.
        """
        row = fetch_all(self._db, "SELECT incarnation FROM machine_state")[0]
        incarnation = f"{founding_incarnation(str(row['incarnation']))}-r{self.new_id()[:8]}"
        self._db.execute("UPDATE machine_state SET incarnation = ?", (incarnation,))
        return incarnation

    def halt_node(self, node: str) -> None:
        """Let a node stop before this log entry, so that it keeps the rows that the others delete. It applies nothing
        after that either."""
        self.halted_node = node

    def event(self, kind: str, resource: str, subject_id: str, text: Message | str, **fields: Any) -> None:
        """Log an event. It is dropped if the command fails."""
        self.events.add(Event(kind, Subject(resource, subject_id), encode_message(text, self.level), fields))

    def fallback_event(self, kind: str, subject: Subject, text: Message) -> None:
        """Log an event, unless the command logs another one about the same subject."""
        self.events.add(Event(kind, subject, encode_message(text, self.level), {}, is_fallback=True))

    def prune_events(self, before_ms: int, limit: int) -> PruneResult | None:
        """Delete at most ``limit`` of the oldest events from before ``before_ms``. Returns None if there were none.

        The position of the last deleted event is kept, so that the chain can still be verified
        (``event_chain.pruned_position``).
        """
        rows = self.all("SELECT log_index, n, at_ms, chain FROM event ORDER BY log_index, n LIMIT ?", (limit,))
        old = [row for row in rows if row["at_ms"] < before_ms]
        if not old:
            return None
        last = old[-1]
        log_index, number, chain = last["log_index"], last["n"], bytes(last["chain"])
        self.execute("DELETE FROM event WHERE (log_index, n) <= (?, ?)", (log_index, number))
        previous = self.one("SELECT events FROM event_anchor")
        total = len(old) + (previous["events"] if previous else 0)
        self.execute("INSERT OR REPLACE INTO event_anchor VALUES (1, ?, ?, ?, ?)", (log_index, number, chain, total))
        return PruneResult(len(old), log_index, number, chain.hex(), total, last["at_ms"])


class PruneResult(NamedTuple):
    """Number of deleted events, position, hash and time of the last one, and the number of all ever deleted."""

    removed: int
    log_index: int
    event_number: int
    hash_hex: str
    total_removed: int
    timestamp_ms: int


def founding_incarnation(incarnation: str) -> str:
    """The incarnation that the cluster was founded with."""
    return incarnation.partition("-r")[0]
