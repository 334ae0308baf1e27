"""Passes applied log entries on to waiting requests, reconcilers and event streams."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from girginosvm.core.clock import LogClock
from girginosvm.core.errors import Unavailable
from girginosvm.daemon.agent.applied_index import AppliedIndex
from girginosvm.daemon.agent.controllers import ControllerManager
from girginosvm.daemon.agent.own_changes import OwnChanges, own_changes
from girginosvm.http.events import AppliedChange, EventHub
from girginosvm.raft.subscriptions import TablesChanged
from girginosvm.state.reader import ReaderPool, lift_read_deadline
from girginosvm.state.sqlite import SqliteError


class ChangeFeed:
    """Reads changes from a queue. None in the queue means that some may be missing and everything has to be reloaded.

    ``is_same_member`` checks after such a gap whether the Raft process still has the same member id and database.
    """

    def __init__(
        self,
        changes: asyncio.Queue[TablesChanged | None],
        hub: EventHub,
        applied_index: AppliedIndex,
        readers: ReaderPool,
        *,
        node: str,
        is_same_member: Callable[[], bool],
        controllers: ControllerManager,
        log_clock: LogClock,
    ) -> None:
        self._changes = changes
        self._hub = hub
        self._applied_index = applied_index
        self._readers = readers
        self._node = node
        self._is_same_member = is_same_member
        self._controllers = controllers
        self._log_clock = log_clock

    async def run(self) -> None:
        """Run until cancelled, or until the member has changed and the agent restarts.

        Takes all queued changes at once, so that each receiver is woken up once for all of them.
        """
        lift_read_deadline()
        while True:
            changes = [await self._changes.get()]
            while not self._changes.empty():
                changes.append(self._changes.get_nowait())
            if None not in changes:
                await self._publish([change for change in changes if change is not None])
            elif self._is_same_member():
                await self._reload()
            else:
                return

    async def _reload(self) -> None:
        """Continue from the state of the database, in which anything may have changed."""
        incarnation, index = await self._readers.read(lambda reader: (reader.incarnation, reader.applied_index))
        if index > self._hub.index or incarnation != self._hub.incarnation:
            self._hub.reset(incarnation, index)
        await self._applied_index.advance(index)
        self._controllers.notify(())

    async def _publish(self, changes: Sequence[TablesChanged]) -> None:
        self._log_clock.record_timestamp(changes[-1].timestamp_ms)
        await self._applied_index.advance(changes[-1].index)
        tables: set[str] = set()
        for change in changes:
            self._hub.publish(AppliedChange(change.index, change.tables))
            tables.update(change.tables)
        if self._controllers.is_watching(tables):
            self._controllers.notify(tables, await self._own_changes(changes))

    async def _own_changes(self, changes: Sequence[TablesChanged]) -> OwnChanges | None:
        """Return None if it is not known which VMs have changed."""
        entries = [change.vms for change in changes if change.vms is not None]
        if len(entries) < len(changes):
            return None
        if not any(entry.vms for entry in entries):
            return OwnChanges()
        try:
            return await self._readers.read_inline(lambda reader: own_changes(reader, self._node, entries))
        except Unavailable, SqliteError:  # the reconcilers report why the database cannot be read
            return None
