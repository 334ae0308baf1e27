"""Commands with which an admitted node gets and gives up volumes of a LUN, and the turn to change LVM's metadata.

A row has the index of the entry that has last granted it, and its end names that number. So a report whose outcome
was unknown cannot end a row that its node has got again since.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, PreconditionFailed
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.lun_access import records, rules, service
from girginosvm.features.replication.protection.commands import Node
from girginosvm.features.storage.shared_pool.commands import PoolId
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.state.tx import Tx

MAX_VOLUMES: Final = 200  # in one command
_Path = Annotated[str, msgspec.Meta(max_length=400)]
_Number = Annotated[int, msgspec.Meta(ge=0, le=2**48)]


@action(
    "POST /v1/nodes/{node}/luns/{pool}/volumes",
    permission="replica.report",
    summary="Record volumes of a LUN before a node activates them",
    audit="record volumes of node {node} in storage pool {pool}",
    response=dict[str, bool],
    levels=(5,),
)
class RecordVolumes(Command, frozen=True, kw_only=True):
    """They are not accepted while a node that is not fenced has one of them, except in a migration. That node is asked
    to give it up. If it is the disk of a VM, and that node is absent or does not do so in time, it is fenced."""

    node: Node
    pool: PoolId
    admission: service.Admission
    paths: Annotated[tuple[_Path, ...], field("The volumes.", max_length=MAX_VOLUMES)]
    alone: Annotated[bool, field("No other node may have them, not even for a migration.")] = False
    asks: Annotated[bool, field("Other nodes are to give them up.")] = True

    def apply(self, tx: Tx) -> dict[str, bool]:
        pool = service.require_admission(tx, self.pool, self.node, self.admission)
        self._require_own_disks(tx, pool)
        if blocking := rules.blocking_rows(tx, pool.id, self.node, self.paths, alone=self.alone):
            for row in blocking if self.asks else ():
                _ask(tx, pool, row)
            return {"accepted": False}
        for row in rules.other_rows(tx, self.node, self.paths, alone=self.alone):  # of fenced nodes
            tx.execute("DELETE FROM lun_volume WHERE path = ? AND node = ?", (row.path, row.node))
        for path in self.paths:
            sql = "INSERT OR REPLACE INTO lun_volume (pool, path, node, number) VALUES (?, ?, ?, ?)"
            tx.execute(sql, (pool.id, path, self.node, tx.index))
        return {"accepted": True}

    def _require_own_disks(self, tx: Tx, pool: SharedPool) -> None:
        for path in self.paths:
            if path.rpartition("/")[0] != pool.path:
                detail = phrase("{path} is not a volume of storage pool {name}", path=path, name=pool.name)
                raise Conflict("disk-outside-pools", detail)
        if vm := rules.foreign_vm(tx, self.node, self.paths):
            detail = phrase("VM {vm} is no longer on node {node}", vm=vm, node=nodes.node_name(tx, self.node))
            raise PreconditionFailed("generation-stale", detail)


def _ask(tx: Tx, pool: SharedPool, row: records.VolumeRow) -> None:
    sql = "UPDATE lun_volume SET asked_ms = ? WHERE path = ? AND node = ? AND asked_ms = 0"
    tx.execute(sql, (tx.log_time_ms, row.path, row.node))
    if rules.must_be_fenced(tx, row, tx.log_time_ms) and service.begin_fence(tx, pool.id, row.node):
        names = {"name": pool.name, "node": nodes.node_name(tx, row.node), "path": row.path}
        tx.event("pool.disk-kept", "pool", pool.id, event_text("pool.disk-kept", **names))


@action(
    "POST /v1/nodes/{node}/luns/{pool}/volumes/ended",
    permission="replica.report",
    summary="Report that a node has removed the devices of volumes of a LUN",
    audit="report the end of volumes of node {node} in storage pool {pool}",
    response=dict[str, int],
    levels=(5,),
)
class ReportVolumesEnded(Command, frozen=True, kw_only=True):
    """Other nodes may activate, enlarge or delete them afterwards."""

    node: Node
    pool: PoolId
    volumes: Annotated[tuple[tuple[_Path, _Number], ...], field("Path and number of each row.", max_length=MAX_VOLUMES)]

    def apply(self, tx: Tx) -> dict[str, int]:
        nodes.require_own_node(tx, self.node)
        sql = "DELETE FROM lun_volume WHERE path = ? AND number = ? AND node = ? AND pool = ?"
        return {"volumes": sum(tx.execute(sql, (*volume, self.node, self.pool)) for volume in self.volumes)}


@action(
    "POST /v1/nodes/{node}/luns/{pool}/turn",
    permission="replica.report",
    summary="Give a node the turn to change LVM's metadata on a LUN",
    audit="give node {node} the turn in storage pool {pool}",
    response=dict[str, int],
    levels=(5,),
)
class TakeTurn(Command, frozen=True, kw_only=True):
    """The answer has the number of the turn, or 0 while another node has it. A turn never ends by time."""

    node: Node
    pool: PoolId
    admission: service.Admission

    def apply(self, tx: Tx) -> dict[str, int]:
        pool = service.require_admission(tx, self.pool, self.node, self.admission)
        if (turn := records.find_turn(tx, pool.id)) and turn.node != self.node:
            tx.execute("UPDATE lun_turn SET is_wanted = 1 WHERE pool = ? AND NOT is_wanted", (pool.id,))
            return {"number": 0}
        sql = "INSERT OR REPLACE INTO lun_turn (pool, node, number, since_ms) VALUES (?, ?, ?, ?)"
        tx.execute(sql, (pool.id, self.node, tx.index, tx.log_time_ms))
        return {"number": tx.index}


@action(
    "POST /v1/nodes/{node}/luns/{pool}/turn/ended",
    permission="replica.report",
    summary="Report that no command of a node changes LVM's metadata on a LUN any more",
    audit="end the turn of node {node} in storage pool {pool}",
    response=dict[str, bool],
    levels=(5,),
)
class EndTurn(Command, frozen=True, kw_only=True):
    """The answer says whether another node has asked for the turn, so that this one lets it go first."""

    node: Node
    pool: PoolId
    number: Annotated[_Number, field("Number of the turn.")]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        turn = records.find_turn(tx, self.pool)
        if turn is None or (turn.node, turn.number) != (self.node, self.number):
            return {"is_wanted": False}
        tx.execute("DELETE FROM lun_turn WHERE pool = ?", (self.pool,))
        return {"is_wanted": turn.is_wanted}
