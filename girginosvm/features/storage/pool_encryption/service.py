"""The commands for the disks of pools call these functions to store and delete keys."""

from __future__ import annotations

from collections.abc import Iterable

from girginosvm.features.storage.pool_disks.records import user_of_group
from girginosvm.features.storage.pool_encryption import records
from girginosvm.state.tx import Tx


def store_key(tx: Tx, name: str, key_id: str, sealed_key: str) -> None:
    """Store a key of the cluster for a pool, unless it has that one."""
    tx.execute("INSERT OR IGNORE INTO pool_key VALUES (?, ?, ?, ?)", (name, key_id, tx.index, sealed_key))


def expect_disks(tx: Tx, name: str, nodes: Iterable[str]) -> None:
    """Note the nodes that are about to encrypt disks, so that the removal of the pool reaches them in any case."""
    for node in sorted(nodes) if records.has_keys(tx, name) else ():
        tx.execute("INSERT OR IGNORE INTO pool_encryption (name, node) VALUES (?, ?)", (name, node))


def forget_disks(tx: Tx, name: str, node: str) -> None:
    """Note that a node has erased its disks of a pool, or is gone. The keys of a removed pool go with its last node."""
    tx.execute("DELETE FROM pool_encryption WHERE name = ? AND node = ?", (name, node))
    if not records.nodes_of(tx, name) and not user_of_group(tx, name):
        tx.execute("DELETE FROM pool_key WHERE name = ?", (name,))


def forget_node(tx: Tx, node: str) -> None:
    """Delete the rows of a node that is removed. The keys of pools stay, for its disks in a new installation."""
    for name in tx.column("SELECT name FROM pool_encryption WHERE node = ? ORDER BY name", (node,)):
        forget_disks(tx, name, node)
