"""Commands with which one node claims a LUN for the cluster, and each node is admitted to it.

A node sends those of an admission only while its gate is closed. ``admission.py`` has the steps around them.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.replication.lun_access import records, rules, service
from girginosvm.features.replication.lun_access.fence_commands import fence_subject
from girginosvm.features.replication.protection.commands import Node
from girginosvm.features.replication.shared_disks.node_keys import delete_keys, node_keys, replace_keys, set_key_state
from girginosvm.features.storage.shared_pool.commands import PoolId, Revision
from girginosvm.state.tx import Tx

MAX_KEYS: Final = 1000
_SAME_LOSS_MS: Final = 60_000  # several nodes notice that the array has forgotten its reservation
_Key = Annotated[str, msgspec.Meta(pattern="^0x[0-9a-f]{16}$")]


@action(
    "POST /v1/nodes/{node}/luns/{pool}/claim",
    permission="replica.report",
    summary="Let a node fence all keys of a LUN that the cluster has claimed",
    audit="begin the claim of storage pool {pool} on node {node}",
    response=dict[str, bool],
    levels=(5,),
)
class BeginLunClaim(Command, frozen=True, kw_only=True):
    """One node is accepted. Another one follows if that is absent or takes too long."""

    node: Node
    pool: PoolId
    revision: Revision
    keys: Annotated[tuple[_Key, ...], field("The keys that may write to the LUN now.", max_length=MAX_KEYS)] = ()

    def apply(self, tx: Tx) -> dict[str, bool]:
        pool = service.get_own_lun(tx, self.pool, self.node)
        is_due = pool.revision == self.revision and records.is_claim_due(tx, pool)
        if not is_due or rules.other_claimer(tx, pool, self.node, tx.log_time_ms):
            return {"accepted": False}
        state, claim = records.find_state(tx, pool.id), (records.incarnation_of(tx), pool.revision)
        is_repeated = state is not None and (state.incarnation, state.revision) == claim
        tx.execute(
            "INSERT OR REPLACE INTO lun_state (pool, incarnation, revision, claimer, claim_since_ms, is_claim_done, "
            "found_keys) VALUES (?, ?, ?, ?, ?, 0, ?)",
            (
                pool.id,
                *claim,
                self.node,
                tx.log_time_ms,
                state.found_keys if state and is_repeated else " ".join(self.keys),
            ),
        )
        return {"accepted": True}


@action(
    "POST /v1/nodes/{node}/luns/{pool}/claimed",
    permission="replica.report",
    summary="Report that a LUN has the marker of this cluster, and no other key",
    audit="end the claim of storage pool {pool} on node {node}",
    response=dict[str, bool],
    levels=(5,),
)
class ReportLunClaimed(Command, frozen=True, kw_only=True):
    """All nodes are fenced then. The disks of each VM count as active on its node, which may still have their guest."""

    node: Node
    pool: PoolId
    revision: Revision

    def apply(self, tx: Tx) -> dict[str, bool]:
        pool = service.get_own_lun(tx, self.pool, self.node)
        claim = (pool.id, records.incarnation_of(tx), self.revision, self.node)
        if pool.revision != self.revision or not tx.execute(
            "UPDATE lun_state SET is_claim_done = 1 "
            "WHERE pool = ? AND incarnation = ? AND revision = ? AND claimer = ? AND NOT is_claim_done",
            claim,
        ):
            return {"accepted": False}
        for row in node_keys(tx, pool.id):
            operations.finish(tx, fence_subject(pool.id, row.node), 0)
        delete_keys(tx, pool.id)
        tx.execute("DELETE FROM lun_turn WHERE pool = ?", (pool.id,))
        tx.execute("DELETE FROM lun_volume WHERE pool = ?", (pool.id,))
        tx.execute(
            "INSERT OR IGNORE INTO lun_volume (pool, path, node, number) SELECT d.pool, d.path, vm.node, ? "
            "FROM vm_disk d JOIN vm ON vm.id = d.vm WHERE d.pool = ?",
            (tx.index, pool.id),
        )
        return {"accepted": True}


@action(
    "POST /v1/nodes/{node}/luns/{pool}/admission",
    permission="replica.report",
    summary="Let a node register at a LUN",
    audit="begin the admission of node {node} to storage pool {pool}",
    response=dict[str, str],
    levels=(5,),
)
class BeginAdmission(Command, frozen=True, kw_only=True):
    """The result is `begun`, with the new `admission`; `wait`, for a claim or the node's fence; `fence`, if the node
    has to end its fence itself; or `outdated`, if `previous` is not the node's last admission."""

    node: Node
    pool: PoolId
    previous: service.Admission = ""
    host_key: Annotated[str, field("The key with which the host has last opened its gate.", max_length=18)] = ""
    is_forgotten: Annotated[bool, field("The LUN has no reservation.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        pool = service.get_own_lun(tx, self.pool, self.node)
        state, last = records.find_state(tx, pool.id), records.own_key(tx, pool.id, self.node)
        if state is None or records.is_claim_due(tx, pool):
            return {"result": "wait"}
        if self.previous != (last.address if last else ""):
            return {"result": "outdated"}
        if self.is_forgotten:
            self._note_forgotten(tx, pool.name, state.forgotten_at_ms)
        for row in node_keys(tx, pool.id, self.node):
            if row != last and row.state == "open":  # the key that the host had as another node
                set_key_state(tx, row, "fencing")
        rows = node_keys(tx, pool.id, self.node)
        if any(row.state == "fencing" for row in rows):
            return {"result": "fence" if rules.may_end_own_fence(tx, pool.id, self.node, tx.log_time_ms) else "wait"}
        if not rows and self.host_key not in state.found_keys.split():
            # The host was fenced before the claim. Entries that the log has lost may have given its disks away.
            tx.execute("DELETE FROM lun_volume WHERE node = ? AND pool = ?", (self.node, pool.id))
        admission = replace_keys(tx, pool.id, self.node, records.key_for(tx, pool.id, self.node))
        return {"result": "begun", "admission": admission}

    def _note_forgotten(self, tx: Tx, name: str, last_ms: int) -> None:
        tx.execute("UPDATE lun_state SET forgotten_at_ms = ? WHERE pool = ?", (tx.log_time_ms, self.pool))
        if not last_ms or tx.log_time_ms - last_ms >= _SAME_LOSS_MS:
            text = event_text("pool.reservation-lost", name=name, node=nodes.node_name(tx, self.node))
            tx.event("pool.reservation-lost", "pool", self.pool, text)


@action(
    "POST /v1/nodes/{node}/luns/{pool}/admitted",
    permission="replica.report",
    summary="Confirm that a node which has registered at a LUN was not fenced meanwhile",
    audit="confirm the admission of node {node} to storage pool {pool}",
    response=dict[str, str],
    levels=(5,),
)
class ConfirmAdmission(Command, frozen=True, kw_only=True):
    """It ends the node's turn, and its rows of the volumes that it has lost. The node removes those before it opens its
    gate. A takeover before this entry makes it fail, and a later one removes the registration."""

    node: Node
    pool: PoolId
    admission: service.Admission

    def apply(self, tx: Tx) -> dict[str, str]:
        pool = service.require_admission(tx, self.pool, self.node, self.admission)
        tx.execute("DELETE FROM lun_turn WHERE pool = ? AND node = ?", (pool.id, self.node))
        for row in records.volumes_of(tx, pool.id, self.node):
            if not rules.may_keep(tx, row):
                tx.execute("DELETE FROM lun_volume WHERE path = ? AND node = ?", (row.path, self.node))
        return {"pool": pool.id}
