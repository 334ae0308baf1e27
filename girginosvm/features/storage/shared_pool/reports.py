"""Each node reports whether it reaches a shared pool. One of them also reports what is the same for all."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import ReportNumber, field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL, absent_nodes
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.storage.pool.service import hand_over, store_shared_report
from girginosvm.features.storage.shared_pool import redundancy, retained, service
from girginosvm.features.storage.shared_pool.commands import PoolId, Revision
from girginosvm.features.storage.shared_pool.records import (
    Health,
    OrphanDisk,
    SharedPool,
    SilentClient,
    UnknownClient,
    find_shared_pool,
)
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

MAX_FINDINGS: Final = 200
# The nodes that run VMs, and whose agents respond.
PRESENT_NODES: Final = f"""SELECT id, name FROM node WHERE id NOT IN ({ABSENT_NODES_SQL})
  AND id NOT IN (SELECT id FROM member WHERE witness)"""
_Node = Annotated[str, field("ID of the reporting node.", max_length=64)]


class PoolFigures(msgspec.Struct, frozen=True, kw_only=True):
    """The space and the health of a shared pool."""

    capacity_bytes: int
    free_bytes: int
    health: Health = "unknown"
    health_detail: str = ""
    is_full: bool = False
    lease_s: int = 0


def is_operation_over(db: Database, pool: SharedPool) -> bool:
    """Return whether an operation waits for the nodes, although all present ones have reported."""
    reported = "SELECT node FROM shared_pool_node WHERE pool = ? AND revision = ?"
    return bool(
        db.one("SELECT 1 FROM operation WHERE subject_id = ? AND state = 'running' LIMIT 1", (pool.id,))
        and not db.one(f"{PRESENT_NODES} AND id NOT IN ({reported}) LIMIT 1", (pool.id, pool.revision))
    )


@action(
    "POST /v1/shared-pools/{pool}/report",
    permission="pool.report",
    summary="Report whether a node reaches a shared pool",
    audit="report storage pool {pool}",
    response=dict[str, str],
    levels=(4, 5),
)
class ReportSharedPool(Command, frozen=True, kw_only=True):
    """A report without a problem means that the node has found or written the marker of this cluster. If a node finds
    the marker of another cluster, the claim ends for all nodes.
    """

    pool: PoolId
    node: _Node
    revision: Revision
    problem_code: Annotated[str, field("Error code; empty: the node reaches the pool.", max_length=64)] = ""
    problem: Annotated[str, field("Why the node does not reach the pool.", max_length=1000)] = ""
    figures: Annotated[PoolFigures | None, field("Space and health, if the node has measured them.")] = None
    sequence: ReportNumber = 0
    has_old_qemu: Annotated[bool, field("On NFS: its QEMU cannot lock the disks of a paused guest.", since=2)] = False
    ceph: Annotated[
        redundancy.RedundancyReport | None, field("The redundancy of Ceph, if there is new information.", since=2)
    ] = None

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        pool = find_shared_pool(tx, self.pool)
        if pool is None or pool.revision != self.revision or not (pool.is_claimed or self.problem_code):
            return {"pool": self.pool}
        nodes.reject_stale_report(tx, self.node, f"pool {self.pool}", self.sequence)
        if self.problem_code == "pool-foreign":
            service.unclaim(tx, pool.id)
            tx.event("pool.taken", "pool", pool.id, event_text("pool.taken", name=pool.name))
            return {"pool": self.pool}
        self._store(tx, pool)
        if self.node in service.reaching_nodes(tx, pool.id):
            for disk in retained.stranded_disks(tx, pool.id):
                hand_over(tx, disk, self.node)
        if is_operation_over(tx, pool):
            _finish_operation(tx, pool)
        return {"pool": self.pool}

    def _store(self, tx: Tx, pool: SharedPool) -> None:
        lost_at_ms = (service.lost_at_ms(tx, pool.id, self.node) or tx.log_time_ms) if self.problem_code else 0
        tx.execute(
            "INSERT OR REPLACE INTO shared_pool_node VALUES (?, ?, ?, ?)",
            (pool.id, self.node, self.revision, lost_at_ms),
        )
        if not (self.problem_code or pool.is_marked):
            tx.execute("UPDATE shared_pool SET is_marked = 1 WHERE pool = ?", (pool.id,))
        if self.figures is not None:
            assignments = ", ".join(f"{name} = ?" for name in PoolFigures.__struct_fields__)
            tx.execute(
                f"UPDATE shared_pool SET {assignments} WHERE pool = ?",
                (*msgspec.structs.astuple(self.figures), pool.id),
            )
        tx.execute("DELETE FROM pool_old_qemu WHERE pool = ? AND node = ?", (pool.id, self.node))
        if self.has_old_qemu:
            tx.insert("pool_old_qemu", pool=pool.id, node=self.node)
        if self.ceph is not None:
            redundancy.store(tx, pool.id, self.node, self.ceph)
        store_shared_report(tx, pool.id, self.node, self.problem_code, self.problem)


def _finish_operation(tx: Tx, pool: SharedPool) -> None:
    absent = absent_nodes(tx)
    problems = tx.all(
        "SELECT node, problem, problem_code FROM pool_found WHERE pool = ? AND problem <> '' ORDER BY node", (pool.id,)
    )
    failed = next((row for row in problems if row["node"] not in absent), None)
    code = failed["problem_code"] if failed else ""
    text = f"{nodes.node_name(tx, failed['node'])}: {failed['problem']}" if failed else ""
    operations.finish(tx, pool.id, pool.revision, code=code, problem=text)


@action(
    "POST /v1/shared-pools/{pool}/survey",
    permission="pool.report",
    summary="Report the orphans and unknown clients of a shared pool",
    audit="report the disks of storage pool {pool}",
    response=dict[str, str],
    levels=(4, 5),
)
class ReportPoolSurvey(Command, frozen=True, kw_only=True):
    """Replaces the last report. The report causes no deletion and no fence."""

    pool: PoolId
    node: _Node
    allocated_bytes: Annotated[int, field("Space that the booked disks in the pool occupy, in bytes.", ge=0)] = 0
    orphans: Annotated[tuple[OrphanDisk, ...], field("Disks that belong to no VM.", max_length=MAX_FINDINGS)] = ()
    clients: Annotated[tuple[UnknownClient, ...], field("Clients that are not recorded.", max_length=MAX_FINDINGS)] = ()
    silent: Annotated[
        tuple[SilentClient, ...], field("Clients of guests without a connection.", max_length=MAX_FINDINGS, since=2)
    ] = ()

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        sql = "UPDATE shared_pool SET allocated_bytes = ? WHERE pool = ? AND is_claimed"
        if tx.execute(sql, (self.allocated_bytes, self.pool)):
            service.forget_findings(tx, self.pool)
            for disk in self.orphans:
                tx.insert("pool_orphan", pool=self.pool, path=disk.path, size_bytes=disk.size_bytes)
            for client in self.clients:
                tx.insert("pool_unknown_client", pool=self.pool, path=client.path, address=client.address)
            for each in self.silent:
                sql = "INSERT OR IGNORE INTO pool_silent_client SELECT id, ?, ? FROM vm WHERE id = ?"
                tx.execute(sql, (self.pool, each.address, each.vm))
        return {"pool": self.pool}
