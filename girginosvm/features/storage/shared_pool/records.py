"""The rows of shared pools as records, and the functions that load them."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from girginosvm.core.storage.lun import lun_pool_path
from girginosvm.core.storage.shared import CephSettings, LunSettings, NfsSettings, nfs_pool_path, rbd_pool_path
from girginosvm.features.storage.pool.records import Pool
from girginosvm.state.records import Database, Record

Settings = CephSettings | NfsSettings | LunSettings
FenceResult = Literal["proved", "failed", "untried"]
Health = Literal["ok", "warning", "error", "unknown"]
_SQL: Final = "SELECT pool.*, s.* FROM shared_pool s JOIN pool ON pool.id = s.pool"


class SharedPool(Pool, frozen=True, kw_only=True, rename={"settings_json": "settings"}):
    """A pool on Ceph, NFS or a LUN, with the last report on its space and health."""

    settings_json: str
    key: str  # encrypted with the cluster key
    revision: int  # rises whenever the nodes have to connect again
    is_claimed: bool  # otherwise the database may not know all who use it, and no node connects
    is_marked: bool  # a node has written the marker of this cluster into it
    fence: FenceResult
    fence_problem: str
    fence_ms: int  # how long the fence of the proof took
    fence_at_ms: int
    capacity_bytes: int
    free_bytes: int
    allocated_bytes: int
    health: Health
    health_detail: str
    is_full: bool
    lease_s: int

    @property
    def settings(self) -> Settings:
        """Where its storage is."""
        settings: Settings = msgspec.json.decode(self.settings_json, type=Settings)
        return settings


class FenceProof(msgspec.Struct, frozen=True, kw_only=True):
    """Whether the storage has kept a second writer from a scratch disk."""

    result: FenceResult = "untried"
    problem: str = ""
    took_ms: int = 0


class OrphanDisk(Record, frozen=True, kw_only=True):
    """A disk of girginosvm in a shared pool that belongs to no VM, and is not retained."""

    path: str
    size_bytes: int


class UnknownClient(Record, frozen=True, kw_only=True):
    """A client that has a disk open, and that the cluster has not recorded. NFS does not tell its address."""

    path: str
    address: str


class FoundClient(UnknownClient, frozen=True, kw_only=True):
    """A client of a disk. Ceph keeps the lock of one that is no longer connected for ever."""

    is_connected: bool = True


class SilentClient(Record, frozen=True, kw_only=True):
    """The recorded client of a running guest that has lost its connection to Ceph."""

    vm: str
    address: str


def find_shared_pool(db: Database, pool: str) -> SharedPool | None:
    """Return the pool with this ID if it is a shared one."""
    return db.load_one(SharedPool, f"{_SQL} WHERE pool.id = ?", (pool,))


def shared_pool_at(db: Database, path: str) -> SharedPool | None:
    """Return the shared pool with this path, or the one that a disk with this path is in."""
    sql = f"{_SQL} WHERE pool.path IN (?, ?) ORDER BY pool.id"
    return db.load_one(SharedPool, sql, (path, path.rpartition("/")[0]))


def shared_pools(db: Database) -> list[SharedPool]:
    """Return all shared pools, in the order of their names."""
    return db.load(SharedPool, f"{_SQL} ORDER BY pool.name")


def shared_pools_of(db: Database, vm: str) -> list[SharedPool]:
    """Return the shared pools in which a VM has disks."""
    sql = f"{_SQL} WHERE pool.id IN (SELECT pool FROM vm_disk WHERE vm = ?) ORDER BY pool.name"
    return db.load(SharedPool, sql, (vm,))


def orphans_in(db: Database, pool: str) -> tuple[OrphanDisk, ...]:
    """Return the orphans of the last survey of a pool."""
    return tuple(db.load(OrphanDisk, "SELECT * FROM pool_orphan WHERE pool = ? ORDER BY path", (pool,)))


def unknown_clients_in(db: Database, pool: str) -> tuple[UnknownClient, ...]:
    """Return the unknown clients of the last survey of a pool."""
    sql = "SELECT * FROM pool_unknown_client WHERE pool = ? ORDER BY path, address"
    return tuple(db.load(UnknownClient, sql, (pool,)))


def silent_clients_in(db: Database, pool: str) -> tuple[SilentClient, ...]:
    """Return the silent clients of the last survey of a pool."""
    return tuple(db.load(SilentClient, "SELECT * FROM pool_silent_client WHERE pool = ? ORDER BY vm, address", (pool,)))


def path_of(name: str, settings: Settings) -> str:
    """Return the path of a shared pool with this name."""
    if isinstance(settings, LunSettings):
        return lun_pool_path(settings.wwid)
    return rbd_pool_path(name) if isinstance(settings, CephSettings) else nfs_pool_path(name)


def storage_of(settings: Settings) -> str:
    """Return a text that identifies the storage, whichever monitors and user lead to it."""
    if isinstance(settings, CephSettings):
        return f"ceph:{settings.fsid}/{settings.pool}"
    if isinstance(settings, LunSettings):
        return f"lun:{settings.wwid}"
    return f"nfs:{settings.server}:{settings.export}"
