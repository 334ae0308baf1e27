"""Runs this node's part of the acceptance test, and deletes what runs have left."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import Final, NamedTuple

from girginosvm.core.action import Command
from girginosvm.core.backup.vm_jobs import DeleteRepository
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.features.administration.cluster_selftest import leftovers, progress, records
from girginosvm.features.administration.cluster_selftest.node_part import NodePart
from girginosvm.features.administration.cluster_selftest.records import OwnObject, Run
from girginosvm.features.administration.cluster_selftest.reports import (
    AdvanceClusterSelftest,
    EndSelftestPart,
    ForgetSelftestRepository,
)
from girginosvm.features.administration.cluster_selftest.step_runner import PartEndedError
from girginosvm.features.backup.destination.records import all_keys
from girginosvm.features.backup.destination.service import load_destination, repository_path
from girginosvm.features.cluster.chore.working_node import working_node
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_PART: Final = "part "
_POLL_S: Final = 1.0
# A deletion that fails is an operation and an event each time, so it is repeated less often after the run.
_REPEAT_S: Final = 20.0
_LATE_REPEAT_S: Final = 600.0


class _Work(NamedTuple):
    own_run: Run | None
    is_active: bool
    is_due: bool
    deletions: dict[str, Command]
    repositories: list[OwnObject]


class ClusterSelftestReconciler:
    """Each node runs its own part. The working node ends the run, and cleans up."""

    name = "cluster_selftest"
    watched_tables = ("selftest_run",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while a run has no result."""
        context, active = self._context, queue.active()
        if not await context.read(_has_work):
            return None
        work = await context.read(self._load)
        own_part = f"{_PART}{work.own_run.id}" if work.own_run else ""
        for subject in active:
            if subject.startswith(_PART) and subject != own_part:
                queue.cancel(subject)
        if work.own_run and own_part not in active:
            queue.submit(own_part, partial(self._carry_out, work.own_run))
        for subject, command in work.deletions.items():
            queue.keep_running(subject, partial(self._delete, command, _REPEAT_S if work.is_active else _LATE_REPEAT_S))
        for repository in work.repositories:
            queue.keep_running(f"repository {repository.id}", partial(self._delete_repository, repository))
        if work.is_due:
            await context.propose(AdvanceClusterSelftest())
        return _POLL_S if work.is_active or work.is_due else None

    def _load(self, reader: Reader) -> _Work:
        node, run = self._context.node, records.last_run(reader)
        cleans = working_node(reader) == node
        return _Work(
            own_run=run if run and records.has_part(reader, run.id, node) else None,
            is_active=run is not None and not run.has_ended,
            is_due=cleans and progress.is_due(reader, self._context.log_clock.now_ms(reader.log_time_ms)),
            deletions=leftovers.deletions(reader) if cleans else {},
            repositories=leftovers.unused_repositories(reader, node, of_removed_nodes=cleans),
        )

    async def _carry_out(self, run: Run) -> None:
        context = self._context
        is_interrupted = await context.read(lambda reader: records.has_begun(reader, run.id, context.node))
        with contextlib.suppress(PartEndedError):
            part = NodePart(context, run)
            if not is_interrupted:
                await part.run()
            await part.runner.send(EndSelftestPart(run=run.id, node=context.node, is_interrupted=is_interrupted))

    async def _delete(self, command: Command, pause_s: float) -> None:
        try:
            await self._context.propose(command)
        except NotFound:  # the working node has changed, and the former one was faster
            return
        except Conflict as refusal:  # such as a backup that a restore still reads
            self._context.log.info("selftest.deletion-waits", detail=refusal.detail)
        await asyncio.sleep(pause_s)

    async def _delete_repository(self, own: OwnObject) -> None:
        """An interrupted backup leaves files that no row names. The key may have been rotated meanwhile."""
        context = self._context
        destination = await load_destination(context, own.destination)
        keys = await context.read(all_keys)
        for path in sorted({repository_path(context.cluster, own.id, key) for key in keys}):
            if destination.may_delete:  # its mode may have changed during the test
                await context.workers.run(DeleteRepository(destination, path))
        await context.propose(ForgetSelftestRepository(id=own.id))


def _has_work(reader: Reader) -> bool:
    sql = "SELECT 1 FROM selftest_object UNION ALL SELECT 1 FROM selftest_run WHERE state IN ('running', 'cleaning')"
    return reader.one(f"{sql} LIMIT 1") is not None
