"""These commands unlock encrypted pools, and take the keys and the reports of nodes."""

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import Name, NameOrId, field
from girginosvm.core.storage.pool_disks import name_at
from girginosvm.core.storage.pool_keys import KeyPlace
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.storage.pool_disks.records import user_of_group
from girginosvm.features.storage.pool_encryption import records, service
from girginosvm.state.tx import Tx

_Node = Annotated[str, field("ID of the reporting node.", max_length=64)]
_CreatedName = Annotated[Name, field("Name with which the pool was created.")]


@action(
    "POST /v1/pools/{pool}/unlock",
    cli="storage pool unlock",
    permission="pool.create",
    summary="Unlock an encrypted storage pool on a node, with the cluster's key",
    audit="unlock storage pool {pool}",
    response=dict[str, str],
    status=202,
    levels=(5,),
    examples=("girginosvm storage pool unlock fast --node node2",),
)
class UnlockPool(Command, frozen=True, kw_only=True):
    """Use it after a new mainboard or TPM, after a new installation, or if the host's key file is lost. The host gets a
    key that works, sealed by its TPM if it has one, and unlocks the pool by itself again at each boot. No data is
    changed, and VMs in a pool that is not locked keep running.
    """

    pool: Annotated[NameOrId, field("Storage pool, by name or ID.", resource="pool")]
    node: Annotated[NameOrId, field("Node that has the disks.", resource="node")]

    def apply(self, tx: Tx) -> dict[str, str]:
        pool, node = get_pool(tx, self.pool), nodes.get_node(tx, self.node)
        if not records.has_keys(tx, name_at(pool.path)):
            detail = phrase("storage pool {name} is not encrypted, or this cluster has no key for it", name=pool.name)
            raise Conflict("pool-not-encrypted", detail, hint=f"girginosvm storage pool show {pool.name}")
        if tx.value("SELECT witness FROM member WHERE id = ?", (node.id,)):
            raise Conflict("pool-not-encrypted", phrase("node {node} is a witness, and has no pools", node=node.name))
        if nodes.unreachable_name(tx, node.id):  # it would unlock the disks in whatever machine has them later
            detail = phrase(
                "cannot unlock storage pool {pool}: node {node} is unreachable", pool=pool.name, node=node.name
            )
            raise Conflict("node-unheard", detail)
        replaced = phrase("replaced by a newer request: {kind}", kind="pool.unlock")
        _cancel(tx, replaced, pool=pool.id, node=node.id)
        subject = tx.new_id()  # that of the pool would end the work on its disks
        tx.insert("pool_unlock", id=subject, pool=pool.id, node=node.id)
        operation = operations.start(
            tx, kind="pool.unlock", resource="pool", subject_id=subject, name=pool.name, node=node.id, generation=1
        )
        tx.event("pool.unlock-asked", "pool", subject, event_text("pool.unlock-asked", name=pool.name, node=node.name))
        return {"pool": pool.id, "node": node.name, "operation": operation}


def _cancel(tx: Tx, reason: Message, *, pool: str = "", node: str = "") -> None:
    for subject in tx.column(
        "SELECT id FROM pool_unlock WHERE ? IN ('', pool) AND ? IN ('', node) ORDER BY id", (pool, node)
    ):
        operations.overtake(tx, subject, reason.text, reason)
        tx.execute("DELETE FROM pool_unlock WHERE id = ?", (subject,))


def cancel_for_pool(tx: Tx, pool: str) -> None:
    """Withdraw the requests for a pool that is being removed."""
    _cancel(tx, phrase("the storage pool was removed"), pool=pool)


def cancel_for_node(tx: Tx, node: str) -> None:
    """Withdraw the requests for a node that is being removed."""
    _cancel(tx, phrase("its node was removed from the cluster"), node=node)


@action(
    "POST /v1/pool-keys/report-unlock",
    permission="pool.report",
    summary="Report whether a node has unlocked a storage pool",
    audit="report an unlocked pool of node {node}",
    response=dict[str, str],
    levels=(5,),
)
class ReportUnlock(Command, frozen=True, kw_only=True):
    """A request is carried out only once, even if it fails."""

    request: Annotated[str, field("ID of the request.", max_length=64)]
    node: _Node
    problem_code: Annotated[str, field("Error code, if it failed.", max_length=64)] = ""
    problem: Annotated[str, field("Description of the error.", max_length=1000)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if tx.execute("DELETE FROM pool_unlock WHERE id = ? AND node = ?", (self.request, self.node)):
            operations.finish(tx, self.request, 1, code=self.problem_code, problem=self.problem)
        return {"node": self.node}


@action(
    "POST /v1/pool-keys/report",
    permission="pool.report",
    summary="Report where a node keeps its key of an encrypted storage pool",
    audit="report the key of storage pool {name}",
    response=dict[str, str],
    levels=(5,),
)
class ReportPoolEncryption(Command, frozen=True, kw_only=True):
    """Replaces the node's last report. One about a pool that is gone, with all its keys, is dropped."""

    name: _CreatedName
    node: _Node
    host: Annotated[str, field("ID of the host, as its disks have it.", max_length=64)]
    host_key: Annotated[KeyPlace, field("Where the key is; empty: the host has found no encrypted disks.")]
    problem: Annotated[str, field("Why the key is missing, or not sealed.", max_length=500)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if records.find_on_node(tx, self.name, self.node) or user_of_group(tx, self.name):
            values = (self.name, self.node, self.host, self.host_key, self.problem)
            tx.execute("INSERT OR REPLACE INTO pool_encryption VALUES (?, ?, ?, ?, ?)", values)
        return {"node": self.node}


@action(
    "POST /v1/pool-keys",
    permission="pool.report",
    summary="Store a key for the encrypted disks that a host has brought into the cluster",
    audit="store a key of storage pool {name}",
    response=dict[str, str],
    levels=(5,),
)
class StorePoolKey(Command, frozen=True, kw_only=True):
    """The keys that the pool has already stay."""

    name: _CreatedName
    key_id: Annotated[str, field("Tells the key from others.", min_length=1, max_length=64)]
    key: Annotated[str, field("The key.", secret="seal", min_length=1, max_length=256)]

    def apply(self, tx: Tx) -> dict[str, str]:
        if user_of_group(tx, self.name):
            service.store_key(tx, self.name, self.key_id, self.key)
        return {"name": self.name}
