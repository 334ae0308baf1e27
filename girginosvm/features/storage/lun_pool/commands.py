"""Nodes send these commands while they test, watch or release a LUN. Users cause them through other requests."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, InUse
from girginosvm.core.fields import Name, field
from girginosvm.core.storage.shared import LunSettings
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.chore.working_node import absent_nodes
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.storage.lun_pool.records import LunFigures, LunWork, all_work, find_work
from girginosvm.features.storage.shared_pool import commands as shared
from girginosvm.features.storage.shared_pool.records import FenceProof, find_shared_pool
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_Wwid = Annotated[str, field("WWID of the LUN.", min_length=1, max_length=64)]
_WorkId = Annotated[str, field("ID of the work on the LUN.", min_length=1, max_length=64)]
_Node = Annotated[str, field("ID of the reporting node.", max_length=64)]


def _is_known(tx: Tx, pool: str, node: str) -> bool:
    """A report can arrive after the removal of its pool or node. A joining host is a member before it is a node."""
    found = tx.one("SELECT 1 FROM node WHERE id = ?1 UNION SELECT 1 FROM member WHERE id = ?1", (node,))
    return bool(found and find_shared_pool(tx, pool))


def awaited_nodes(db: Database, work: LunWork) -> list[str]:
    """Return the names of the absent nodes that a release waits for. Without the reservation they could write again."""
    absent = absent_nodes(db) if work.state == "release" else frozenset()
    names = db.mapping("SELECT id, name FROM node WHERE id NOT IN (SELECT id FROM member WHERE witness) ORDER BY name")
    return [name for node, name in names.items() if node in absent]


def busy_reason(db: Database, work: LunWork) -> Message:
    """Return why no pool can be created on a LUN now."""
    if work.state == "trial":
        return phrase("LUN {wwid} is being tested for the storage pool {name}", wwid=work.wwid, name=work.name)
    if awaited := awaited_nodes(db, work):
        return phrase(
            "LUN {wwid} stays reserved for the deleted pool {name} until these nodes return or are removed: {nodes}",
            wwid=work.wwid,
            name=work.name,
            nodes=", ".join(awaited),
        )
    return phrase("the nodes are still releasing LUN {wwid} from the pool {name}", wwid=work.wwid, name=work.name)


def require_idle(db: Database, wwid: str, name: str) -> None:
    """Raise InUse if there is work on a LUN, or if another LUN is being tested for a pool of this name."""
    for work in all_work(db):
        if work.wwid == wwid or (work.name, work.state) == (name, "trial"):
            raise InUse("pool-in-use", busy_reason(db, work), hint="girginosvm storage lun list")


def interrupted(wwid: str) -> Conflict:
    """Return the error for a step of work that the cluster has given up."""
    return Conflict("pool-changed", phrase("the test of LUN {wwid} was interrupted; try again", wwid=wwid))


@action(
    "POST /v1/luns/{wwid}/trial",
    permission="pool.report",
    summary="Record that a node begins to test a LUN",
    audit="test LUN {wwid}",
    response=dict[str, str],
    levels=(5,),
)
class BeginLunTrial(Command, frozen=True, kw_only=True):
    """No node registers at a LUN without a pool before this entry."""

    wwid: _Wwid
    work: _WorkId
    node: _Node
    name: Annotated[Name, field("Name of the new storage pool.")]
    had_group: Annotated[bool, field("The LUN has the volume group of an earlier pool.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        shared.require_no_rehearsal(tx)
        shared.require_new(tx, self.name, LunSettings(wwid=self.wwid))
        require_idle(tx, self.wwid, self.name)
        values = (self.wwid, self.work, self.name, self.node, int(self.had_group), tx.log_time_ms)
        tx.execute("INSERT INTO lun_work VALUES (?, ?, ?, ?, 'trial', ?, ?)", values)
        return {"wwid": self.wwid}


@action(
    "POST /v1/luns/{wwid}/work",
    permission="pool.report",
    summary="Give up the test of a LUN, or report that the LUN is released",
    audit="release LUN {wwid}",
    response=dict[str, str],
    levels=(5,),
)
class EndLunWork(Command, frozen=True, kw_only=True):
    """A test is given up before anything is undone, so that no pool can come of it any more."""

    wwid: _Wwid
    work: _WorkId
    is_released: Annotated[bool, field("Nothing is left to undo.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        where, key = "WHERE wwid = ? AND id = ?", (self.wwid, self.work)
        if self.is_released:
            tx.execute(f"DELETE FROM lun_work {where} AND state <> 'trial'", key)
        else:
            tx.execute(f"UPDATE lun_work SET state = 'undo' {where} AND state = 'trial'", key)
        return {"wwid": self.wwid}


@action(
    "POST /v1/lun-pools",
    permission="pool.report",
    summary="Store a new storage pool on a LUN that has passed its test",
    audit="create storage pool {name}",
    response=dict[str, str],
    levels=(5,),
)
class StoreLunPool(Command, frozen=True, kw_only=True):
    """Sent after `storage pool create` has tested the LUN, and has made its volume group."""

    name: Annotated[Name, field("Name of the storage pool.")]
    settings: Annotated[LunSettings, field("Which LUN it is.")]
    work: _WorkId
    reserve_percent: Annotated[int, field("Part of the space that is kept free, in percent.", ge=0, le=90)] = 5
    proof: Annotated[FenceProof, field("Result of the fencing test.")] = FenceProof()

    def apply(self, tx: Tx) -> dict[str, str]:
        sql = "DELETE FROM lun_work WHERE wwid = ? AND id = ? AND state = 'trial'"
        if not tx.execute(sql, (self.settings.wwid, self.work)):
            raise interrupted(self.settings.wwid)
        return shared.store_pool(tx, self.name, self.settings, self.reserve_percent, self.proof)


@action(
    "POST /v1/lun-pools/{pool}/initiators",
    permission="pool.report",
    summary="Record the initiator names of a node",
    audit="record the initiator names of node {node}",
    response=dict[str, str],
    levels=(5,),
)
class RecordInitiators(Command, frozen=True, kw_only=True):
    """If another node has one of the names, none is recorded, and the node is not admitted to the LUN."""

    pool: shared.PoolId
    node: _Node
    names: Annotated[
        tuple[Annotated[str, msgspec.Meta(max_length=255)], ...], field("Names for iSCSI and FC.", max_length=64)
    ]

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        tx.execute("DELETE FROM lun_initiator WHERE pool = ? AND node = ?", (self.pool, self.node))
        if _is_known(tx, self.pool, self.node) and not owner_of_initiator(tx, self.pool, self.names):
            for name in self.names:
                tx.execute("INSERT OR IGNORE INTO lun_initiator VALUES (?, ?, ?)", (self.pool, name, self.node))
        return {"pool": self.pool}


def owner_of_initiator(db: Database, pool: str, names: tuple[str, ...]) -> tuple[str, str] | None:
    """Return the first of these initiator names that is recorded, with the ID of its node."""
    owners = db.mapping("SELECT name, node FROM lun_initiator WHERE pool = ? ORDER BY name", (pool,))
    return next(((name, owners[name]) for name in names if name in owners), None)


@action(
    "POST /v1/lun-pools/{pool}/paths",
    permission="pool.report",
    summary="Report the paths of a node to the LUN of a pool",
    audit="report the paths to storage pool {pool}",
    response=dict[str, str],
    levels=(5,),
)
class ReportLunPaths(Command, frozen=True, kw_only=True):
    """Alerts are made from it, and the pool grows when all nodes have reported a larger LUN."""

    pool: shared.PoolId
    node: _Node
    figures: Annotated[LunFigures, field("What the node sees.")]

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if _is_known(tx, self.pool, self.node):
            values = (self.pool, self.node, *msgspec.structs.astuple(self.figures))
            tx.execute("INSERT OR REPLACE INTO lun_node VALUES (?, ?, ?, ?, ?, ?)", values)
        return {"pool": self.pool}


def forget_former_node(tx: Tx, former: str, node: str) -> None:
    """Free the initiator names of a host that returns as another node."""
    tx.execute("DELETE FROM lun_initiator WHERE node = ?", (former,))


def order_release(tx: Tx, pool: str) -> None:
    """Let the nodes release the LUN of a pool that is being deleted. Others may still use one that is not claimed."""
    row = find_shared_pool(tx, pool)
    if row and row.is_claimed and isinstance(at := row.settings, LunSettings) and not find_work(tx, at.wwid):
        values = (at.wwid, row.id, row.name, tx.node, tx.log_time_ms)
        tx.execute("INSERT INTO lun_work VALUES (?, ?, ?, ?, 'release', 1, ?)", values)
