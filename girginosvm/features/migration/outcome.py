"""Writes the end of a migration to the log."""

from __future__ import annotations

import asyncio
from typing import Final

from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.context import NodeContext
from girginosvm.features.migration.records import Migration
from girginosvm.features.migration.reports import CompleteMigration, EndMigration

_RETRY_S: Final = 0.5


def host_shuts_down(context: NodeContext) -> HostError:
    """Return the error for a migration from or to a node whose host is shutting its guests down."""
    return HostError(
        "live-migration-failed", phrase("the host of node {node} is shutting its guests down", node=context.node_name)
    )


async def propose_until_known(context: NodeContext, command: CompleteMigration | EndMigration) -> None:
    """Propose a command again and again until the log has it.

    This avoids the growing pause of the work queue: until the log has the entry, the VM is paused or takes no requests.
    """
    while True:
        try:
            await context.propose(command)
            return
        except (NoQuorum, OutcomeUnknown, Unavailable):
            await asyncio.sleep(_RETRY_S)


async def end_migration(context: NodeContext, row: Migration, problem: Problem) -> None:
    """Record in the log that a migration has failed with ``problem``, so that the VM stays where it is."""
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
