"""Executes the commands of a log entry in one SQLite transaction.

* A request that was executed before gets its recorded result.
* A command that raises a ``Problem`` changes nothing, and the problem is its result. Some problems are logged as an
  event.
* Any other exception of a command is a bug, as are SQLite errors that come from the statement and the rows (a
  constraint, an overflow). Its result is ``internal-error``: all replicas get the same, and the log is not blocked.
* Errors that may differ between replicas (memory, the disk, an import, a command or field of a newer release) are
  ``ApplyHalted``: nothing is committed, and this node applies nothing more.
* A command that removes this node from the cluster, with data that only this node has, is ``NodeRemoved``: the node
  keeps its state from before.
* A command that needs a higher feature level than the active one is rejected, also by a release that does not know it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

import apsw
import msgspec

from girginosvm.core import codec
from girginosvm.core.action import Command
from girginosvm.core.codec import Envelope, Outcome
from girginosvm.core.errors import Conflict, InternalError, Invalid, PreconditionFailed, Problem
from girginosvm.core.holdings import Holding
from girginosvm.core.log_entries import ApplyHalted, ChangedVms, Entry, NodeRemoved, UpgradeRequired
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Backfill
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.state import feature_level, idempotency
from girginosvm.state.changes.vm_recorder import VmRecorder
from girginosvm.state.command_hooks import CommandHooks
from girginosvm.state.event_chain import ChainHead, append_events
from girginosvm.state.fingerprint import rows_digest
from girginosvm.state.later_tables import LaterTables
from girginosvm.state.log_entry_decoder import CommandDecoder, unknown_fields
from girginosvm.state.schema_changes import MigrateSchema, SchemaChanges, SchemaStep
from girginosvm.state.sqlite import DETERMINISTIC_ERRORS, SqlAuthorizer, execute_control
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_INTERNAL_TABLES = frozenset({"machine_state", "request"})
_Execute = Callable[[bytes, Entry, ChainHead], tuple[bytes, ChainHead]]  # a command: its result, the new chain head


class ExecutedEntry(NamedTuple):
    """The results of the commands, the newest hash of the event chain, the active level, and the changed tables."""

    outcomes: tuple[bytes, ...]
    chain: bytes
    level: int
    tables: tuple[str, ...]
    vms: ChangedVms | None


class _NeedsSavepoint(Exception):
    """A command was executed before, or fails. The entry is rolled back and executed again with savepoints."""


class EntryExecutor:
    """Executes entries on the writing connection of ``node``. ``authorizer`` is the one of this connection."""

    def __init__(
        self,
        db: apsw.Connection,
        authorizer: SqlAuthorizer,
        commands: Mapping[str, type[Command]],
        schema: SchemaChanges,
        log: Logger,
        *,
        supported_level: int,
        later_tables: LaterTables,
        holdings: tuple[Holding, ...],
        backfills: dict[str, Backfill],
        hooks: CommandHooks,
        node: str,
    ) -> None:
        self._db, self._authorizer, self._log = db, authorizer, log
        self._decoder, self._schema = CommandDecoder(commands), schema
        self._supported_level, self._holdings, self._node = supported_level, holdings, node
        self._later_tables, self._backfills, self._hooks = later_tables, backfills, hooks
        self._level = 0  # the active one after the last executed command
        self._changed_tables: set[str] = set()
        self._has_feature_tables = False
        self._vm_recorder = VmRecorder(db)
        db.preupdate_hook(self._on_row_change)

    def execute(self, entry: Entry, chain: bytes, level: int) -> ExecutedEntry:
        """Execute and commit an entry. ``chain``: newest hash of the event chain. ``level``: active feature level.

        Nearly always all commands are new and succeed, so that is tried first, without savepoints.
        """
        self._has_feature_tables = self._has_feature_tables or self._schema.any_applied(self._db)
        try:
            outcomes, chain = self._run_transaction(entry, chain, level, self._execute_directly)
        except _NeedsSavepoint:
            outcomes, chain = self._run_transaction(entry, chain, level, self._execute_in_savepoint)
        tables = tuple(sorted(self._changed_tables - _INTERNAL_TABLES))
        return ExecutedEntry(outcomes, chain, self._level, tables, self._vm_recorder.take())

    def recorded_outcome(self, data: bytes, applied_index: int) -> bytes:
        """Return the recorded result of a command in an entry that was applied before."""
        try:
            request_id = codec.decode_envelope(data).request_id
        except msgspec.MsgspecError:
            request_id = ""
        outcome = idempotency.recorded_result(self._db, request_id)
        if outcome is not None:
            return outcome
        detail = phrase("this log entry was applied before, and its result is no longer stored")
        return codec.encode(Outcome(applied_index, problem=Conflict("outcome-forgotten", detail).body()))

    def _run_transaction(
        self, entry: Entry, chain: bytes, level: int, execute: _Execute
    ) -> tuple[tuple[bytes, ...], bytes]:
        self._changed_tables.clear()
        self._level = level
        execute_control(self._db, "BEGIN IMMEDIATE")
        try:
            outcomes, chain = self._execute_commands(entry, chain, execute)
            execute_control(self._db, "COMMIT")
        except BaseException:
            # SQLite has rolled back already if the disk is full. An error here must not replace the first one.
            if self._db.in_transaction:
                with contextlib.suppress(apsw.Error):
                    execute_control(self._db, "ROLLBACK")
            raise
        return outcomes, chain

    def _execute_commands(self, entry: Entry, chain: bytes, execute: _Execute) -> tuple[tuple[bytes, ...], bytes]:
        head = ChainHead(0, chain)
        outcomes = []
        for data in entry.commands:
            outcome, head = execute(data, entry, head)
            outcomes.append(outcome)
            if "machine_state" in self._changed_tables:
                self._level = feature_level.active_level(self._db)
        idempotency.delete_expired(self._db, entry.timestamp_ms)
        self._db.execute(
            "UPDATE machine_state SET applied_index = ?, applied_term = ?, at_ms = ?, event_chain = ?",
            (entry.index, entry.term, entry.timestamp_ms, head.hash),
        )
        return tuple(outcomes), head.hash

    def _execute_directly(self, data: bytes, entry: Entry, head: ChainHead) -> tuple[bytes, ChainHead]:
        """Execute a command that is new and succeeds. Raises ``_NeedsSavepoint`` in all other cases."""
        try:
            envelope = codec.try_decode_envelope(data)
            if envelope is None or idempotency.check_request_id(envelope.request_id, entry.timestamp_ms) is not None:
                raise _NeedsSavepoint
            outcome, head = self._execute_body(envelope, entry, head)
            idempotency.save_result(self._db, envelope, outcome, entry.timestamp_ms)
        except Exception as error:
            raise _NeedsSavepoint from error
        return outcome, head

    def _execute_in_savepoint(self, data: bytes, entry: Entry, head: ChainHead) -> tuple[bytes, ChainHead]:
        """Execute any command, and roll it back if it fails."""
        try:
            envelope, unknown = codec.try_decode_envelope(data), ""
            if envelope is None:
                envelope, unknown = codec.decode_envelope(data), unknown_fields(data, Envelope)
        except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
            # RecursionError: a deeply nested body is invalid input and no problem of this node.
            problem = Invalid("envelope-invalid", phrase("invalid command: {reason}", reason=error)).body()
            return codec.encode(Outcome(entry.index, problem=problem)), head
        if unknown:  # it may be a condition under which newer releases do not execute the command
            raise UpgradeRequired(f"this release does not support the field {unknown} of a request: upgrade this node")
        recorded = idempotency.find_result(self._db, envelope, entry.index)
        if recorded is not None:
            return codec.encode(recorded), head
        invalid_id = idempotency.check_request_id(envelope.request_id, entry.timestamp_ms)
        if invalid_id is not None:
            return codec.encode(Outcome(entry.index, problem=invalid_id.body())), head
        tables_before = set(self._changed_tables)
        execute_control(self._db, "SAVEPOINT command")
        try:
            outcome, head = self._execute_body(envelope, entry, head)
        except ApplyHalted, ImportError, MemoryError, RecursionError:
            raise
        except Exception as error:
            if isinstance(error, apsw.Error) and not isinstance(error, DETERMINISTIC_ERRORS):
                raise
            outcome = self._roll_back_command(envelope, entry, error)
            self._changed_tables = tables_before
            if isinstance(error, Problem) and error.audited:
                head = self._log_rejection(envelope, entry, head, error)
        execute_control(self._db, "RELEASE command")
        idempotency.save_result(self._db, envelope, outcome, entry.timestamp_ms)
        return outcome, head

    def _execute_body(self, envelope: Envelope, entry: Entry, head: ChainHead) -> tuple[bytes, ChainHead]:
        """Run the command, write its events and encode its result. An error in any of them must undo all of them."""
        feature_level.check_required_level(envelope, self._level)
        tx = self._create_tx(envelope, entry)
        command = self._decoder.decode(envelope)
        for expected in envelope.expected_rows:
            if rows_digest(self._db, expected.table, expected.column, expected.value) != expected.digest:
                raise PreconditionFailed(
                    "etag-mismatch",
                    phrase("the object was changed in the meantime; nothing was changed by this request"),
                )
        self._authorizer.in_command = True
        try:
            self._hooks.run_before(tx, command)
            value = self._run_command(command, tx)
            self._hooks.run_after(tx, command)
        finally:
            self._authorizer.in_command = False
        if tx.halted_node and tx.halted_node == self._node:
            raise NodeRemoved(f"log entry {entry.index} removes this node from the cluster")
        _shorten_events(tx)
        return codec.encode(Outcome(entry.index, value=codec.encode(value))), append_events(self._db, tx, head)

    def _create_tx(self, envelope: Envelope, entry: Entry) -> Tx:
        return Tx(
            self._db,
            envelope,
            index=entry.index,
            at_ms=entry.timestamp_ms,
            node=entry.node,
            level=self._level,
            later_tables=self._later_tables,
            holdings=self._holdings,
            backfills=self._backfills,
            raise_level=self._raise_level,
            control=self._control_in_command,
            run_hooks=self._hooks.run_after,
            admit=self._hooks.run_before_part,
        )

    def _control_in_command(self, sql: str) -> None:
        self._authorizer.in_command = False
        try:
            execute_control(self._db, sql)
        finally:
            self._authorizer.in_command = True

    def _raise_level(self, level: int, steps: Iterable[SchemaStep]) -> tuple[str, ...]:
        """Raise the level and change the tables together: commands of the new level need the new tables."""
        feature_level.raise_to(self._db, level, self._supported_level)
        return self._schema.run(self._db, steps)

    def _run_command(self, command: Command, tx: Tx) -> object:
        if isinstance(command, MigrateSchema):
            return self._schema.run(self._db, command.steps)
        if not (self._has_feature_tables or self._schema.any_applied(self._db)):
            raise ApplyHalted(
                f"the log has {type(command).action.name} before the first migration, so its tables are missing"
            )
        return command.apply(tx)

    def _roll_back_command(self, envelope: Envelope, entry: Entry, error: Exception) -> bytes:
        """Roll a failed command back, and return its problem as the result, or ``internal-error`` for a bug."""
        execute_control(self._db, "ROLLBACK TO command")
        if isinstance(error, Problem):
            try:
                outcome = codec.encode(Outcome(entry.index, problem=error.stored_body(self._level)))
                codec.decode_outcome(outcome)
                return outcome
            except (msgspec.MsgspecError, TypeError, ValueError) as encoding_error:
                error = encoding_error
        self._log.error("apply.internal-error", command=envelope.name, index=entry.index, error=repr(error))
        problem = InternalError(
            "internal-error", phrase("internal error, reference {index}; nothing was changed", index=entry.index)
        )
        return codec.encode(Outcome(entry.index, problem=problem.stored_body(self._level)))

    def _log_rejection(self, envelope: Envelope, entry: Entry, head: ChainHead, problem: Problem) -> ChainHead:
        """Write an event about a rejected command, in place of its own events."""
        tx = self._create_tx(envelope, entry)
        tx.event(
            "command.refused",
            "node",
            entry.node,
            event_text("command.refused", why=problem.detail),
            command=envelope.name,
        )
        return append_events(self._db, tx, head)

    def _on_row_change(self, update: apsw.PreUpdate) -> None:
        table = update.table_name
        self._changed_tables.add(table)
        self._hooks.changed_tables.add(table)
        self._vm_recorder.record(table, update)


@since(level=5)
def _shorten_events(tx: Tx) -> None:
    """No quota counts events, so a tenant or a team could fill the database of every node with long values."""
    if tx.actor.is_confined:
        tx.events.hash_long_values()
