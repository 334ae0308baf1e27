"""Keeps the retained disks of shared pools independent of nodes.

Such a disk has one row. Its node only says who deletes it, and changes when that node cannot.
"""

from __future__ import annotations

from typing import Final

from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL
from girginosvm.features.storage.pool.records import RetainedDisk
from girginosvm.features.storage.pool.service import hand_over
from girginosvm.features.storage.shared_pool.service import reaching_nodes, require_claimed
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_MAX_AT_ONCE: Final = 200


def deleting_node(tx: Tx, disk: RetainedDisk) -> str:
    """Return the node that is to delete a retained disk, after a handover if its own does not reach the pool."""
    require_claimed(tx, disk.pool)
    reaching = reaching_nodes(tx, disk.pool)
    if not reaching or disk.node in reaching:
        return disk.node
    hand_over(tx, disk, reaching[0])
    return reaching[0]


def outlive_node(tx: Tx, node: str) -> None:
    """Give the retained disks in shared pools of a removed node to another one, or to none."""
    for disk in tx.load(
        RetainedDisk,
        "SELECT * FROM disk_kept WHERE node = ? AND pool IN (SELECT pool FROM shared_pool) ORDER BY id",
        (node,),
    ):
        hand_over(tx, disk, next((other for other in reaching_nodes(tx, disk.pool) if other != node), ""))


def stranded_disks(db: Database, pool: str) -> list[RetainedDisk]:
    """Return retained disks that have no node, or whose deletion would wait for a node that does not reach the pool."""
    return db.load(
        RetainedDisk,
        "SELECT * FROM disk_kept WHERE pool = ?1 AND (node = '' OR (deleting OR purge_at_ms > 0) AND node IN ("
        f"{ABSENT_NODES_SQL} UNION SELECT node FROM shared_pool_node WHERE pool = ?1 AND lost_at_ms > 0)) "
        f"ORDER BY id LIMIT {_MAX_AT_ONCE}",
        (pool,),
    )
