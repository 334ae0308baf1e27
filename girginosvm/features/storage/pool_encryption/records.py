"""Reads which pools are encrypted on which nodes, and their keys."""

from __future__ import annotations

from collections.abc import Callable

from girginosvm.core.storage.pool_disks import name_at
from girginosvm.core.storage.pool_keys import ClusterKeys, KeyPlace, unlock_command
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.storage.pool_disks.records import user_of_group
from girginosvm.state.records import Database, Record


class NodeEncryption(Record, frozen=True, kw_only=True):
    """A node that has encrypted disks of a pool, has had some, or is to get some. The rest is its last report."""

    name: str
    node: str
    host: str
    host_key: KeyPlace
    problem: str


def find_on_node(db: Database, name: str, node: str) -> NodeEncryption | None:
    """Return the row of a node, or None."""
    return db.load_one(NodeEncryption, "SELECT * FROM pool_encryption WHERE name = ? AND node = ?", (name, node))


def nodes_of(db: Database, name: str) -> list[str]:
    """Return the nodes that may have encrypted disks of a pool."""
    return db.column("SELECT node FROM pool_encryption WHERE name = ? ORDER BY node", (name,))


def has_keys(db: Database, name: str) -> bool:
    """Return whether the cluster has a key for the pool that was created with this name."""
    return db.one("SELECT 1 FROM pool_key WHERE name = ? LIMIT 1", (name,)) is not None


def clear_nodes(db: Database, pool: Pool) -> list[str]:
    """Return the nodes that have the pool on disks that are not encrypted, as a host can that has joined with them."""
    sql = """SELECT node FROM pool_found WHERE pool = ? AND capacity_bytes > 0
      AND node NOT IN (SELECT node FROM pool_encryption WHERE name = ? AND host_key <> '') ORDER BY node"""
    return db.column(sql, (pool.id, name_at(pool.path)))


def is_encrypted(db: Database, pool: Pool, node: str = "") -> bool:
    """Return whether a pool is encrypted on a node, or without one on all nodes that have it."""
    if not (name := name_at(pool.path)) or not has_keys(db, name):
        return False
    clear = clear_nodes(db, pool)
    return node not in clear if node else not clear


def host_key_of(db: Database, path: str, node: str) -> KeyPlace:
    """Return where a node last said that it keeps its key of the pool at this path."""
    row = find_on_node(db, name, node) if (name := name_at(path)) else None
    return row.host_key if row else ""


def keys_of(db: Database, name: str, decrypt: Callable[[str], str]) -> tuple[str, ...]:
    """Return the cluster's keys of a pool in clear text, the oldest first."""
    sql = "SELECT sealed_key FROM pool_key WHERE name = ? ORDER BY created_index, id"
    return tuple(map(decrypt, db.column(sql, (name,))))


def cluster_keys(db: Database, name: str, node: str, keys: tuple[str, ...]) -> ClusterKeys:
    """Return what the driver of a node needs to know about a pool."""
    sql = "SELECT host FROM pool_encryption WHERE name = ? AND node <> ? AND host <> '' ORDER BY node"
    pool = user_of_group(db, name)
    command = unlock_command(pool.name if pool else name, node_name(db, node))
    return ClusterKeys(pool=name, keys=keys, other_hosts=tuple(db.column(sql, (name, node))), command=command)


class KeyState(Record, frozen=True, kw_only=True):
    """What a node has last reported about an encrypted pool. ``pool`` is its ID, and ``name`` its present name."""

    pool: str
    name: str
    node: str
    host_key: KeyPlace
    problem: str
    is_locked: bool


def key_states(db: Database) -> list[KeyState]:
    """Return the state of each encrypted pool on each node that has it. ``host_key`` is empty for clear text."""
    sql = """SELECT f.pool, ?3 AS name, f.node, ifnull(host_key, '') AS host_key, ifnull(e.problem, '') AS problem,
      problem_code = 'pool-locked' AS is_locked FROM pool_found f LEFT JOIN pool_encryption e ON e.node = f.node
      AND e.name = ?2 WHERE f.pool = ?1 AND (capacity_bytes > 0 OR problem_code = 'pool-locked') ORDER BY f.node"""
    return [
        state
        for name in db.column("SELECT DISTINCT name FROM pool_key ORDER BY name")
        if (pool := user_of_group(db, name))
        for state in db.load(KeyState, sql, (pool.id, name, pool.name))
    ]
