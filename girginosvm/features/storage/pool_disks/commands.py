"""These commands start and end the work of nodes on their disks. Users send the requests in ``requests.py``."""

from collections.abc import Sequence
from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import Name, field
from girginosvm.core.storage.pool_disks import name_at, path_of
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.storage.pool.service import get_pool, insert_pool
from girginosvm.features.storage.pool_disks import records
from girginosvm.features.storage.pool_disks.records import DiskWork
from girginosvm.features.storage.pool_encryption import records as encrypted
from girginosvm.features.storage.pool_encryption import service as encryption
from girginosvm.state.tx import Tx

_Disks = Annotated[tuple[str, ...], field("IDs of disks.", min_length=1)]


def _store_work(tx: Tx, name: str, pool: str, operation: str, disks: dict[str, tuple[str, ...]]) -> None:
    for node, ids in sorted(disks.items()):
        nodes.get_node(tx, node)
        tx.insert("pool_disk_work", name=name, node=node, pool=pool, operation=operation, disks=" ".join(ids))


@action(
    "POST /v1/pool-disks/store",
    permission="pool.report",
    summary="Give disks that their nodes have found empty to a storage pool",
    audit="give disks to storage pool {name}",
    response=dict[str, str],
    levels=(4, 5),
)
class StorePoolDisks(Command, frozen=True, kw_only=True):
    """Each node examines its disks again before it writes to them."""

    name: Annotated[Name, field("Name of the pool.")]
    disks: Annotated[dict[str, _Disks], field("IDs of the disks, by the ID of their node.", min_length=1)]
    pool: Annotated[str, field("ID of the pool; empty: create it.", max_length=64)] = ""
    reserve_percent: Annotated[int, field("Reserve of a new pool, in percent.", ge=0, le=90)] = 5
    key_id: Annotated[str, field("Tells `key` from other keys.", max_length=64, since=2)] = ""
    key: Annotated[
        str, field("The cluster's key, if a new pool is encrypted.", secret="seal", max_length=256, since=2)
    ] = ""

    def needs_version(self) -> int:
        return 2 if self.key else 1  # without its key, the pool would be made in clear text

    def apply(self, tx: Tx) -> dict[str, str]:
        name, pool = self.name, self.pool
        if pool:
            records.require_extensible(tx, get_pool(tx, pool))
        else:
            records.require_new(tx, name)
            pool = insert_pool(tx, name, path_of(name), self.reserve_percent)
            tx.event("pool.added", "pool", pool, event_text("pool.added", name=name, path=path_of(name)))
            if self.key:
                encryption.store_key(tx, name, self.key_id, self.key)
        encryption.expect_disks(tx, name, self.disks)
        operation = operations.start(
            tx, kind="pool.build", resource="pool", subject_id=pool, name=name, node="", generation=1
        )
        _store_work(tx, name, pool, operation, self.disks)
        disks = ", ".join(
            sorted(f"{nodes.node_name(tx, node)}:{id_}" for node in self.disks for id_ in self.disks[node])
        )
        tx.event("pool.build-asked", "pool", pool, event_text("pool.build-asked", name=name, disks=disks))
        return {"pool": pool, "operation": operation}


@action(
    "POST /v1/pool-disks/store-release",
    permission="pool.report",
    summary="Let nodes release the disks of a removed storage pool",
    audit="release the disks of storage pool {name}",
    response=dict[str, str],
    levels=(4,),
)
class StoreDiskRelease(Command, frozen=True, kw_only=True):
    """Each node checks again that the disks hold no volume."""

    name: Annotated[Name, field("Name of the removed pool.")]
    nodes: Annotated[tuple[str, ...], field("IDs of the nodes.", min_length=1)]

    def apply(self, tx: Tx) -> dict[str, str]:
        records.require_removed(tx, self.name)
        records.require_idle(tx, self.name)
        subject, operation = _start_release(tx, self.name, self.nodes)
        tx.event("pool.release-asked", "pool", subject, event_text("pool.release-asked", name=self.name))
        return {"name": self.name, "operation": operation}


def _start_release(tx: Tx, name: str, node_ids: Sequence[str]) -> tuple[str, str]:
    """Return the subject and the ID of the new operation."""
    subject = tx.new_id()
    operation = operations.start(
        tx, kind="pool.release", resource="pool", subject_id=subject, name=name, node="", generation=1
    )
    _store_work(tx, name, subject, operation, dict.fromkeys(node_ids, ()))
    return subject, operation


def erase_keys(tx: Tx, removed: Pool) -> dict[str, str]:
    """Let the nodes erase the disks of an encrypted pool that was just removed. Returns what the answer says of it."""
    name = name_at(removed.path)
    if not encrypted.has_keys(tx, name) or records.user_of_group(tx, name):
        return {}
    if not (node_ids := encrypted.nodes_of(tx, name)):
        encryption.forget_disks(tx, name, "")
        return {"keys": "erased"}
    for earlier in tx.column("SELECT pool FROM pool_disk_work WHERE name = ? ORDER BY node", (name,)):
        reason = phrase("the storage pool was removed")
        operations.overtake(tx, earlier, reason.text, reason)
    tx.execute("DELETE FROM pool_disk_work WHERE name = ?", (name,))
    return {"keys": "erased", "operation": _start_release(tx, name, node_ids)[1]}


@action(
    "POST /v1/pool-disks/report",
    permission="pool.report",
    summary="Report the end of a node's work on the disks of a storage pool",
    audit="report the work on disks of node {node}",
    response=dict[str, str],
    levels=(4,),
)
class ReportDiskWork(Command, frozen=True, kw_only=True):
    """Failed work is not tried again: a disk that was refused must not be taken at some later time."""

    operation: Annotated[str, field("ID of the operation.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    problem_code: Annotated[str, field("Error code, if it failed.", max_length=64)] = ""
    problem: Annotated[str, field("Description of the error.", max_length=1000)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        _end_work(tx, self.operation, self.node, self.problem_code, self.problem)
        return {"node": self.node}


def _end_work(tx: Tx, operation: str, node: str, code: str, problem: str) -> None:
    """End the work of one node, and the operation with that of the last one."""
    released = tx.value(
        "SELECT name FROM pool_disk_work WHERE operation = ? AND node = ? AND disks = '' AND NOT has_ended "
        "ORDER BY name",
        (operation, node),
    )
    if released and not code:
        encryption.forget_disks(tx, released, node)
    tx.execute(
        "UPDATE pool_disk_work SET has_ended = 1, problem_code = ?, problem = ? "
        "WHERE operation = ? AND node = ? AND NOT has_ended",
        (code, f"{nodes.node_name(tx, node)}: {problem}" if code else "", operation, node),
    )
    rows = tx.load(
        DiskWork, "SELECT * FROM pool_disk_work WHERE operation = ? ORDER BY problem, node, name", (operation,)
    )
    if rows and all(row.has_ended for row in rows):
        tx.execute("DELETE FROM pool_disk_work WHERE operation = ?", (operation,))
        failed = [row for row in rows if row.problem_code]
        problems = "; ".join(row.problem for row in failed)
        operations.finish(tx, rows[0].pool, 1, code=failed[0].problem_code if failed else "", problem=problems)


def give_up_node(tx: Tx, node: str) -> None:
    """Fail the work of a node that is being removed."""
    for operation in tx.column("SELECT operation FROM pool_disk_work WHERE node = ? ORDER BY name", (node,)):
        _end_work(tx, operation, node, "node-removed", "its node was removed from the cluster")
