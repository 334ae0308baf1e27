"""Finds out whether a migration has to end, and writes its end to the log."""

from __future__ import annotations

import asyncio
from typing import Final

from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.membership.service import membership_of
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement import REPORT_TIMEOUT_MS
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.migration.records import Migration
from girginosvm.features.vm.migration.reports import CompleteMigration, EndMigration, ReportTargetReady
from girginosvm.features.vm.vm.on_host.load_desired import desired_generation
from girginosvm.state.reader import Reader

_RETRY_S: Final = 0.5
CANCELLED: Final = HostError("migration-cancelled", phrase("the migration was cancelled"))
_COPY_CANCELLED: Final = HostError("migration-cancelled", phrase("the copying of the disks was cancelled"))
TARGET_REMOVED: Final = HostError("node-removed", phrase("the target was removed from the cluster"))


def is_over(reader: Reader, row: Migration) -> bool:
    """Whether the log has ended a migration. A forced stop, a failover and the removal of a node do that, too."""
    return desired_generation(reader, row.vm, row.source) != row.generation


def reason_to_end(reader: Reader, row: Migration) -> Problem | None:
    """Return why the source must not go on with a migration, as far as the log says it, or None.

    While data is copied, the connection itself shows whether the target answers.
    """
    if is_over(reader, row) or reader.value("SELECT cancelled FROM vm_migration WHERE vm = ?", (row.vm,)):
        return CANCELLED
    if has_lost_target(reader, row):
        return TARGET_REMOVED
    if row.state == "preparing":
        reported_ms = reader.value("SELECT reported_at_ms FROM node WHERE id = ?", (row.target,)) or 0
        is_silent = reader.log_time_ms - max(reported_ms, row.at_ms) > REPORT_TIMEOUT_MS
        if is_silent or row.target in nodes.unreachable_nodes(reader):
            return Unavailable("node-unreachable", phrase("the target became unreachable"))
    return None


def has_lost_target(reader: Reader, row: Migration) -> bool:
    """Whether the target was removed. Below feature level 3, the log does not end the migration then."""
    return membership_of(reader, row.target) == "gone"


def host_shuts_down(context: NodeContext) -> HostError:
    """Return the error for a migration from or to a node whose host is shutting its guests down."""
    return HostError(
        "live-migration-failed", phrase("the host of node {node} is shutting its guests down", node=context.node_name)
    )


async def propose_until_known(
    context: NodeContext, command: ReportTargetReady | CompleteMigration | EndMigration
) -> None:
    """Propose a command again and again until the log has it.

    This avoids the growing pause of the work queue: until the log has the entry, the VM is paused or takes no requests.
    """
    while True:
        try:
            await context.propose(command)
            return
        except NoQuorum, OutcomeUnknown, Unavailable:
            await asyncio.sleep(_RETRY_S)


async def end_migration(context: NodeContext, row: Migration, problem: Problem) -> None:
    """Record in the log that a migration has failed with ``problem``, so that the VM stays where it is."""
    if problem.code == CANCELLED.code and row.source == row.target:  # `ha protect`, or a move to another pool
        problem = _COPY_CANCELLED
    context.log.warning("migration.ended", vm=row.vm, code=problem.code, detail=problem.detail)
    report = EndMigration(
        vm=row.vm,
        node=context.node,
        generation=row.generation,
        problem_code=problem.code[:64],
        problem=problem.detail[:1000],
        problem_message=problem.reported_message,
    )
    await propose_until_known(context, report)
