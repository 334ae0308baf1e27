"""The state machine: applies log entries in order to a SQLite database, each in one transaction.

The index of the last applied entry is committed together with its changes, so an entry is never applied twice. All
tables come from the log, too (``schema_changes``): a new database only has the basic ones, and the first command of a
log creates those of the features.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterable
from pathlib import Path

import apsw

from girginosvm.core import codec
from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict, HostError
from girginosvm.core.log_entries import (
    AppliedPosition,
    ApplyHalted,
    ApplyResult,
    Entry,
    NodeRemoved,
    SnapshotRejected,
    UpgradeRequired,
)
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Registry
from girginosvm.core.system.disk_space import require_space
from girginosvm.state import feature_level
from girginosvm.state.checkpoints import Checkpoints
from girginosvm.state.command_check import CommandChecker
from girginosvm.state.command_hooks import CommandHooks
from girginosvm.state.entry_executor import EntryExecutor
from girginosvm.state.later_tables import LaterTables
from girginosvm.state.reader import Reader
from girginosvm.state.schema_changes import MigrateSchema, SchemaChanges, SchemaStep
from girginosvm.state.snapshot import applied_position, copy_to, open_snapshot, page_size, restore_from
from girginosvm.state.sqlite import SqlAuthorizer, execute_control, fetch_all, open_writer
from girginosvm.state.tx import founding_incarnation


def open_state_machine(
    path: Path, registry: Registry, log: Logger, *, incarnation: str, node: str = ""
) -> SqliteStateMachine:
    """Open the state machine with the database at ``path``.

    Raises HostError ``database-damaged`` if the file is damaged, and ``database-closed`` if the host does not allow to
    open it.
    """
    try:
        return SqliteStateMachine(path, registry, log, incarnation=incarnation, node=node, checkpoint_thread=True)
    except (apsw.CorruptError, apsw.NotADBError) as error:
        raise HostError(
            "database-damaged",
            f"{path} is damaged: {error}",
            hint="keep a copy of the file, it may be the only one; then see: girginosvm explain database-damaged",
        ) from error
    except apsw.Error as error:
        raise HostError("database-closed", f"{path} cannot be opened: {error}") from error


class SqliteStateMachine:
    """The only writer of the state database. Thread-safe: one thread applies, others may try schema changes.

    ``reject_reason`` checks a command before it is appended to the log (``CommandChecker``). ``node``: the id of this
    node, which stops before it would delete its own data (``NodeRemoved``). ``on_commit`` gets the changed tables
    of each entry before the next one is applied; it must return at once and raise nothing.
    """

    def __init__(
        self,
        path: Path,
        registry: Registry,
        log: Logger,
        *,
        incarnation: str,
        node: str = "",
        checkpoint_thread: bool = False,
    ) -> None:
        commands: dict[str, type[Command]] = {**registry.commands, MigrateSchema.action.name: MigrateSchema}
        self._path = path
        self._authorizer = SqlAuthorizer()
        self._schema = SchemaChanges(registry.features)
        self._registry, self._node = registry, node
        self._lock = threading.Lock()
        self.supported_level = registry.level
        self.on_commit: Callable[[tuple[str, ...]], None] = lambda tables: None
        self.backfills = registry.backfills
        self.later_tables = LaterTables(registry.features)
        self.reject_reason = CommandChecker(commands, self._schema, self.supported_level).reject_reason
        self._db = open_writer(path)
        try:
            self._db.authorizer = self._authorizer
            self._schema.initialize(self._db, incarnation, self.supported_level)
            self._load_position()
            self._checkpoints = Checkpoints(self._db, path, log, in_background=checkpoint_thread)
            self._executor = EntryExecutor(
                self._db,
                self._authorizer,
                commands,
                self._schema,
                log,
                supported_level=self.supported_level,
                later_tables=self.later_tables,
                holdings=registry.holdings,
                backfills=self.backfills,
                hooks=CommandHooks(registry.features),
                node=node,
            )
        except BaseException:
            self._db.close()
            raise

    def _load_position(self) -> None:
        position = applied_position(self._db)
        self._applied_index, self._last_timestamp_ms = position.index, position.at_ms
        self._chain = bytes(fetch_all(self._db, "SELECT event_chain FROM machine_state")[0]["event_chain"])
        self.active_level = feature_level.active_level(self._db)

    def applied_index(self) -> int:
        """The last entry in the database."""
        return self._applied_index

    def last_timestamp_ms(self) -> int:
        """The timestamp of the last entry."""
        return self._last_timestamp_ms

    def schema_command(self, request_id: str, node: str) -> bytes | None:
        """Return the command that runs the pending schema changes of the active level, or None if there are none.

        They are tried first, so that no command enters the log that cannot be applied.
        """
        steps = self.pending_schema_steps(self.active_level)
        if not steps:
            return None
        self.dry_run_schema_steps(steps)
        body, level = codec.encode(MigrateSchema(steps=steps)), self._schema.required_level(steps)
        return codec.encode_node_command(node, request_id, MigrateSchema.action.name, body, level=level)

    def pending_schema_steps(self, level: int) -> tuple[SchemaStep, ...]:
        """Return the schema changes up to a feature level that have not run yet."""
        with self._lock:
            return self._schema.pending(self._db, level)

    def dry_run_schema_steps(self, steps: Iterable[SchemaStep]) -> None:
        """Run schema changes and roll them back. Raises Conflict ``migration-failed`` if they fail.

        Nothing is applied meanwhile, so this shows how long the real run will block.
        """
        with self._lock:
            execute_control(self._db, "BEGIN IMMEDIATE")
            self._authorizer.in_command = True
            try:
                self._schema.run(self._db, steps)
            except ApplyHalted as error:
                raise Conflict("migration-failed", f"{error}; nothing was changed") from error
            finally:
                self._authorizer.in_command = False
                if self._db.in_transaction:  # SQLite has rolled back already if the disk is full
                    execute_control(self._db, "ROLLBACK")

    def checkpoint(self) -> int:
        """Make all applied entries durable and return the last one: the log may be compacted up to it.

        Returns 0 if a reader or the disk prevents it. Then the log must be kept until a later checkpoint.
        """
        with self._lock:
            return self._applied_index if self._checkpoints.run_fully() else 0

    def snapshot(self, path: Path) -> AppliedPosition:
        """Copy the state into the new file ``path``, in any thread. Raises OSError or apsw.Error if that fails."""
        return copy_to(self._path, path)

    def install(self, path: Path) -> AppliedPosition:
        """Replace the state by a snapshot, in one durable transaction of the open database.

        SnapshotRejected: it is from another cluster, damaged, older than this state, or too large for the disk.
        UpgradeRequired: only a newer release can install it. NodeRemoved: this node would lose its VMs. Nothing was
        changed in these cases. ApplyHalted: this node can apply nothing more.
        """
        try:
            require_space(self._path.parent, path.stat().st_size)  # for the write-ahead log
            with self._lock, contextlib.closing(open_snapshot(path)) as source:
                self._check_installable(source)
                restore_from(self._db, source)
                self._load_position()
                return applied_position(self._db)
        except OSError as error:
            raise SnapshotRejected(f"it cannot be installed now: {error.strerror}") from error
        except apsw.FullError as error:
            with self._lock:
                self._checkpoints.free_space()  # that of the partial copy
            raise SnapshotRejected("it cannot be installed now: the disk of the database is full") from error
        except apsw.Error as error:
            raise ApplyHalted(
                f"the snapshot {path.name} could not be installed: {type(error).__name__}: {error}"
            ) from error

    def _check_installable(self, source: apsw.Connection) -> None:
        """Raise if a snapshot is from another cluster, older than this state, or from a newer release, or if this
        node was removed and would lose its data."""
        (cluster, pages), (source_cluster, source_pages) = (
            (
                founding_incarnation(fetch_all(db, "SELECT incarnation FROM machine_state")[0]["incarnation"]),
                page_size(db),
            )
            for db in (self._db, source)
        )
        if (source_cluster, source_pages) != (cluster, pages):
            raise SnapshotRejected(
                f"it belongs to cluster {source_cluster} (page size {source_pages}), "
                f"this node to {cluster} (page size {pages})"
            )
        position = applied_position(source)
        if position.index < self._applied_index:
            raise SnapshotRejected(
                f"it ends with entry {position.index}, and this database with entry {self._applied_index}"
            )
        try:
            feature_level.check_supported(source, self.supported_level)
            self._schema.check_known(source)
        except Conflict as error:
            error_type = ApplyHalted if error.code == "schema-changed" else UpgradeRequired
            raise error_type(
                f"the leader's snapshot is from a newer release: {error.detail}; upgrade this node"
            ) from error
        if self._schema.any_applied(self._db) and self._registry.deletes_node(
            Reader(self._db, self.later_tables), Reader(source, self.later_tables), self._node
        ):
            raise NodeRemoved("this node was removed from the cluster")

    def close(self) -> None:
        """Close the database."""
        with self._lock:
            self._checkpoints.close()

    def apply(self, entry: Entry) -> ApplyResult:
        """Apply an entry. Raises nothing but ApplyHalted. An entry that was applied before changes nothing."""
        with self._lock:
            return self._apply(entry)

    def _apply(self, entry: Entry) -> ApplyResult:
        try:
            if entry.index <= self._applied_index:
                outcomes = (self._executor.recorded_outcome(data, self._applied_index) for data in entry.commands)
                return ApplyResult(tuple(outcomes))
            if entry.index != self._applied_index + 1:
                raise ApplyHalted(
                    f"entry {entry.index} follows entry {self._applied_index}: entries between them are missing"
                )
            executed = self._executor.execute(entry, self._chain, self.active_level)
        except ApplyHalted:
            raise
        except Exception as error:
            raise ApplyHalted(f"entry {entry.index} could not be applied: {type(error).__name__}: {error}") from error
        self._applied_index, self._last_timestamp_ms = entry.index, entry.timestamp_ms
        self._chain, self.active_level = executed.chain, executed.level
        self._checkpoints.run_if_due()
        self.on_commit(executed.tables)
        return ApplyResult(executed.outcomes, executed.tables, executed.vms)
