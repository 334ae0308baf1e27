"""These commands store what a trial of a shared pool has confirmed. Users cause them through ``requests.py``."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, InUse, PreconditionFailed
from girginosvm.core.fields import Name, field
from girginosvm.core.storage.shared import LunSettings
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.features.storage.pool.records import find_pool_by_name
from girginosvm.features.storage.pool.service import insert_pool, insert_retained_disk
from girginosvm.features.storage.shared_pool.known_disks import load_known_disks
from girginosvm.features.storage.shared_pool.records import (
    FenceProof,
    Settings,
    SharedPool,
    path_of,
    shared_pools,
    storage_of,
)
from girginosvm.features.storage.shared_pool.service import get_shared_pool, manual_failover_reason, reaching_nodes
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

PoolId = Annotated[str, field("ID of the pool.", max_length=64)]
Revision = Annotated[int, field("Revision of the pool's settings that this is about.", ge=1)]
_Key = Annotated[str, field("Key of the Ceph user.", secret="seal", max_length=1000)]
_Proof = Annotated[FenceProof, field("Result of the fencing test.")]


def require_no_rehearsal(db: Database) -> None:
    """Raise Conflict ``pool-rehearsal``: the original cluster still uses the storage."""
    if is_rehearsal(db):
        raise Conflict("pool-rehearsal", phrase("a rehearsal does not connect to shared storage pools"))


def require_new(db: Database, name: str, settings: Settings) -> None:
    """Raise Conflict ``pool-exists`` if a pool has this name, or is on the same storage."""
    if other := find_pool_by_name(db, name):
        raise Conflict(
            "pool-exists", phrase("storage pool {name} already exists, at {path}", name=name, path=other.path)
        )
    for pool in shared_pools(db):
        if storage_of(pool.settings) == storage_of(settings):
            raise same_storage(pool.name)


def same_storage(name: str) -> Conflict:
    """Return the error for a second pool on the storage of the pool ``name``."""
    detail = phrase("this storage is already the storage pool {name}", name=name)
    return Conflict("pool-exists", detail, hint=f"girginosvm storage pool show {name}")


def require_orphan(db: Database, pool: str, path: str) -> None:
    """Raise InUse if the cluster needs a disk, or if a guest that it has lost may still write to it."""
    if not load_known_disks(db, pool).is_orphan(path):
        detail = phrase("{path} is not an orphan: it is retained, or a VM has it or works on it", path=path)
        raise InUse("disk-taken", detail, hint="girginosvm vm disk list --all")
    # Ceph does not list a client that is cut off. A disk keeps its name when it goes to another VM.
    sql = """SELECT address FROM disk_client WHERE pool = ? AND vm <> '' AND vm NOT IN (SELECT id FROM vm)
      AND state <> 'fenced' AND NOT has_ended ORDER BY address, vm"""
    if address := db.value(sql, (pool,)):
        detail = phrase(
            "the client {address} of a lost VM is not fenced, and may write to {path}", address=address, path=path
        )
        hint = phrase("let its host join, or declare it lost: girginosvm cluster remove NODE --lost")
        raise InUse("pool-has-clients", detail, hint=hint)


def _get_unchanged(tx: Tx, pool: str, revision: int) -> SharedPool:
    row = get_shared_pool(tx, pool)
    if row.revision != revision:
        raise PreconditionFailed(
            "pool-changed", phrase("storage pool {name} was changed meanwhile; try again", name=row.name)
        )
    return row


def _store_proof(tx: Tx, pool: str, proof: FenceProof) -> None:
    """A fence that could not be tried keeps its last result."""
    if proof.result != "untried":
        tx.execute(
            "UPDATE shared_pool SET fence = ?, fence_problem = ?, fence_ms = ?, fence_at_ms = ? WHERE pool = ?",
            (proof.result, proof.problem, proof.took_ms, tx.log_time_ms, pool),
        )


def _await_nodes(tx: Tx, pool: str) -> dict[str, str]:
    """Return an answer whose operation ends when the nodes use the pool, so that the next request can, too."""
    row = get_shared_pool(tx, pool)
    answer = {"pool": pool, "fence": row.fence}
    if reason := manual_failover_reason(row):
        answer["warning"] = reason.text
    if not row.is_claimed:
        return answer | {"next": f"girginosvm storage pool claim {row.name}"}
    operation = operations.start(
        tx, kind="pool.connect", resource="pool", subject_id=pool, name=row.name, node=tx.node, generation=row.revision
    )
    return answer | {"operation": operation}


def store_pool(
    tx: Tx,
    name: str,
    settings: Settings,
    reserve_percent: int,
    proof: FenceProof,
    *,
    key: str = "",
    is_claimed: bool = True,
) -> dict[str, str]:
    """Add a shared pool, and return the answer of its command."""
    require_no_rehearsal(tx)
    require_new(tx, name, settings)
    pool = insert_pool(tx, name, path_of(name, settings), reserve_percent)
    encoded = msgspec.json.encode(settings).decode()
    tx.insert("shared_pool", pool=pool, settings=encoded, key=key, revision=1, is_claimed=int(is_claimed))
    _store_proof(tx, pool, proof)
    tx.event("pool.added", "pool", pool, event_text("pool.added", name=name, path=storage_of(settings)))
    return _await_nodes(tx, pool)


@action(
    "POST /v1/shared-pools",
    permission="pool.report",
    summary="Store a new storage pool on Ceph, NFS or a LUN",
    audit="create storage pool {name}",
    response=dict[str, str],
    levels=(4, 5),
)
class StoreSharedPool(Command, frozen=True, kw_only=True):
    """Sent after `storage pool create` has tested the storage. The pools of a joining node are stored as unclaimed."""

    name: Annotated[Name, field("Name of the storage pool.")]
    settings: Annotated[Settings, field("Where the storage is.")]
    key: _Key = ""
    reserve_percent: Annotated[int, field("Part of the space that is kept free, in percent.", ge=0, le=90)] = 5
    is_claimed: Annotated[bool, field("No other cluster has used it.")] = True
    proof: _Proof = FenceProof()

    def needs_version(self) -> int:
        return 2 if isinstance(self.settings, LunSettings) else 1

    def apply(self, tx: Tx) -> dict[str, str]:
        return store_pool(
            tx, self.name, self.settings, self.reserve_percent, self.proof, key=self.key, is_claimed=self.is_claimed
        )


@action(
    "POST /v1/shared-pools/{pool}/settings",
    permission="pool.report",
    summary="Store new settings of a storage pool on Ceph or a LUN",
    audit="change storage pool {pool}",
    response=dict[str, str],
    levels=(4, 5),
)
class StorePoolSettings(Command, frozen=True, kw_only=True):
    """Sent after `storage pool set` has tested the new settings."""

    pool: PoolId
    revision: Revision
    settings: Annotated[Settings, field("Where the storage is.")]
    key: _Key
    proof: _Proof = FenceProof()

    def needs_version(self) -> int:
        return 2 if isinstance(self.settings, LunSettings) else 1

    def apply(self, tx: Tx) -> dict[str, str]:
        row = _get_unchanged(tx, self.pool, self.revision)
        tx.execute(
            "UPDATE shared_pool SET settings = ?, key = ?, revision = revision + 1 WHERE pool = ?",
            (msgspec.json.encode(self.settings).decode(), self.key, row.id),
        )
        _store_proof(tx, row.id, self.proof)
        tx.event("pool.changed", "pool", row.id, event_text("pool.changed", name=row.name))
        return _await_nodes(tx, row.id)


@action(
    "POST /v1/shared-pools/{pool}/proof",
    permission="pool.report",
    summary="Store the result of a fencing test",
    audit="check storage pool {pool}",
    response=dict[str, str],
    levels=(4,),
)
class StoreFenceProof(Command, frozen=True, kw_only=True):
    """Sent after `storage pool check` has tested the fence."""

    pool: PoolId
    revision: Revision
    proof: _Proof

    def apply(self, tx: Tx) -> dict[str, str]:
        row = _get_unchanged(tx, self.pool, self.revision)
        _store_proof(tx, row.id, self.proof)
        text = event_text("pool.checked", name=row.name)
        if self.proof.result != "proved":
            text = event_text("pool.checked.failed", name=row.name, why=self.proof.problem)
        tx.event("pool.checked", "pool", row.id, text)
        return {"pool": row.id}


@action(
    "POST /v1/shared-pools/{pool}/claim",
    permission="pool.report",
    summary="Store that a storage pool belongs to this cluster",
    audit="claim storage pool {pool}",
    response=dict[str, str],
    levels=(4,),
)
class StorePoolClaim(Command, frozen=True, kw_only=True):
    """Sent after `storage pool claim` has tested the pool. The nodes then replace the marker in the pool."""

    pool: PoolId
    revision: Revision
    proof: _Proof = FenceProof()

    def apply(self, tx: Tx) -> dict[str, str]:
        require_no_rehearsal(tx)
        row = _get_unchanged(tx, self.pool, self.revision)
        tx.execute(
            "UPDATE shared_pool SET is_claimed = 1, is_marked = 0, revision = revision + 1 WHERE pool = ?", (row.id,)
        )
        # The time without a claim does not count as one for which a node has lost the storage.
        tx.execute(
            "UPDATE shared_pool_node SET lost_at_ms = ? WHERE pool = ? AND lost_at_ms > 0", (tx.log_time_ms, row.id)
        )
        _store_proof(tx, row.id, self.proof)
        tx.event("pool.claimed", "pool", row.id, event_text("pool.claimed", name=row.name))
        return _await_nodes(tx, row.id)


@action(
    "POST /v1/shared-pools/{pool}/orphans",
    permission="pool.report",
    summary="List an orphan of a shared pool as a retained disk",
    audit="retain disk {path}",
    response=dict[str, str],
    levels=(4,),
)
class StoreOrphan(Command, frozen=True, kw_only=True):
    """Sent after `storage disk retain` has found that no client has the disk open."""

    pool: PoolId
    revision: Revision
    path: Annotated[str, field("Path of the disk.", max_length=400)]
    size_bytes: Annotated[int, field("Size in bytes.", ge=0)]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = _get_unchanged(tx, self.pool, self.revision)
        require_orphan(tx, row.id, self.path)
        node = next(iter(reaching_nodes(tx, row.id)), "")
        insert_retained_disk(tx, node, self.path, pool=row.id, size_bytes=self.size_bytes, image="", vm_name="", vm="")
        tx.execute("DELETE FROM pool_orphan WHERE pool = ? AND path = ?", (row.id, self.path))
        disk = tx.value("SELECT id FROM disk_kept WHERE path = ? AND node = ?", (self.path, node))
        tx.event("disk.retained", "disk", disk, event_text("disk.retained", path=self.path))
        return {"disk": disk, "path": self.path}
