"""What the commands of this feature share, and what becomes of its rows when a node leaves or returns."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.errors import Conflict, SafetyCheckFailed, Unavailable
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.lun_access.records import lun_pools, open_admission, unfenced_nodes
from girginosvm.features.replication.shared_disks.node_keys import delete_keys, node_keys, set_key_state
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.features.storage.shared_pool.service import get_shared_pool, unclaimed_reason
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

Admission = Annotated[str, field("The node's key and the number of its admission.", max_length=100)]


def get_claimed_lun(db: Database, pool: str) -> SharedPool:
    """Return a pool on a LUN. Raises a Problem for any other pool, and for one that is not claimed."""
    if (found := get_pool(db, pool)).kind.fence != "reservation":
        detail = phrase("storage pool {name} is not on a LUN", name=found.name)
        raise Conflict("pool-not-shared", detail, hint=f"girginosvm storage pool show {found.name}")
    if not (row := get_shared_pool(db, pool)).is_claimed:
        raise SafetyCheckFailed("pool-unclaimed", unclaimed_reason(row.name))
    return row


def get_own_lun(tx: Tx, pool: str, node: str) -> SharedPool:
    """Return the pool on a LUN for a report of ``node``. Raises a Problem if it or that node is gone."""
    nodes.require_own_node(tx, node)
    nodes.get_node(tx, node)
    return get_claimed_lun(tx, pool)


def require_admission(tx: Tx, pool: str, node: str, admission: str) -> SharedPool:
    """Return the pool on a LUN. Raises a Problem unless ``admission`` is the present one of the reporting node."""
    row = get_own_lun(tx, pool, node)
    if not admission or open_admission(tx, row, node) != admission:
        detail = phrase(
            "node {node} was fenced in storage pool {name}, and has to be admitted again",
            node=nodes.node_name(tx, node),
            name=row.name,
        )
        raise Unavailable("pool-unavailable", detail, retry_after_s=5)
    return row


def begin_fence(tx: Tx, pool: str, node: str) -> bool:
    """Take a LUN from a node. Returns whether the node was admitted."""
    rows = [row for row in node_keys(tx, pool, node) if row.state == "open"]
    for row in rows:
        set_key_state(tx, row, "fencing")
    return bool(rows)


def forget_node(tx: Tx, pool: str, node: str) -> None:
    """Delete the rows of a node that is fenced, and has left the cluster."""
    tx.execute("DELETE FROM lun_volume WHERE node = ? AND pool = ?", (node, pool))
    delete_keys(tx, pool, node)


def forget_if_fenced(tx: Tx, node: str) -> None:
    """Delete the rows of a node that is removed. Where it may still write, they stay until its fence has ended."""
    for pool in lun_pools(tx):
        if node not in unfenced_nodes(tx, pool.id):
            forget_node(tx, pool.id, node)


def return_to_host(tx: Tx, former: str, node: str) -> None:
    """Give the volumes and turns of a host to its new node, which also gets its key."""
    tx.execute("UPDATE OR REPLACE lun_volume SET node = ? WHERE node = ?", (node, former))
    tx.execute("UPDATE lun_turn SET node = ? WHERE node = ?", (node, former))
