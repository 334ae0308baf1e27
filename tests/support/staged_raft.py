"""Takes the place of the Raft process for a staged node: one real database, and the contacts that a test chooses."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.errors import NoQuorum, Unavailable
from girginosvm.core.log_entries import ApplyResult, Entry
from girginosvm.core.logger import Logger
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.membership.cluster_view import has_majority
from girginosvm.features.cluster.membership.service import members
from girginosvm.features.registry import REGISTRY
from girginosvm.raft.status import JournalStatus, Status
from girginosvm.raft.subscriptions import TablesChanged
from girginosvm.state import sqlite
from girginosvm.state.state_machine import SqliteStateMachine
from tests.support.feature_engine import START_MS, Engine

_SILENT_MS = 10_000


class LiveEngine(Engine):
    """An engine whose log has the time of day, and that two threads may use. A new database has feature level 1.

    ``shift_ms`` moves the log's clock, and ``fixed_ms`` stops it. ``listeners`` are called after each entry.
    """

    def __init__(self, path: Path) -> None:
        is_new = not path.exists()
        self.path, self.log, self.shift_ms = path, [], 0
        self.fixed_ms = 0
        self.lock = threading.RLock()
        self.listeners: list[Callable[[TablesChanged], None]] = []
        self.machine = SqliteStateMachine(path, REGISTRY, Logger(), incarnation="test")
        self.reader_db = sqlite.open_reader(path)
        self._numbers = itertools.count(self.machine.applied_index() + 1)
        self.ahead_ms = self.now_ms = 0
        if is_new:
            self._begin(1)

    def _time_ms(self) -> int:
        return max(self.fixed_ms or int(time.time() * 1000) + self.shift_ms, self.machine.last_timestamp_ms())

    def _apply(self, entry: Entry) -> ApplyResult:
        self.now_ms = self._time_ms()
        result = self.machine.apply(msgspec.structs.replace(entry, timestamp_ms=self.now_ms))
        for listener in self.listeners:
            listener(TablesChanged(entry.index, self.now_ms, result.changed_tables, result.changed_vms))
        return result

    def append(self, command: bytes, node: str = "") -> bytes:
        with self.lock:
            return super().append(command, node)

    def run(self, command: Command, **options: Any) -> Any:
        with self.lock:
            self.ahead_ms = self._time_ms() - START_MS - self.machine.applied_index()
            return super().run(command, **options)

    def close(self) -> None:
        self.reader_db.close()
        self.machine.close()


class StagedRaft:
    """Has the methods of ``RaftClient`` that the API uses. ``member`` leads while it reaches a majority.

    The first three members that are not drained vote. Tests set the public attributes; sets hold the IDs of members.
    """

    def __init__(self, engine: LiveEngine, member: str, read: Callable[..., Any]) -> None:
        self._engine, self._read = engine, read
        self.member = member
        self.silent: set[str] = set()
        self.not_monitored: set[str] = set()
        self.lag: dict[str, int] = {}
        self.journal = JournalStatus()
        self.is_stopped = False

    async def status(self) -> Status:
        if self.is_stopped:
            raise Unavailable("raft-away", phrase("the Raft service of this node does not respond"), retry_after_s=1)
        rows = sorted(await self._read(members), key=lambda row: row.id)
        everyone = tuple(row.id for row in rows) if len(rows) > 1 else ()
        voters = tuple(row.id for row in rows[:3] if everyone and not row.drained)
        connected = tuple(sorted(set(everyone) - self.silent - self.not_monitored - {self.member}))
        leads = not voters or has_majority(set(voters), {self.member, *connected})
        index = self._engine.machine.applied_index()
        return Status(
            member=self.member,
            term=1,
            applied_index=index,
            last_index=index,
            first_index=1,
            commit_index=index,
            pending_proposals=0,
            halt_reason="",
            last_timestamp_ms=self._engine.now_ms,
            role="leader" if leads else "follower",
            leader=self.member if leads else "",
            leader_silent_ms=0 if leads else _SILENT_MS,
            members=everyone,
            voters=voters,
            connected=connected,
            not_monitored=tuple(self.not_monitored),
            silent_ms=dict.fromkeys(self.silent, _SILENT_MS),
            lag=dict.fromkeys(connected, 0) | self.lag if leads else {},
            journal=self.journal,
        )

    async def read_barrier(self) -> None:
        if not (await self.status()).leader:
            raise NoQuorum("no-leader", phrase("the change was not made: the cluster has no leader"), retry_after_s=1)

    async def propose(self, command: bytes) -> bytes:
        await self.read_barrier()
        return self._engine.append(command, self.member)

    async def silence_at_leader_ms(self, member: str) -> int:
        return _SILENT_MS if member in self.silent else 0
