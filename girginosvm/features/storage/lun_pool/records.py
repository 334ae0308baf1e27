"""The rows of pools on a LUN as records, and the functions that load them."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from girginosvm.features.storage.shared_pool.records import SharedPool, shared_pools
from girginosvm.state.records import Database, Record

_Count = Annotated[int, msgspec.Meta(ge=0, le=2**20)]


class LunWork(Record, frozen=True, kw_only=True):
    """Work on a LUN that has no pool. The row keeps two creations apart, and says what to clean up after a crash.

    ``trial``: ``node`` tests the LUN for a new pool. ``undo``: that has failed. ``release``: its pool was deleted.
    """

    wwid: str
    id: str  # of the trial, or of the deleted pool
    name: str  # of the pool
    node: str
    state: Literal["trial", "undo", "release"]
    had_group: bool  # the volume group is older than the trial, so it stays if that fails
    since_ms: int


class LunFigures(msgspec.Struct, frozen=True, kw_only=True):
    """What a node sees of the LUN of a pool. ``size_bytes`` is that of its gate, and 0 before its first admission."""

    paths: _Count
    paths_up: _Count
    size_bytes: Annotated[int, msgspec.Meta(ge=0, le=2**62)]
    registrations: _Count  # of all hosts


class LunNode(Record, frozen=True, kw_only=True):
    """The last ``LunFigures`` of a node, with its name."""

    node: str
    name: str
    paths: int
    paths_up: int
    size_bytes: int
    registrations: int


def find_work(db: Database, wwid: str) -> LunWork | None:
    """Return the work on a LUN, or None."""
    return db.load_one(LunWork, "SELECT * FROM lun_work WHERE wwid = ?", (wwid,))


def all_work(db: Database) -> list[LunWork]:
    """Return the work on all LUNs."""
    return db.load(LunWork, "SELECT * FROM lun_work ORDER BY wwid")


def lun_pools(db: Database) -> list[SharedPool]:
    """Return all pools on a LUN, in the order of their names."""
    return [pool for pool in shared_pools(db) if pool.kind.fence == "reservation"]


def lun_nodes(db: Database, pool: str) -> list[LunNode]:
    """Return the reports of the nodes on the LUN of a pool, in the order of their names."""
    sql = "SELECT l.*, node.name FROM lun_node l JOIN node ON node.id = l.node WHERE pool = ? ORDER BY name, node"
    return db.load(LunNode, sql, (pool,))


def initiators_of(db: Database, pool: str, node: str) -> tuple[str, ...]:
    """Return the recorded initiator names of a node, sorted."""
    return tuple(db.column("SELECT name FROM lun_initiator WHERE pool = ? AND node = ? ORDER BY name", (pool, node)))


def key_of(db: Database, pool: str, node: str) -> str:
    """Return the key with which a node was admitted to a pool, or an empty text."""
    sql = "SELECT max(address) FROM disk_client WHERE vm = '' AND pool = ? AND node = ? AND state = 'open'"
    return str(db.value(sql, (pool, node)) or "").partition("/")[0]
