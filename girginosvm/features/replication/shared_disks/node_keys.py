"""The keys with which nodes are registered at a LUN. Each is a row of ``disk_client`` without a VM.

The address of a row is ``KEY/NUMBER``, and each admission has a new number. So the state of a row never goes back, and
a late report about one admission has no effect on a later one.
"""

from __future__ import annotations

from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx


class NodeKey(Record, frozen=True, kw_only=True):
    """One admission of a node to a LUN."""

    pool: str
    address: str
    node: str
    state: str  # open, fencing or fenced
    since_ms: int
    problem: str  # why the last attempt to fence it has failed

    @property
    def key(self) -> str:
        """The key at the array."""
        return self.address.partition("/")[0]


def node_keys(db: Database, pool: str, node: str = "") -> list[NodeKey]:
    """Return the keys of a pool on a LUN, or those of one node. A host that has returned can have a former one."""
    sql = "SELECT * FROM disk_client WHERE vm = '' AND pool = ? AND ? IN ('', node) ORDER BY address"
    return db.load(NodeKey, sql, (pool, node))


def replace_keys(tx: Tx, pool: str, node: str, key: str) -> str:
    """Give a node a new open row in place of its former ones, and return the address."""
    delete_keys(tx, pool, node)
    address = f"{key}/{tx.index}"
    tx.insert("disk_client", vm="", pool=pool, address=address, node=node, state="open", since_ms=tx.log_time_ms)
    return address


def delete_keys(tx: Tx, pool: str, node: str = "") -> None:
    """Delete the rows of a node, or those of all nodes."""
    tx.execute("DELETE FROM disk_client WHERE vm = '' AND pool = ? AND ? IN ('', node)", (pool, node))


def set_key_state(tx: Tx, row: NodeKey, state: str, problem: str = "") -> None:
    """Store the next state of a row, or the problem of its fence."""
    tx.execute(
        "UPDATE disk_client SET state = ?, since_ms = ?, problem = ? WHERE vm = '' AND pool = ? AND address = ?",
        (state, row.since_ms if state == row.state else tx.log_time_ms, problem, row.pool, row.address),
    )
