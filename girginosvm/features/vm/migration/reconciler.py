"""Carries out this node's part of migrations: as the target, as the source, and afterwards.

Every step looks at the log and at the host first, so it can be repeated after a crash. A migration that was interrupted
is not continued: it ends, and the VM stays where it is.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import Problem
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.migration.channel_process import Channels
from girginosvm.features.vm.migration.leftovers import delete_leftover, due_leftovers
from girginosvm.features.vm.migration.outcome import end_migration, reason_to_end
from girginosvm.features.vm.migration.records import Leftover, Migration
from girginosvm.features.vm.migration.source import MigrationSource
from girginosvm.features.vm.migration.target import MAX_ARRIVALS, Arrival
from girginosvm.features.vm.vm.on_host.step_executor import StepExecutor
from girginosvm.features.vm.vm.on_host.takeover_files import start_removal_of_takeover_files
from girginosvm.features.vm.vm.records import LeftoverKind
from girginosvm.state.reader import Reader

_MIGRATIONS: Final = """SELECT m.*, vm.generation FROM vm_migration m CROSS JOIN vm ON vm.id = m.vm
  WHERE ? IN (source, target) ORDER BY m.created_index, m.vm"""


class _State(msgspec.Struct, frozen=True):
    """Migrations from and to this node, and what it has to delete. ``failed``: those that end before they copy."""

    migrations: tuple[Migration, ...]
    copying: tuple[Migration, ...]
    failed: tuple[tuple[Migration, Problem], ...]
    incoming: tuple[Migration, ...]
    leftovers: tuple[Leftover, ...]


class MigrationReconciler:
    """Carries out the migrations from and to this node.

    A round only reads their rows. All else is done in one task for each, so none can delay or stop the others.
    """

    name = "migration"
    watched_tables = ("node_away", "member_gone", *own_vms("vm_migration", "vm_leftover", "vm_found"))
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._step_executor = StepExecutor(context)
        self._channels = Channels(context)
        self._source = MigrationSource(context, self._step_executor, self._channels)
        self._arrivals: dict[str, Arrival] = {}  # by the ID of the VM
        self._places = asyncio.Semaphore(MAX_ARRIVALS)

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. The next one follows a change."""
        active = queue.active()  # read first: the rows of these VMs may be older than the end of their task
        state: _State = await self._context.read(self._load)
        self._channels.note_migrations(state.migrations, queue)
        self._receive(state.incoming, queue, active)
        self._source.note_migrations(state.copying)
        for row in state.copying:
            if row.vm not in active:
                queue.submit(row.vm, partial(self._source.run, row))
        for row, problem in state.failed:
            if row.vm not in active:
                queue.submit(row.vm, partial(end_migration, self._context, row, problem))
        await start_removal_of_takeover_files(self._context, queue)
        self._delete_leftovers(state.leftovers, queue, active)
        return None

    def _load(self, reader: Reader) -> _State:
        node = self._context.node
        rows = reader.load(Migration, _MIGRATIONS, (node,))
        preparing = (row for row in rows if row.source == node and row.state == "preparing")
        return _State(
            migrations=tuple(rows),
            copying=tuple(row for row in rows if row.source == node and row.state == "copying"),
            failed=tuple((row, problem) for row in preparing if (problem := reason_to_end(reader, row))),
            incoming=tuple(row for row in rows if row.source != node),
            leftovers=due_leftovers(reader, node),
        )

    def _receive(self, rows: tuple[Migration, ...], queue: WorkQueue, active: frozenset[str]) -> None:
        """Keep one task running for each VM that arrives, from the beginning of its migration to the end."""
        generations = {row.vm: row.generation for row in rows}
        for vm, arrival in list(self._arrivals.items()):
            if generations.get(vm) != arrival.row.generation:
                queue.keep_running(f"{vm} resumes", self._arrivals.pop(vm).resume)
                queue.cancel(f"{vm} arrives")
        for row in rows:
            if f"{row.vm} arrives" not in active:
                self._arrivals[row.vm] = Arrival(self._context, self._step_executor, self._channels, self._places, row)
                queue.submit(f"{row.vm} arrives", self._arrivals[row.vm].run)

    def _delete_leftovers(self, rows: tuple[Leftover, ...], queue: WorkQueue, active: frozenset[str]) -> None:
        """Start to delete the leftovers of each VM, but not while this node may still create or fill those disks."""
        for row in rows:
            subject = f"{row.vm} leftover"
            writer = row.vm if row.kind is LeftoverKind.DISKS_REPLACED else f"{row.vm} arrives"
            if queue.is_backing_off(writer):
                queue.cancel(writer)
            elif active.isdisjoint((subject, writer)):
                queue.submit(subject, partial(delete_leftover, self._context, row))
