"""The recorded clients of shared pools, and the pools of a VM."""

from __future__ import annotations

from typing import Final

from girginosvm.core.storage.kinds import kind_of
from girginosvm.features.storage.pool.records import Pool
from girginosvm.state.records import Database, Record

# A client without a VM is the process of a pool, or may have a retained disk open. So it concerns every VM there.
# A file lock does not: it keeps others from its disk by itself, and a host that hangs can hold it for ever.
_AWAITED: Final = """c.state = 'fencing' AND c.pool IN (SELECT pool FROM vm_disk WHERE vm_disk.vm = vm.id)
  AND (c.vm = vm.id
    OR c.generation = 0 AND c.node <> vm.node AND NOT EXISTS (SELECT 1 FROM vm other WHERE other.id = c.vm))"""
_CLIENTS: Final = "SELECT c.*, pool.path FROM disk_client c JOIN pool ON pool.id = c.pool"


class Client(Record, frozen=True, kw_only=True):
    """A connection to Ceph that was allowed to write. On NFS it is a node that may hold the locks of a former VM.

    On a LUN it is the key of a node (``node_keys.py``)."""

    vm: str  # empty for the process of the pool
    pool: str
    path: str  # of the pool
    address: str  # on NFS the ID of the node
    node: str
    state: str  # open, fencing or fenced; it never goes back
    has_ended: bool  # its node knows that its process is gone
    generation: int  # on NFS, the last one that the VM had on that node
    problem: str  # why the last attempt to fence it has failed

    @property
    def is_lock(self) -> bool:
        """Whether it stands for file locks, which end by themselves."""
        return kind_of(self.path).fence == "lock"


def load_clients(db: Database, condition: str, *params: str) -> list[Client]:
    """Return the clients ``c`` that meet a condition of SQL."""
    return db.load(Client, f"{_CLIENTS} WHERE {condition} ORDER BY c.vm, c.pool, c.address", params)


def awaited_clients(db: Database, vm: str) -> list[Client]:
    """Return the clients that have to be fenced before anything writes to the disks of a VM."""
    return db.load(Client, f"{_CLIENTS} JOIN vm WHERE vm.id = ? AND {_AWAITED} ORDER BY c.vm, c.pool, c.address", (vm,))


def waiting_vms(db: Database, condition: str, value: str) -> list[str]:
    """Return the VMs that meet a condition of SQL, and have such clients."""
    if not db.one("SELECT 1 FROM disk_client WHERE state = 'fencing' LIMIT 1"):
        return []
    sql = f"SELECT id FROM vm WHERE {condition} AND EXISTS (SELECT 1 FROM disk_client c WHERE {_AWAITED}) ORDER BY id"
    return db.column(sql, (value,))


def fenced_pools(db: Database) -> list[Pool]:
    """Return all pools that have a fence."""
    return [pool for pool in db.load(Pool, "SELECT * FROM pool ORDER BY id") if pool.kind.fence != "none"]


def pools_of(db: Database, vm: str) -> list[Pool]:
    """Return the pools with a fence in which a VM has disks."""
    sql = "SELECT * FROM pool WHERE id IN (SELECT pool FROM vm_disk WHERE vm = ?) ORDER BY name, id"
    return [pool for pool in db.load(Pool, sql, (vm,)) if pool.kind.fence != "none"]


def has_only_fenced_disks(db: Database, vm: str) -> bool:
    """Return whether another node could be given all disks of a VM."""
    paths = db.column("SELECT path FROM vm_disk WHERE vm = ? ORDER BY n", (vm,))
    return bool(paths) and all(kind_of(path).fence != "none" for path in paths)


def disks_in_pool(db: Database, vm: str, pool: str) -> list[str]:
    """Return the paths of a VM's disks in a pool. If it has none left, they are its retained ones."""
    paths = db.column("SELECT path FROM vm_disk WHERE vm = ? AND +pool = ? ORDER BY n", (vm, pool))
    retained = "SELECT path FROM disk_kept WHERE pool = ? AND instr(path, ?) AND NOT deleting ORDER BY id"
    return paths or (db.column(retained, (pool, vm)) if vm else [])
