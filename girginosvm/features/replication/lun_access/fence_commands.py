"""Commands that take a LUN from a node, and report that the array refuses it. A takeover begins the same fence."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Unavailable
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.replication.lun_access import records, rules, service
from girginosvm.features.replication.protection.commands import Node
from girginosvm.features.replication.shared_disks.commands import MAX_CLIENTS
from girginosvm.features.replication.shared_disks.node_keys import node_keys, set_key_state
from girginosvm.features.storage.shared_pool.commands import PoolId
from girginosvm.state.tx import Tx


def fence_subject(pool: str, node: str) -> str:
    """Return the subject of the operation that waits for the fence of a node."""
    return f"{pool} fence {node}"


@action(
    "POST /v1/pools/{pool}/fence/{node}",
    cli="storage pool fence",
    permission="pool.create",
    summary="Take a storage pool on a LUN from a node, until that node is admitted again",
    audit="fence node {node} in storage pool {pool}",
    response=dict[str, str],
    status=202,
    levels=(5,),
    destructive=True,
    preview_path="/v1/pools/{pool}",
    examples=("girginosvm storage pool fence san node2",),
)
class FenceNode(Command, frozen=True, kw_only=True):
    """ALL VMS OF THE NODE WITH A DISK IN THE POOL PAUSE, and its copies and backups there fail. The node is admitted
    again by itself as soon as it reaches the cluster; its VMs then continue, and no write is lost.

    Use the command when new, growing or deleted disks wait for a node that is away. On a drained node it also removes
    the registrations that earlier logins have left at the array."""

    pool: Annotated[NameOrId, field("Storage pool, by name or ID.", resource="pool")]
    node: Annotated[NameOrId, field("Node, by name or ID.", resource="node")]

    def apply(self, tx: Tx) -> dict[str, str]:
        pool, name = service.get_claimed_lun(tx, self.pool), nodes.get_node(tx, self.node).name
        if records.is_claim_due(tx, pool):
            detail = phrase("storage pool {name} is being claimed, which fences all nodes", name=pool.name)
            raise Unavailable("pool-unavailable", detail, retry_after_s=5)
        service.begin_fence(tx, pool.id, self.node)
        subject = fence_subject(pool.id, self.node)
        operation = operations.start(
            tx,
            kind="pool.fence",
            resource="pool",
            subject_id=subject,
            name=pool.name,
            node=tx.node,
            generation=0,
            step=message("step.lun-fence", node=name),
        )
        tx.event("pool.fence-asked", "pool", pool.id, event_text("pool.fence-asked", name=pool.name, node=name))
        if self.node not in records.unfenced_nodes(tx, pool.id):
            operations.finish(tx, subject, 0)
        return {"pool": pool.id, "fenced_node": name, "operation": operation}


@action(
    "POST /v1/nodes/{node}/luns/{pool}/fence",
    permission="replica.report",
    summary="Let a node be the only one that fences at a LUN",
    audit="let node {node} fence in storage pool {pool}",
    response=dict[str, bool],
    levels=(5,),
)
class BeginLunFence(Command, frozen=True, kw_only=True):
    """Only for a pool with `trust_abort`. A second node would find the key gone, and would have to reset the LUN."""

    node: Node
    pool: PoolId

    def apply(self, tx: Tx) -> dict[str, bool]:
        pool = service.get_own_lun(tx, self.pool, self.node)
        is_needed = any(row.state == "fencing" for row in node_keys(tx, pool.id))
        if not is_needed or rules.other_fencer(tx, pool.id, self.node, tx.log_time_ms):
            return {"accepted": False}
        sql = "UPDATE lun_state SET fencer = ?, fencer_since_ms = ? WHERE pool = ?"
        tx.execute(sql, (self.node, tx.log_time_ms, pool.id))
        return {"accepted": True}


@action(
    "POST /v1/nodes/{node}/luns/{pool}/fenced",
    permission="replica.report",
    summary="Report that nodes can no longer write to a LUN, or why they still can",
    audit="report a fence of node {node} in storage pool {pool}",
    response=dict[str, int],
    levels=(5,),
)
class ReportLunFence(Command, frozen=True, kw_only=True):
    """Sent when the array has ended their writes, and lists their keys no more. Their turn ends, and other nodes may
    take their volumes."""

    node: Node
    pool: PoolId
    admissions: Annotated[tuple[service.Admission, ...], field("Those that were fenced.", max_length=MAX_CLIENTS)]
    problem: Annotated[str, field("Why the fence is not complete; empty if it is.", max_length=1000)] = ""

    def apply(self, tx: Tx) -> dict[str, int]:
        pool = service.get_own_lun(tx, self.pool, self.node)
        rows = [row for row in node_keys(tx, pool.id) if row.state == "fencing" and row.address in self.admissions]
        for row in rows:
            set_key_state(tx, row, "fencing" if self.problem else "fenced", self.problem)
        is_over = not any(row.state == "fencing" for row in node_keys(tx, pool.id))
        sql = "UPDATE lun_state SET fencer = '' WHERE pool = ? AND fencer <> '' AND (? OR fencer = ?)"
        tx.execute(sql, (pool.id, int(is_over), self.node))
        for node in sorted({row.node for row in rows} - records.unfenced_nodes(tx, pool.id)):
            tx.execute("DELETE FROM lun_turn WHERE pool = ? AND node = ?", (pool.id, node))
            text = event_text("pool.node-fenced", name=pool.name, node=nodes.node_name(tx, node))
            tx.event("pool.node-fenced", "pool", pool.id, text)
            operations.finish(tx, fence_subject(pool.id, node), 0)
            if not tx.one("SELECT 1 FROM node WHERE id = ?1 UNION SELECT 1 FROM member WHERE id = ?1", (node,)):
                service.forget_node(tx, pool.id, node)
        return {"admissions": 0 if self.problem else len(rows)}
