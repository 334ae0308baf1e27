"""Local reads: each in one read transaction, short ones on the event loop, long ones in a thread pool.

Passing a read to a thread takes longer than most reads, since both threads need the interpreter lock.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import queue
import time
from collections.abc import Callable, Hashable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from pathlib import Path
from typing import Any, Final, NamedTuple

import apsw

from girginosvm.core.access import Role
from girginosvm.core.codec import ExpectedRows
from girginosvm.core.errors import Unavailable
from girginosvm.core.holdings import Holding
from girginosvm.core.host.vm_types import HostView
from girginosvm.core.system.heap import trim_heap
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.event_chain import ChainCheck, ChainPosition, pruned_position, verify_from, verify_tail
from girginosvm.state.fingerprint import rows_digest
from girginosvm.state.later_tables import NO_LATER_TABLES, LaterTables
from girginosvm.state.records import Database
from girginosvm.state.sqlite import Row, open_reader
from girginosvm.state.visibility.row_filter import RowFilter


class Viewpoint(NamedTuple):
    """The node that reads: its member id ("" if no node does), and whether it is cut off from the cluster's changes.

    Such a node cannot store what happens on its own host either. So ``host`` then has what the host says.
    ``absent_since_ms`` is the log time at which an absence of this node began that it has not reported yet, or 0.
    """

    node: str = ""
    cut_off: bool = False
    host: HostView = HostView()
    absent_since_ms: int = 0


class _Position(NamedTuple):
    """The columns of ``_POSITION``."""

    applied_index: int
    at_ms: int
    incarnation: str
    level: int


_POSITION: Final = "SELECT applied_index, at_ms, incarnation, feature_level FROM machine_state"
_STEPS_PER_CHECK: Final = 20_000  # of SQLite's virtual machine, between two checks of the deadline: about 1 ms
MAX_INLINE_READ_S: Final = 0.004  # how long a read may block the event loop
_MAX_CACHED: Final = 32
# A connection needs 1.5 MiB for the schema and its statements. Short reads share one: they take turns at the
# interpreter lock anyway. A read that has waited this long opens another, which is closed after a time without that.
_WAIT_FOR_CONNECTION_S: Final = 0.01
_KEEP_CONNECTIONS_S: Final = 10.0
# The one task whose reads have no deadline, or True for every task that inherits this value.
_patient_task: Final[ContextVar[asyncio.Task[Any] | bool | None]] = ContextVar("patient_task", default=False)


def lift_read_deadline(*, with_subtasks: bool = False) -> None:
    """Let all further reads of the current task take as long as they need.

    On a busy host, any read can wait longer than its deadline. Use this in a task whose failure would end the process
    or an operation. Tasks that it starts keep the deadline, unless ``with_subtasks`` is set.
    """
    _patient_task.set(with_subtasks or asyncio.current_task())


class Reader(Database):
    """What a query reads from: one consistent state, the one after entry ``applied_index``.

    The queries of features need ``later_tables`` to run below the newest feature level.
    """

    def __init__(self, db: apsw.Connection, later_tables: LaterTables = NO_LATER_TABLES) -> None:
        self._db = db
        self._later_tables = later_tables
        self._position: _Position | None = None
        self.viewpoint = Viewpoint()
        self.role = Role.ADMIN  # of the user: queries leave out what the role may not read
        self.row_filter: RowFilter | None = None  # for a user of single projects

    def all(self, sql: str, params: Iterable[Any] = ()) -> list[Row]:
        """Return all rows as dictionaries by column name. Tables have only the rows that ``row_filter`` leaves."""
        return super().all(self.row_filter.apply(self._db, sql) if self.row_filter else sql, params)

    def _read_position(self) -> _Position:
        """Read the position of this state in the log on first use, since many queries do not need it."""
        if self._position is None:
            self._position = _Position._make(next(iter(self._db.execute(_POSITION))))
        return self._position

    @property
    def applied_index(self) -> int:
        """The last log entry in this state."""
        return self._read_position().applied_index

    @property
    def log_time_ms(self) -> int:
        """The timestamp of the last log entry in this state."""
        return self._read_position().at_ms

    @property
    def incarnation(self) -> str:
        """The incarnation of the cluster. It changes with a recovery, since indexes from before cannot be compared."""
        return self._read_position().incarnation

    @property
    def level(self) -> int:
        """The active feature level."""
        return self._read_position().level

    @property
    def holdings(self) -> tuple[Holding, ...]:
        """The rules of all features for their tables."""
        return self._later_tables.holdings

    def row_version(self, table: str, column: str, value: str) -> ExpectedRows:
        """The current version of these rows. A command with it is applied only if they have not changed."""
        return ExpectedRows(table, column, value, rows_digest(self._db, table, column, value))

    def verify_events(self, since: ChainPosition, limit: int) -> ChainCheck:
        """Verify events after ``since``: see ``event_chain.verify_from``."""
        return verify_from(self._db, since, limit)

    def verify_last_events(self, limit: int) -> ChainCheck:
        """Verify the last events: see ``event_chain.verify_tail``."""
        return verify_tail(self._db, limit)

    def pruned_event_count(self) -> int:
        """Number of events that were ever deleted because of their age."""
        return pruned_position(self._db).event_count

    def integrity_error(self) -> str:
        """Return what SQLite finds wrong with the file (PRAGMA quick_check), or an empty text. Reads the whole file."""
        try:
            rows = self._db.execute("PRAGMA quick_check(3)").fetchall()
        except (apsw.CorruptError, apsw.NotADBError) as error:
            return str(error)
        report = "; ".join(" ".join(str(row[0]).split()) for row in rows)
        return "" if report == "ok" else report


class ReaderPool:
    """Read-only connections, and the threads that use them."""

    def __init__(self, path: Path, later_tables: LaterTables = NO_LATER_TABLES, *, count: int = 4) -> None:
        self._path = path
        self._later_tables = later_tables
        self._idle_connections: queue.SimpleQueue[apsw.Connection] = queue.SimpleQueue()
        self._has_connection = False
        self._keep_connections_until_s = 0.0
        self._threads = ThreadPoolExecutor(count, thread_name_prefix="read")
        self._inline_connection: apsw.Connection | None = None
        self._inline_deadline_s = 0.0
        self._cache: dict[Hashable, Any] = {}
        self._cache_version = -1

    async def prepare(self) -> None:
        """Do the work that is needed once below the newest feature level, without a deadline.

        Otherwise the first reads would each do it, side by side and within their deadlines.
        """

        def find_later_tables() -> None:
            with contextlib.closing(open_reader(self._path)) as db:
                self._later_tables.prepare(db)

        await asyncio.get_running_loop().run_in_executor(self._threads, find_later_tables)

    async def read_inline[T](
        self, fetch: Callable[[Reader], T], *, deadline_s: float = 5.0, cache_key: Hashable = None
    ) -> T:
        """Run ``fetch`` in one read transaction on the event loop, which is faster than a thread for short reads.

        After ``MAX_INLINE_READ_S``, or if the database is locked, ``fetch`` is interrupted and run again by ``read``.
        So it may run twice and must have no side effects.

        With a ``cache_key`` the result is reused until the next commit. Callers share it and must not change it.
        """
        if self._inline_connection is None:
            self._inline_connection = self._open_inline_connection()
        self._inline_deadline_s = time.monotonic() + MAX_INLINE_READ_S
        try:
            # The version changes with every commit of another connection (SQLite, PRAGMA data_version). This connection
            # commits nothing. Unlike ``Connection.pragma``, ``execute`` keeps the statement prepared.
            version = self._inline_connection.execute("PRAGMA data_version").get if cache_key is not None else 0
            if cache_key is not None and version == self._cache_version:
                cached: T | None = self._cache.get(cache_key)
                if cached is not None:
                    return cached
            result = self._run_in_transaction(self._inline_connection, fetch)
        except apsw.InterruptError, apsw.BusyError:
            return await self.read(fetch, deadline_s=deadline_s)
        if cache_key is not None:
            if version != self._cache_version or len(self._cache) >= _MAX_CACHED:
                self._cache.clear()
            self._cache_version = version
            self._cache[cache_key] = result
        return result

    def _open_inline_connection(self) -> apsw.Connection:
        db = open_reader(self._path)
        db.set_busy_timeout(0)
        db.set_progress_handler(lambda: time.monotonic() > self._inline_deadline_s, _STEPS_PER_CHECK // 5)
        return db

    async def read[T](self, fetch: Callable[[Reader], T], *, deadline_s: float = 5.0) -> T:
        """Run ``fetch`` in one read transaction in a thread.

        Raises Unavailable ``read-slow`` after the deadline. SQLite is interrupted then, so slow reads cannot block all
        threads.
        """
        loop = asyncio.get_running_loop()
        if _patient_task.get() in (True, asyncio.current_task()):
            return await loop.run_in_executor(self._threads, self._run_in_thread, fetch, math.inf)
        deadline = time.monotonic() + deadline_s
        too_slow = Unavailable(
            "read-slow",
            phrase("reading the database took longer than {deadline_s} s", deadline_s=f"{deadline_s:g}"),
            retry_after_s=1,
        )
        try:
            async with asyncio.timeout(deadline_s):
                return await loop.run_in_executor(self._threads, self._run_in_thread, fetch, deadline)
        except (TimeoutError, apsw.InterruptError) as error:
            raise too_slow from error

    def _run_in_thread[T](self, fetch: Callable[[Reader], T], deadline: float) -> T:
        db = self._take_connection()
        db.set_progress_handler(lambda: time.monotonic() > deadline, _STEPS_PER_CHECK)
        try:
            return self._run_in_transaction(db, fetch)
        finally:
            self._return_connection(db)

    def _take_connection(self) -> apsw.Connection:
        try:
            return self._idle_connections.get(self._has_connection, _WAIT_FOR_CONNECTION_S)
        except queue.Empty:
            self._has_connection, self._keep_connections_until_s = True, time.monotonic() + _KEEP_CONNECTIONS_S
            return open_reader(self._path)

    def _return_connection(self, db: apsw.Connection) -> None:
        if self._idle_connections.empty() or time.monotonic() < self._keep_connections_until_s:
            self._idle_connections.put(db)
        else:
            db.close()
            trim_heap()

    def _run_in_transaction[T](self, db: apsw.Connection, fetch: Callable[[Reader], T]) -> T:
        try:
            db.execute("BEGIN")  # if it is interrupted, the transaction may have begun
            return fetch(Reader(db, self._later_tables))
        finally:
            # ROLLBACK may be interrupted as well, and the connection would be useless inside a transaction. SQLite
            # checks the deadline only once in so many steps, so the second one is not interrupted.
            while db.in_transaction:
                with contextlib.suppress(apsw.InterruptError):
                    db.execute("ROLLBACK")

    def close_idle_connections(self) -> None:
        """Free the memory of the threads' connections, for a user that reads rarely. The next read opens one."""
        self._has_connection = False
        with contextlib.suppress(queue.Empty):
            while True:
                self._idle_connections.get_nowait().close()
        trim_heap()

    def close(self) -> None:
        """End the threads and close all connections."""
        self._threads.shutdown(wait=True, cancel_futures=True)
        self.close_idle_connections()
        if self._inline_connection is not None:
            self._inline_connection.close()
