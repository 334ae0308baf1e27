"""Implements ``core.node_control.NodeControl`` with the Raft process and the doctor of this node."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.errors import HostError
from girginosvm.core.failpoints import failpoint
from girginosvm.core.node_control import RaftView
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.cluster.snapshot import create_cluster_view
from girginosvm.daemon.diagnostics.doctor import Doctor
from girginosvm.features.cluster.membership.leader_preference import pick_successor
from girginosvm.features.cluster.membership.plan import draining_members
from girginosvm.features.cluster.membership.service import members
from girginosvm.features.shared.context import ReadFn
from girginosvm.raft.ipc.client import RaftClient
from girginosvm.raft.status import responsive_members
from girginosvm.state.snapshot import copy_to
from girginosvm.state.sqlite import SqliteError

_MAX_LAG: Final = 1000  # a voter that lacks more entries cannot acknowledge a change at once
_HAND_OVER_MS: Final = 2000
_HAND_OVER_POLL_S: Final = 0.05


class AgentControl:
    """See ``NodeControl``. ``home`` is the directory with the node's data."""

    def __init__(self, client: RaftClient, doctor: Doctor, clock: Clock, home: Path, *, query_database: ReadFn) -> None:
        self._clock, self._home = clock, home
        self._archive_lock = asyncio.Lock()
        self._client = client
        self._doctor = doctor
        self._query_database = query_database

    async def view(self) -> RaftView:
        """See ``NodeControl``."""
        status = await self._client.status()
        view = create_cluster_view(status)
        voters = view.voters | view.latest_voters | view.nominated or frozenset({view.node})
        lagging = {voter for voter in voters if view.lag.get(voter, 0) > _MAX_LAG}
        return RaftView(
            leader=view.leader,
            voters=voters,
            absent=view.members - view.reachable - view.not_monitored | lagging,
            is_outdated=bool(status.halt_reason or status.snapshot_wait_reason),
        )

    async def hand_over_leadership(self) -> None:
        """See ``NodeControl``."""
        view = create_cluster_view(await self._client.status(), await self._query_database(members))
        if view.is_leader and (successor := pick_successor(view, without=draining_members(view.rows).keys())):
            await self._client.transfer_leadership(successor)

    async def critical_findings(self) -> list[Message]:
        """See ``NodeControl``."""
        checks = (await self._doctor.run_checks()).checks
        return [Message(f"check.{check.code}", check.values) for check in checks if check.state == "fail"]

    async def connected_members(self) -> list[str]:
        """See ``NodeControl``."""
        status = await self._client.status()
        return sorted(responsive_members(status), key=lambda member: (member != status.leader, member))

    async def replace_database(self, source: str) -> Path:
        """See ``NodeControl``. A leader first lets another voter lead, since it is about to apply nothing."""
        async with self._archive_lock:
            archive = await asyncio.to_thread(archive_database, self._home, f"database-{self._clock.wall_ms()}")
        await self.hand_over_leadership()
        deadline_ms = self._clock.monotonic_ms() + _HAND_OVER_MS
        while self._clock.monotonic_ms() < deadline_ms:
            status = await self._client.status()
            if status.leader not in ("", status.member):
                break
            await asyncio.sleep(_HAND_OVER_POLL_S)
        await self._client.replace_database(source)
        return archive


def archive_database(home: Path, name: str) -> Path:
    """Copy the open database into a new directory of the archive, and return the file. Raises HostError if that fails.

    The directory gets its name only when the copy is complete.
    """
    archive = home / "archive"
    unfinished = archive / "database.part"
    try:
        archive.mkdir(mode=0o700, exist_ok=True)
        shutil.rmtree(unfinished, ignore_errors=True)
        unfinished.mkdir(mode=0o700)
        copy_to(home / "db" / "state.db", unfinished / "state.db")
        fsync_path(unfinished)
        failpoint("database.archive:before")
        unfinished.rename(archive / name)
        fsync_path(archive)
        fsync_path(home)
        failpoint("database.archive:after")
    except (OSError, SqliteError) as error:
        shutil.rmtree(unfinished, ignore_errors=True)
        detail = phrase(
            "the database was not replaced, since it cannot be copied to {path}: {reason}", path=archive, reason=error
        )
        raise HostError("database-not-archived", detail) from error
    return archive / name / "state.db"
