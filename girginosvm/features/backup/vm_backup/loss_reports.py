"""Tells the cluster what a backup, a copy or a reader has found missing or damaged in a repository."""

from __future__ import annotations

import asyncio
from typing import Final

from girginosvm.core.backup.vm_jobs import WrittenBackup
from girginosvm.core.errors import Problem
from girginosvm.features.backup.deleted.records import deleted_in
from girginosvm.features.backup.vm_backup.losses import MAX_LOSSES, ReportLostBackups
from girginosvm.features.backup.vm_backup.records import StoredBackup, backups_in, find_backup
from girginosvm.features.backup.vm_backup.reporting import deliver
from girginosvm.features.backup.vm_backup.service import has_lost_its_node, needed_node
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

_READER_WAIT_S: Final = 5.0


async def report_damage(context: NodeContext, place: StoredBackup) -> None:
    """Mark a place that a reader has found damaged or gone, and make its check due. Its row always stays.

    A guest or a user waits for the reader, so without a quorum this is left to the weekly check.
    """

    def is_news(reader: Reader) -> bool:
        row = find_backup(reader, place.id)
        if row is None or row.damage or (row.repository, row.snapshot) != (place.repository, place.snapshot):
            return False
        # This node's directory says nothing about the own disk of another host.
        return needed_node(reader, row) in ("", context.node) and not has_lost_its_node(reader, row)

    report = ReportLostBackups(destination=place.destination, node=context.node, incomplete=(place.id,))
    try:
        async with asyncio.timeout(_READER_WAIT_S):
            if await context.read(is_news):
                await deliver(context, report)
    except Problem, TimeoutError:
        context.log.warning("backup.damage-unreported", backup=place.id)


async def report_losses(
    context: NodeContext, destination: str, repository: str, written: WrittenBackup, *, before_index: int
) -> None:
    """Only backups that were listed up to ``before_index`` count: the worker cannot have missed those."""
    if written.snapshots is None:
        return
    rows = await context.read(lambda reader: _expected(reader, context.node, destination, repository))
    rows = [row for row in reversed(rows) if row.created_index <= before_index]
    present, lacking = set(written.snapshots), set(written.incomplete)
    missing = [row.id for row in rows if row.snapshot not in present]
    incomplete = [row.id for row in rows if row.snapshot in lacking]
    has_met_loss = written.has_met_loss and bool(rows)
    for start in range(0, max(len(missing), len(incomplete), has_met_loss), MAX_LOSSES):
        report = ReportLostBackups(
            destination=destination,
            node=context.node,
            missing=tuple(missing[start : start + MAX_LOSSES]),
            incomplete=tuple(incomplete[start : start + MAX_LOSSES]),
            suspect=rows[0].id if has_met_loss else "",
        )
        await deliver(context, report)


@since(level=4, before=lambda *_: [])
def _expected(reader: Reader, node: str, destination: str, repository: str) -> list[StoredBackup]:
    """Return the deleted and then the intact backups that this node should see, each the oldest first."""
    rows = [row.backup for row in deleted_in(reader, destination, repository)]
    rows += [row for row in backups_in(reader, destination, repository) if not (row.damage or row.deleter)]
    return [row for row in rows if needed_node(reader, row) in ("", node)]
