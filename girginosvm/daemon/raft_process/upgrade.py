"""Reports the release of this Raft process, updates the schema, raises the feature level, and runs backfills.

The Raft process applies the log, so its release decides what a node supports. An outdated or unreachable node is only
mentioned in the reason for waiting: it does not block what the others agree on.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm import __version__
from girginosvm.core import codec, feature_levels
from girginosvm.core.action import Command
from girginosvm.core.clock import Clock, RandomSource, new_request_id
from girginosvm.core.errors import Problem, problem_from_body
from girginosvm.core.fields import SEQUENCE_BITS
from girginosvm.core.log_entries import ApplyHalted
from girginosvm.core.logger import Logger
from girginosvm.features.administration.cluster.backfills import ContinueBackfill, unfinished_backfills
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.shared.update_turns import holds_level
from girginosvm.raft.cluster_node import ClusterNode
from girginosvm.raft.single_node import SingleNode
from girginosvm.state.reader import Reader, ReaderPool
from girginosvm.state.state_machine import SqliteStateMachine

_CHECK_INTERVAL_S: Final = 1.0
_BACKFILL_PAUSE_S: Final = 0.1  # between two batches, so that slower nodes keep up
# A new leader may not know yet which nodes are reachable.
_LEADER_SETTLE_MS: Final = 10_000
_RAISE_RETRY_MS: Final = 30_000
_REPORT_INTERVAL_MS: Final = 6 * 3600 * 1000
_REPORT_CHECK_INTERVAL_MS: Final = _REPORT_INTERVAL_MS // 6


class UpgradeManager:
    """Upgrades the cluster to this release as far as all voters support it.

    A single node calls ``run_before_start``, before it accepts other commands. After that, ``run`` does the rest.
    """

    def __init__(
        self,
        raft: SingleNode | ClusterNode,
        state_machine: SqliteStateMachine,
        database: Path,
        member: str,
        clock: Clock,
        random_source: RandomSource,
        log: Logger,
    ) -> None:
        self._raft, self._state_machine, self._member = raft, state_machine, member
        self._clock, self._random_source, self._log = clock, random_source, log
        self._readers = ReaderPool(database, state_machine.later_tables, count=1)
        self._leadership: tuple[int, int] | None = None  # the term in which this node leads, and the time it began
        self._schema_term = 0  # the last term in which this node has updated the schema as leader
        self._next_report_check_ms = 0
        self._next_raise_ms = 0
        self._wait_reason = ""
        self._is_backfilling = False
        self._backfilled_level = 0  # all backfills up to this level have ended

    async def run_before_start(self) -> None:
        """Update the schema and raise the feature level. Only a failed step of the active level is an error."""
        await self.update_schema()
        await self._attempt(self._report)
        await self._attempt(self._raise_level)

    async def run(self) -> None:
        """Check once a second until cancelled, and more often during a backfill."""
        while True:
            await self._check()
            await asyncio.sleep(_BACKFILL_PAUSE_S if self._is_backfilling else _CHECK_INTERVAL_S)

    def close(self) -> None:
        """Close the database connections."""
        self._readers.close()

    async def _check(self) -> None:
        self._is_backfilling = False
        status = self._raft.status()
        if status.halt_reason or status.snapshot_wait_reason:
            return
        now_ms = self._clock.monotonic_ms()
        if now_ms >= self._next_report_check_ms:
            await self._attempt(self._report)
        leader_for_ms = self._leader_for_ms(now_ms)
        if leader_for_ms is None:
            return
        if self._leadership is not None and self._schema_term != self._leadership[0]:
            await self._attempt(self.update_schema)
        if leader_for_ms < _LEADER_SETTLE_MS or now_ms < self._next_raise_ms:
            return
        is_behind = self._state_machine.active_level < self._state_machine.supported_level
        has_succeeded = await self._attempt(self._continue_backfill)
        if not has_succeeded or (is_behind and not await self._attempt(self._raise_level)):
            self._next_raise_ms = now_ms + _RAISE_RETRY_MS

    def _leader_for_ms(self, now_ms: int) -> int | None:
        """Return how long this node has been the leader in this term; None if it is not.

        A single node has no others to wait for, so for it the waiting time is over at once.
        """
        status = self._raft.status()
        if status.role != "leader":
            self._leadership = None
            return None
        if self._leadership is None or self._leadership[0] != status.term:
            self._leadership = (status.term, now_ms)
        return _LEADER_SETTLE_MS if isinstance(self._raft, SingleNode) else now_ms - self._leadership[1]

    async def _attempt(self, step: Callable[[], Awaitable[None]]) -> bool:
        """Run a step and return whether it succeeded. A later check is the retry."""
        try:
            await step()
        except (Problem, ApplyHalted) as error:
            self._log_wait_reason(getattr(error, "detail", str(error)))
        except Exception as bug:  # must not stop the Raft process
            self._log_wait_reason(f"internal error: {bug!r}")
        else:
            return True
        return False

    def _log_wait_reason(self, reason: str) -> None:
        """Log why the level is not raised, once for each reason."""
        if reason != self._wait_reason:
            self._log.info("level.waits", feature_level=self._state_machine.active_level, reason=reason)
        self._wait_reason = reason

    async def update_schema(self) -> None:
        """Update the schema to what this release has at the active level, once all earlier entries are applied."""
        await self._raft.read_barrier()
        command = await asyncio.to_thread(self._state_machine.schema_command, self.new_request_id(), self._member)
        if command is not None:
            outcome = codec.decode_outcome(await self._raft.propose(command))
            self._log.info("schema.migrated", index=outcome.index, steps=msgspec.msgpack.decode(outcome.value))
        self._schema_term = self._leadership[0] if self._leadership else 0

    async def _report(self) -> None:
        """Report this release if the recorded one differs, or is older than six hours."""

        def read_report(reader: Reader) -> tuple[bool, Any, int]:
            has_table = reader.one("SELECT 1 FROM sqlite_schema WHERE name = 'node_release'") is not None
            sql = "SELECT release, level, at_ms FROM node_release WHERE node = ?"
            return has_table, reader.one(sql, (self._member,)) if has_table else None, reader.log_time_ms

        has_table, row, log_time_ms = await self._readers.read(read_report)
        if not has_table:
            return
        report = ReportRelease(
            node=self._member,
            release=__version__,
            level=self._state_machine.supported_level,
            sequence=self._state_machine.applied_index() << SEQUENCE_BITS,
        )
        is_recorded = row is not None and (row["release"], row["level"]) == (report.release, report.level)
        if not is_recorded or log_time_ms - row["at_ms"] >= _REPORT_INTERVAL_MS:
            await self.propose_command(report)
        self._next_report_check_ms = self._clock.monotonic_ms() + _REPORT_CHECK_INTERVAL_MS
        self._readers.close_idle_connections()

    async def _continue_backfill(self) -> None:
        """Propose one batch, if a schema change has rows left."""
        level, backfills = self._state_machine.active_level, self._state_machine.backfills
        if level == self._backfilled_level:
            return
        if await self._readers.read(lambda reader: unfinished_backfills(reader, backfills)):
            await self.propose_command(ContinueBackfill())
            self._is_backfilling = True
        else:
            self._backfilled_level = level
            self._readers.close_idle_connections()

    async def _raise_level(self) -> None:
        """Raise the feature level to what all voters support, unless an update holds it.

        Its schema changes are tried out before.
        """
        status = self._raft.status()
        voters = frozenset(status.voters or (self._member,))
        reachable = frozenset((*status.connected, self._member))

        def decide(reader: Reader) -> feature_levels.LevelDecision:
            if holds_level(reader):
                return feature_levels.held_by_update(reader.level)
            return feature_levels.decide_level(
                reader.level, nodes.node_releases(reader), voters, reader.log_time_ms, reached=reachable
            )

        if self._state_machine.active_level >= self._state_machine.supported_level:
            return
        decision = await self._readers.read(decide)
        level = min(decision.level, self._state_machine.supported_level)
        if level <= self._state_machine.active_level:
            self._log_wait_reason(decision.reason)
            return
        steps = await asyncio.to_thread(self._state_machine.pending_schema_steps, level)
        await asyncio.to_thread(self._state_machine.dry_run_schema_steps, steps)
        await self.propose_command(
            RaiseFeatureLevel(level=level, voters=tuple(sorted(voters)), reached=tuple(sorted(reachable)), steps=steps)
        )
        self._log.info("level.raised", feature_level=level, reason=decision.reason)

    async def propose_command(self, command: Command) -> None:
        """Propose a command in the name of this node, and raise its problem."""
        versioned = feature_levels.encode_for_level(command, self._state_machine.active_level)
        data = codec.encode_node_command(
            self._member,
            self.new_request_id(),
            type(command).action.name,
            versioned.body,
            version=versioned.version,
            level=versioned.required_level,
        )
        outcome = codec.decode_outcome(await self._raft.propose(data))
        if outcome.problem is not None:
            raise problem_from_body(outcome.problem)

    def new_request_id(self) -> str:
        """Return the ID for a command that this process proposes."""
        return new_request_id(self._clock, self._random_source, not_before_ms=self._state_machine.last_timestamp_ms())
