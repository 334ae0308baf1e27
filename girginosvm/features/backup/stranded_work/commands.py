"""Finds the deletions, scans, checks and copies of silent nodes, and gives them to the working node.

Each of them continues from its row, as after a restart of its agent. The log refuses the reports of the former node. If
its worker still runs, the locks of the repository keep the two apart.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.backup.center_backup import service as center_backups
from girginosvm.features.backup.check import service as checks
from girginosvm.features.backup.copies import service as copies
from girginosvm.features.backup.destination.records import find_destination
from girginosvm.features.backup.vm_backup import service as vm_backups
from girginosvm.features.backup.vm_backup.reports import NodeId
from girginosvm.features.cluster.chore.runner import Chore, Findings
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement import REPORT_TIMEOUT_MS
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# A node that is unreachable for a moment, as during a reboot, keeps its work.
_SILENT_NODES: Final = f"""SELECT id FROM node
  WHERE reported_at_ms < (SELECT at_ms FROM machine_state) - {REPORT_TIMEOUT_MS} AND id <> ?1"""
_WORK: Final = f"""SELECT w.*, o.kind, o.node FROM (
  SELECT 'deletion' AS work, o.id AS operation, destination, destination AS source
    FROM vm_backup b CROSS JOIN operation o ON o.subject_id = b.id
    WHERE deleter <> '' AND o.state = 'running' AND o.kind = 'vm.backup-delete'
  UNION ALL SELECT 'archive', operation, destination, destination FROM center_backup WHERE state = 'deleting'
  UNION ALL SELECT 'scan', operation, destination, destination FROM backup_scan
  UNION ALL SELECT 'check', operation, destination, destination FROM backup_check
  UNION ALL SELECT 'copy', operation, destination, from_destination FROM backup_copy
) w CROSS JOIN operation o ON o.id = w.operation
WHERE o.state = 'running' AND o.node IN ({_SILENT_NODES}) AND ?2 IN ('', o.id) ORDER BY o.id"""
_HAND_OVER: Final[dict[str, Callable[[Tx, str, str], None]]] = {
    "deletion": vm_backups.hand_deletion_over,
    "archive": center_backups.hand_deletion_over,
    "scan": vm_backups.hand_scan_over,
    "check": checks.hand_check_over,
    "copy": copies.hand_copy_over,
}


class _Work(Record, frozen=True, kw_only=True):
    work: str
    operation: str
    kind: str  # of the operation
    node: str
    destination: str
    source: str


def _stranded_work(db: Database, successor: str, operation: str = "") -> list[_Work]:
    """Return the work of the other nodes without heartbeats, except that which needs the node's own disk."""

    def is_open_to_all(destination: str) -> bool:
        return (row := find_destination(db, destination)) is not None and not row.is_on_own_disk

    if not db.one(_SILENT_NODES, (successor,)) or is_paused(db):
        return []
    found = db.load(_Work, _WORK, (successor, operation))
    return [work for work in found if is_open_to_all(work.destination) and is_open_to_all(work.source)]


@action(
    "POST /v1/operations/{operation}/take-over",
    permission="vmbackup.report",
    summary="Continue the work of a silent node at a destination",
    audit="take operation {operation} over",
    response=dict[str, bool],
    levels=(5,),
)
class TakeOverBackupWork(Command, frozen=True, kw_only=True):
    """Sent by the working node. Nothing happens if the operation has ended, or if its node has sent a heartbeat."""

    operation: Annotated[str, field("ID of the operation.", min_length=1, max_length=64)]
    node: NodeId

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        found = _stranded_work(tx, self.node, self.operation)
        for work in found:
            _HAND_OVER[work.work](tx, work.operation, self.node)
            operations.change_node(tx, work.operation, self.node)
            names = {"node": nodes.node_name(tx, self.node), "former": nodes.node_name(tx, work.node)}
            text = event_text("backup.work-taken-over", operation=work.kind, **names)
            tx.event("backup.work-taken-over", "destination", work.destination, text, operation=work.operation)
        return {"changed": bool(found)}


def _nothing(reader: Reader, node: str, now_ms: int) -> Findings:
    return ()


@since(level=5, before=_nothing)
def _due_takeovers(reader: Reader, node: str, now_ms: int) -> Findings:
    return [TakeOverBackupWork(operation=work.operation, node=node) for work in _stranded_work(reader, node)]


TAKEOVERS: Final = Chore(
    "stranded-backup-work", on="cluster", tables=(), every_s=60, due=_due_takeovers, ends_at_shutdown=True
)
