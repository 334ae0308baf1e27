"""A state machine with a database file, and helpers to apply commands to it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import apsw
import msgspec

from girginosvm.core import codec, ids
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.codec import Envelope, Outcome
from girginosvm.core.log_entries import ApplyResult, Entry
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Registry
from girginosvm.state import sqlite as dbs
from girginosvm.state.fingerprint import Fingerprint, fingerprint
from girginosvm.state.state_machine import SqliteStateMachine
from tests.support import sample_feature

ADA = Actor(kind="session", id="ada", name="ada@example.org", role=Role.OPERATOR)
BOB = Actor(kind="session", id="bob", name="bob@example.org", role=Role.OPERATOR)
START_MS = 1_800_000_000_000


class StateMachineHarness:
    """`log` contains all applied entries; the first one creates the tables. `at_ms` is the time of the last one."""

    def __init__(
        self, path: Path, registry: Registry = sample_feature.REGISTRY, *, checkpoint_thread: bool = False
    ) -> None:
        self.path = path
        self.registry = registry
        self.machine = SqliteStateMachine(
            path, registry, Logger(), incarnation="harness", checkpoint_thread=checkpoint_thread
        )
        self.reader = dbs.open_reader(path)
        self.log: list[Entry] = []
        self.at_ms = max(START_MS, self.machine.last_timestamp_ms())
        self._id_count = 0
        migration = self.machine.schema_command(self.request_id(), "n1")
        if migration is not None:
            self.apply(migration)

    def request_id(self, at_ms: int | None = None) -> str:
        """A new request id."""
        self._id_count += 1
        return ids.uuid7(self.at_ms if at_ms is None else at_ms, self._id_count.to_bytes(10))

    def envelope(self, command: Command, *, request_id: str = "", **fields: Any) -> Envelope:
        """The command with actor, reason and request id. `fields` replaces defaults."""
        body = codec.encode(command)
        given = {"actor": ADA, "reason": "a test", "idempotency_key": "", "request_digest": body, "version": 1} | fields
        return Envelope(
            request_id=request_id or self.request_id(), name=type(command).action.name, body=msgspec.Raw(body), **given
        )

    def entry(self, *commands: bytes) -> Entry:
        """The next entry of the log."""
        self.at_ms += 1
        return Entry(self.machine.applied_index() + 1, 1, self.at_ms, "n1", commands)

    def apply(self, *envelopes: Envelope | bytes) -> ApplyResult:
        """Apply these commands in one entry."""
        entry = self.entry(*(data if isinstance(data, bytes) else codec.encode(data) for data in envelopes))
        result = self.machine.apply(entry)
        self.log.append(entry)
        return result

    def run(self, command: Command, **fields: Any) -> Outcome:
        """Apply one command in an entry of its own."""
        return codec.decode_outcome(self.apply(self.envelope(command, **fields)).outcomes[0])

    def rows(self, sql: str, *params: Any) -> list[dbs.Row]:
        """Read with another connection."""
        return dbs.fetch_all(self.reader, sql, params)

    def names(self) -> list[str]:
        """The names of all toys."""
        return [row["name"] for row in self.rows("SELECT name FROM toy ORDER BY name")]

    def fingerprint(self) -> Fingerprint:
        """The fingerprint that another connection sees."""
        return fingerprint(self.reader)

    @property
    def writer(self) -> apsw.Connection:
        """The connection of the state machine."""
        return self.machine._db

    def close(self) -> None:
        """Close the database."""
        self.reader.close()
        self.machine.close()


def code(outcome: Outcome) -> str:
    """The problem's code, "" if there is none."""
    return outcome.problem.code if outcome.problem else ""


def value(outcome: Outcome) -> Any:
    """The value as plain data."""
    return msgspec.msgpack.decode(outcome.value)
