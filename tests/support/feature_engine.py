"""Runs commands on a real database without any process."""

from __future__ import annotations

import contextlib
import functools
import itertools
import tempfile
from pathlib import Path
from typing import Any

import msgspec

from girginosvm import __version__
from girginosvm.core import codec, ids
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.codec import Envelope, ExpectedRows
from girginosvm.core.errors import problem_from_body
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.core.host.host_types import Acceleration, HostFacts
from girginosvm.core.log_entries import ApplyResult, Entry
from girginosvm.core.logger import Logger
from girginosvm.core.parsing.units import GIB
from girginosvm.core.registry import Registry
from girginosvm.core.texts.stored_messages import decode_text
from girginosvm.features.administration.cluster.commands import InitCluster, RaiseFeatureLevel
from girginosvm.features.cluster.node.commands import ReportNode, ReportRelease
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.image.commands import RecordImage
from girginosvm.features.storage.pool.commands import ReportPool
from girginosvm.state import sqlite as dbs
from girginosvm.state.reader import Reader
from girginosvm.state.state_machine import SqliteStateMachine

ADMIN = Actor(kind="local", id="local", name="root", role=Role.ADMIN)
NODE = "n1"
START_MS = 1_800_000_000_000
FACTS = HostFacts(
    hostname="h1",
    cpus=8,
    cpu_model="test",
    memory_bytes=16 * GIB,
    kernel="6",
    os="test",
    libvirt="9",
    qemu="7",
    acceleration=Acceleration.TCG,
    acceleration_reason="a test",
)


class Engine:
    """Applies each command as a log entry of its own, 1 ms apart. ``level`` is the cluster's feature level; 0 means the
    highest one that the release supports.

    Creating the tables takes longer than most tests, so the database begins as a copy, unless ``from_scratch`` is set.
    """

    def __init__(self, registry: Registry = REGISTRY, *, level: int = 0, from_scratch: bool = False) -> None:
        self._dir = tempfile.TemporaryDirectory()
        self.path = Path(self._dir.name, "state.db")
        # A subclass with a ``run`` of its own has to see the first commands, too.
        is_copy = not from_scratch and registry is REGISTRY and type(self).run is Engine.run
        self.log: list[Entry] = copy_new_database(self.path, level) if is_copy else []
        self.machine = SqliteStateMachine(self.path, registry, Logger(), incarnation="test")
        self._numbers = itertools.count(len(self.log) + 1)
        # Tests move the log's clock by this.
        self.ahead_ms = 0
        self.now_ms = self.log[-1].timestamp_ms if self.machine.active_level > 1 else 0
        self.reader_db = dbs.open_reader(self.path)
        if not is_copy:
            self._begin(level or registry.level)

    def _begin(self, level: int) -> None:
        index = next(self._numbers)
        migration = self.machine.schema_command(ids.uuid7(START_MS, index.to_bytes(10)), NODE)
        assert migration is not None
        self._apply(Entry(index, 1, START_MS, NODE, (migration,)))
        if level > 1:
            self.raise_level(level)

    def raise_level(self, level: int) -> None:
        """Let the only node report a release with this level, and change to it."""
        self.run(ReportRelease(node=NODE, release=__version__, level=level))
        steps = self.machine.pending_schema_steps(level)
        self.run(RaiseFeatureLevel(level=level, voters=(NODE,), reached=(NODE,), steps=steps))

    def _apply(self, entry: Entry) -> ApplyResult:
        self.log.append(entry)
        return self.machine.apply(entry)

    def append(self, command: bytes, node: str = NODE) -> bytes:
        """Apply an encoded command. Returns the encoded outcome."""
        index = next(self._numbers)
        entry = Entry(index, 1, START_MS + index + self.ahead_ms, node, (command,))
        return self._apply(entry).outcomes[0]

    def run(
        self,
        command: Command,
        *,
        key: str = "",
        request_id: str = "",
        node: str = NODE,
        actor: Actor = ADMIN,
        reason: str = "",
        seen: tuple[ExpectedRows, ...] = (),
    ) -> Any:
        """Apply a command. Returns its result as plain data, or raises its problem."""
        said = encode_for_level(command, self.machine.active_level)
        index = next(self._numbers)
        at_ms = self.now_ms = START_MS + index + self.ahead_ms
        envelope = Envelope(
            request_id or ids.uuid7(at_ms, index.to_bytes(10)),
            actor,
            reason,
            type(command).action.name,
            said.version,
            msgspec.Raw(said.body),
            key,
            b"",
            seen,
            said.required_level,
        )
        applied = self._apply(Entry(index, 1, at_ms, node, (codec.encode(envelope),)))
        outcome = codec.decode_outcome(applied.outcomes[0])
        if outcome.problem is not None:
            raise problem_from_body(outcome.problem)
        return msgspec.msgpack.decode(outcome.value) if outcome.value else None

    def rows(self, sql: str, *params: Any) -> list[dbs.Row]:
        """The rows of a query."""
        return dbs.fetch_all(self.reader_db, sql, params)

    def event_texts(self, kind: str) -> list[str]:
        """The English texts of the events whose kind matches an SQL pattern, oldest first."""
        rows = self.rows("SELECT kind, text FROM event WHERE kind LIKE ? ORDER BY log_index, n", kind)
        return [decode_text(row["text"], f"event.{row['kind']}") for row in rows]

    @property
    def reader(self) -> Reader:
        """A reader for ``Query.fetch``."""
        return Reader(self.reader_db, self.machine.later_tables)

    def furnish(self, *, free_gb: int = 200) -> str:
        """Create a cluster with one node, a pool with free space and an image. Returns the image's id."""
        self.run(InitCluster(pool_path="/var/lib/girginosvm/storage"))
        self.run(ReportNode(node=NODE, name="h1", facts=FACTS))
        pool = self.rows("SELECT id FROM pool")[0]["id"]
        self.run(
            ReportPool(pool=pool, node=NODE, capacity_bytes=free_gb * GIB, free_bytes=free_gb * GIB, allocated_bytes=0)
        )
        record = RecordImage(
            name="tiny",
            node=NODE,
            source="upload",
            sha256="0" * 64,
            size_bytes=1,
            virtual_bytes=GIB,
            format="qcow2",
            state="ready",
        )
        return str(self.run(record)["image"])

    def close(self) -> None:
        """Close the database and delete its files."""
        self.reader_db.close()
        self.machine.close()
        self._dir.cleanup()


def copy_new_database(path: Path, level: int = 0) -> list[Entry]:
    """Write the database of a new ``Engine`` to ``path``, and return the entries that it has applied."""
    content, log = _new_database(level or REGISTRY.level)
    path.write_bytes(content)
    return list(log)


@functools.cache
def _new_database(level: int) -> tuple[bytes, tuple[Entry, ...]]:
    with contextlib.closing(Engine(level=level, from_scratch=True)) as engine:
        assert engine.machine.checkpoint() == len(engine.log)
        return engine.path.read_bytes(), tuple(engine.log)
