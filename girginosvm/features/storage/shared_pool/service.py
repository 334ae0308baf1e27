"""Other features ask here which nodes reach a shared pool, and whether it may be used and fenced."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from girginosvm.core.errors import Conflict, InUse, NotFound, SafetyCheckFailed
from girginosvm.core.storage.shared import LunSettings
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL
from girginosvm.features.storage.pool.records import find_pool, user_of_disk
from girginosvm.features.storage.pool.service import set_problem_on_all_nodes
from girginosvm.features.storage.shared_pool.records import (
    SharedPool,
    find_shared_pool,
    shared_pool_at,
    shared_pools,
    shared_pools_of,
)
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

UNCLAIMED: Final = "pool-unclaimed"
# From the failure of a host to the decision, and from the fence to a running guest.
_FAILOVER_WITHOUT_FENCE_MS: Final = 1200
# The finding of a survey counts only as long as its client is that of the VM's present guest.
_SILENT_CLIENTS: Final = """SELECT 1 FROM pool_silent_client q CROSS JOIN disk_client c
  ON (c.vm, c.pool, c.address) = (q.vm, q.pool, q.address)
  WHERE q.vm = vm.id AND +c.node = vm.node AND +c.state = 'open' AND NOT c.has_ended"""
_WAITS: Final = f"""(node IN (SELECT node FROM pool_found WHERE pool = ?1 AND (?2 OR problem_code = 'pool-unavailable'))
    OR EXISTS ({_SILENT_CLIENTS} AND q.pool = ?1))
  AND f.state IN ('running', 'paused') AND EXISTS (SELECT 1 FROM vm_disk d WHERE d.vm = vm.id AND d.pool = ?1)"""
# Holds for a row of ``vm`` with a disk in any shared pool that its node or its guest has lost, or that is full.
HAS_BLOCKED_DISK: Final = f"""(EXISTS (SELECT 1 FROM vm_disk d CROSS JOIN shared_pool s ON s.pool = d.pool
  CROSS JOIN pool_found p ON p.pool = d.pool AND p.node = vm.node
  WHERE d.vm = vm.id AND (p.problem_code = 'pool-unavailable' OR (s.is_full AND s.is_claimed)))
  OR EXISTS ({_SILENT_CLIENTS}))"""


def get_shared_pool(db: Database, pool: str) -> SharedPool:
    """Return a shared pool. Raises NotFound ``pool-missing``, or Conflict ``pool-not-shared``."""
    if row := find_shared_pool(db, pool):
        return row
    if local := find_pool(db, pool):
        detail = phrase("storage pool {name} is not on Ceph, NFS or a LUN", name=local.name)
        raise Conflict("pool-not-shared", detail, hint=f"girginosvm storage pool show {local.name}")
    raise NotFound("pool-missing", phrase("there is no storage pool {pool}", pool=pool))


def reaching_nodes(db: Database, pool: str) -> tuple[str, ...]:
    """Return the nodes that have last reported that they reach a pool, without those that are absent."""
    sql = "SELECT node FROM shared_pool_node WHERE pool = ? AND lost_at_ms = 0"
    return tuple(db.column(f"{sql} AND node NOT IN ({ABSENT_NODES_SQL}) ORDER BY node", (pool,)))


def reaches(db: Database, pool: str, node: str) -> bool:
    """Return whether a node has last reported that it reaches a pool. No node reaches one that is not claimed."""
    return bool(db.one("SELECT 1 FROM shared_pool_node WHERE pool = ? AND node = ? AND lost_at_ms = 0", (pool, node)))


def lost_at_ms(db: Database, pool: str, node: str) -> int:
    """Return the log time since which a node does not reach a pool; 0 if it does, or has not reported."""
    return db.value("SELECT lost_at_ms FROM shared_pool_node WHERE pool = ? AND node = ?", (pool, node)) or 0


def is_claimed(db: Database, pool: str) -> bool:
    """Return whether anything may start, be fenced or be deleted in a pool. That is so in every local pool."""
    return not db.one("SELECT 1 FROM shared_pool WHERE pool = ? AND NOT is_claimed", (pool,))


def unclaimed_reason(name: str) -> Message:
    """Return why a pool that is not claimed cannot be used."""
    return phrase(
        "storage pool {name} is not claimed, since hosts that this cluster does not know may use it: "
        "girginosvm storage pool claim {name}",
        name=name,
    )


def require_claimed(db: Database, pool: str) -> None:
    """Raise SafetyCheckFailed ``pool-unclaimed`` for a shared pool that is not claimed."""
    if not is_claimed(db, pool):
        raise SafetyCheckFailed("pool-unclaimed", unclaimed_reason(get_shared_pool(db, pool).name))


def require_claimed_for(db: Database, vm: str) -> None:
    """Raise SafetyCheckFailed ``pool-unclaimed`` if a VM has a disk in a pool that is not claimed."""
    for pool in shared_pools_of(db, vm):
        require_claimed(db, pool.id)


def require_deletable(db: Database, path: str) -> None:
    """Raise a problem if a disk in a shared pool belongs to a VM on any node, or if its pool is not claimed."""
    if pool := shared_pool_at(db, path):
        require_claimed(db, pool.id)
        if user := user_of_disk(db, "", path):
            raise InUse("disk-taken", phrase("{path} is a disk of VM {name}", path=path, name=user))


def fence_obstacle(db: Database, pool: str) -> Message | None:
    """Return why no failover may rely on the fence of a shared pool, or None."""
    row = get_shared_pool(db, pool)
    if not row.is_claimed:
        return unclaimed_reason(row.name)
    if row.fence != "proved":
        return phrase(
            "the fence of storage pool {name} is not proved: girginosvm storage pool check {name}", name=row.name
        )
    return None


def manual_failover_reason(pool: SharedPool) -> Message | None:
    """Return why the fence of a pool is too costly for an automatic failover, or None."""
    if not isinstance(at := pool.settings, LunSettings) or at.reports_aborts or at.trust_abort:
        return None
    return phrase(
        "storage pool {name} has no automatic failover: its array has TAS=0, so a fence would stall the guests of "
        "other nodes for a minute; set TAS there and run `girginosvm storage pool check {name}`, or see --trust-abort",
        name=pool.name,
    )


def failover_ms(pool: SharedPool) -> int | None:
    """Estimate the time from the failure of a host to its running guests. None: no failover, or it is not known."""
    if pool.fence != "proved" or not pool.is_claimed or manual_failover_reason(pool):
        return None
    if pool.kind.fence == "lock":
        return pool.lease_s * 1000 or None
    return pool.fence_ms + _FAILOVER_WITHOUT_FENCE_MS


def waiting_vms(db: Database, pool: SharedPool) -> list[str]:
    """Return the names of the guests whose disks do not answer: the pool is full, or lost to them or their node."""
    sql = f"SELECT name FROM vm JOIN vm_found f ON f.vm = vm.id WHERE {_WAITS} ORDER BY name, vm.id"
    return db.column(sql, (pool.id, pool.is_full and pool.is_claimed))


@since(level=4, before=lambda db, vms: frozenset[str]())
def waiting_among(db: Reader, vms: Sequence[str]) -> frozenset[str]:
    """Return those of these IDs whose guests wait for any shared pool."""
    sql = (
        "SELECT vm.id FROM json_each(?) chosen CROSS JOIN vm ON vm.id = chosen.value "
        "CROSS JOIN vm_found f ON f.vm = vm.id "
        f"WHERE f.state IN ('running', 'paused') AND {HAS_BLOCKED_DISK} ORDER BY vm.id"
    )
    return frozenset(db.column(sql, (msgspec.json.encode(vms).decode(),)) if shared_pools(db) else ())


def unclaim(tx: Tx, pool: str = "") -> None:
    """Stop all use of a shared pool, or of all of them, because the database may not know all their clients."""
    for row in (each for each in shared_pools(tx) if pool in ("", each.id)):
        tx.execute("UPDATE shared_pool SET is_claimed = 0, revision = revision + 1 WHERE pool = ?", (row.id,))
        tx.execute("UPDATE shared_pool_node SET lost_at_ms = ? WHERE pool = ?", (tx.log_time_ms, row.id))
        set_problem_on_all_nodes(tx, row.id, UNCLAIMED, unclaimed_reason(row.name).text)
        forget_findings(tx, row.id)
        tx.execute("DELETE FROM unused_disk WHERE pool = ?", (row.id,))
        tx.execute("DELETE FROM listed_pool WHERE pool = ?", (row.id,))


def disconnected_vms(db: Database, pool: str) -> list[str]:
    """Return the names of the guests that have lost their own connection to a pool, although their node reaches it."""
    sql = "SELECT name FROM vm WHERE id IN (SELECT vm FROM pool_silent_client WHERE pool = ?1)"
    return db.column(f"{sql} AND EXISTS ({_SILENT_CLIENTS} AND q.pool = ?1) ORDER BY name, id", (pool,))


def forget_findings(tx: Tx, pool: str) -> None:
    """Delete the orphans, unknown clients and silent clients of the last survey."""
    tx.execute("DELETE FROM pool_silent_client WHERE pool = ?", (pool,))
    tx.execute("DELETE FROM pool_orphan WHERE pool = ?", (pool,))
    tx.execute("DELETE FROM pool_unknown_client WHERE pool = ?", (pool,))
