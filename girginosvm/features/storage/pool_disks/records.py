"""The rows of ``pool_disk_work``, and the conditions under which such work may begin."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Conflict, InUse, Invalid, field_error
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.storage.pool_disks import group_of, path_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.storage.pool.records import Pool, find_pool_by_name
from girginosvm.state.records import Database, Record

# Device mapper has 127 characters for the names of a volume group and of a snapshot in it together.
_MAX_NAME_LENGTH: Final = 20


class DiskWork(Record, frozen=True, kw_only=True):
    """What one node has to do for the pool ``name``. The rows of an operation stay until all of them have ended."""

    name: str
    node: str
    pool: str  # the subject of the operation; for a release, no pool has this ID
    operation: str
    disks: str  # the IDs of the new disks, separated by blanks; empty: release all
    has_ended: bool
    problem_code: str
    problem: str


def user_of_group(db: Database, name: str) -> Pool | None:
    """Return a pool in the volume group that was made for the pool ``name``, or None."""
    pools = db.load(Pool, "SELECT * FROM pool ORDER BY id")
    return next((pool for pool in pools if lvm_names(pool.path)[0] == group_of(name)), None)


def require_idle(db: Database, name: str) -> None:
    """Raise Conflict while a node has work on the disks of a pool."""
    if node := db.value("SELECT node FROM pool_disk_work WHERE name = ? AND NOT has_ended ORDER BY node", (name,)):
        detail = phrase("node {node} still works on the disks of {name}", node=node_name(db, node), name=name)
        raise Conflict("pool-disks-busy", detail, hint="girginosvm operation list")


def require_new(db: Database, name: str) -> None:
    """Raise a problem unless a pool on empty disks can get this name."""
    if len(name) > _MAX_NAME_LENGTH:
        detail = phrase("the name of a pool on empty disks has at most {count} characters", count=_MAX_NAME_LENGTH)
        raise Invalid("body-invalid", detail, errors=(field_error("/name", detail),))
    if other := find_pool_by_name(db, name) or user_of_group(db, name):
        detail = phrase("storage pool {name} already exists, at {path}", name=other.name, path=other.path)
        hint = (
            f"girginosvm storage pool extend {name} --empty-disk NODE:DISK" if other.path == path_of(other.name) else ""
        )
        raise Conflict("pool-exists", detail, hint=hint)
    require_idle(db, name)
    if node := db.value("SELECT node FROM pool_encryption WHERE name = ? ORDER BY node", (name,)):
        reason = phrase("a removed storage pool {name} still has disks", name=name)
        detail = phrase("on node {node}, {reason}", node=node_name(db, node), reason=reason)
        raise Conflict("pool-exists", detail, hint=f"girginosvm storage pool release {name}")


def require_extensible(db: Database, pool: Pool) -> None:
    """Raise a problem unless a pool can get further disks."""
    if pool.path != path_of(pool.name):
        detail = phrase("cannot add disks to storage pool {name}: it was not created on empty disks", name=pool.name)
        raise Invalid("pool-location", detail)
    require_idle(db, pool.name)


def require_removed(db: Database, name: str) -> None:
    """Raise InUse while a pool uses the disks that were given to the pool ``name``."""
    if pool := user_of_group(db, name):
        detail = phrase("storage pool {name} still uses these disks; delete it first", name=pool.name)
        raise InUse("pool-in-use", detail, hint=f"girginosvm storage pool delete {pool.name}")
