"""The rows about the access to LUNs as records, and the functions that load them."""

from __future__ import annotations

import hashlib
from collections.abc import Collection
from typing import Final

import msgspec

from girginosvm.core.storage.shared import LunSettings
from girginosvm.features.replication.shared_disks.node_keys import NodeKey, node_keys
from girginosvm.features.storage.shared_pool.records import SharedPool, shared_pools
from girginosvm.state.records import Database, Record

_VOLUMES: Final = """SELECT v.*, ifnull((SELECT min(vm) FROM vm_disk WHERE path = v.path), '') AS vm
FROM lun_volume v"""


class LunState(Record, frozen=True, kw_only=True):
    """The last claim of a LUN, and what else concerns all its nodes."""

    incarnation: str  # of the cluster, at the claim
    revision: int  # of the pool, at the claim
    claimer: str  # the node that fences all keys
    claim_since_ms: int
    is_claim_done: bool
    found_keys: str  # those that were registered when the claim began, separated by blanks
    forgotten_at_ms: int  # when a node last found the LUN without a reservation; 0: never
    fencer: str  # with ``trust_abort``, the node that fences now
    fencer_since_ms: int


class VolumeRow(Record, frozen=True, kw_only=True):
    """A node may have a volume active. Without such a row it has no device for it, or it is fenced."""

    path: str
    node: str
    number: int  # new with each record, so that a late report ends no later one
    asked_ms: int  # since when another node waits for it; 0 if none does
    vm: str  # the VM that has it as a disk now, if any


class Turn(Record, frozen=True, kw_only=True):
    """The right of one node to change LVM's metadata."""

    node: str
    number: int
    since_ms: int
    is_wanted: bool  # another node has asked for it


def lun_pools(db: Database) -> list[SharedPool]:
    """Return the pools on LUNs."""
    return [pool for pool in shared_pools(db) if pool.kind.fence == "reservation"]


def lun_settings(pool: SharedPool) -> LunSettings:
    """Return the settings of a pool on a LUN."""
    settings = pool.settings
    assert isinstance(settings, LunSettings)
    return settings


def incarnation_of(db: Database) -> str:
    """Return the incarnation of the cluster. A restore and a recovery change it."""
    return str(db.value("SELECT incarnation FROM machine_state"))


def key_for(db: Database, pool: str, node: str) -> str:
    """Return the key of a node. A path that is down keeps its key, so that must be the same at each admission.

    It changes with the incarnation: the lost host of a restored node has the same ID, and the claim has to fence it.
    """
    digest = hashlib.sha256(f"{incarnation_of(db)} {pool} {node}".encode()).hexdigest()
    return f"0x{int(digest[:16], 16) or 1:016x}"  # the key 0 would unregister


def find_state(db: Database, pool: str) -> LunState | None:
    """Return the state of a pool's LUN, or None before its first claim."""
    return db.load_one(LunState, "SELECT * FROM lun_state WHERE pool = ?", (pool,))


def is_claim_due(db: Database, pool: SharedPool) -> bool:
    """Return whether the claim of a pool has yet to fence all keys. No node is admitted before that."""
    state = find_state(db, pool.id)
    if state is None or not state.is_claim_done or state.incarnation != incarnation_of(db):
        return True
    return not pool.is_marked and state.revision != pool.revision


def own_key(db: Database, pool: str, node: str) -> NodeKey | None:
    """Return the row of a node's last admission."""
    key = key_for(db, pool, node)
    return next((row for row in node_keys(db, pool, node) if row.key == key), None)


def open_admission(db: Database, pool: SharedPool, node: str) -> str:
    """Return the address of the admission under which a node may use a pool, or an empty text."""
    row = own_key(db, pool.id, node) if pool.is_claimed and not is_claim_due(db, pool) else None
    return row.address if row and row.state == "open" else ""


def unfenced_nodes(db: Database, pool: str) -> frozenset[str]:
    """Return the nodes that may be able to write to a pool."""
    return frozenset(row.node for row in node_keys(db, pool) if row.state != "fenced")


def volumes_of(db: Database, pool: str, node: str) -> list[VolumeRow]:
    """Return the rows of a node in a pool."""
    return db.load(VolumeRow, f"{_VOLUMES} WHERE node = ? AND pool = ? ORDER BY path", (node, pool))


def volumes_without_vm_there(db: Database, pool: str, node: str) -> list[VolumeRow]:
    """Return the rows of a node in a pool, but not those of the disks of VMs that it has and may start."""
    own_vm = """SELECT 1 FROM vm_disk d CROSS JOIN vm ON vm.id = d.vm WHERE d.path = v.path AND vm.node = v.node
      AND NOT EXISTS (SELECT 1 FROM vm_handover h WHERE h.vm = vm.id)"""
    sql = f"{_VOLUMES} WHERE v.node = ? AND v.pool = ? AND NOT EXISTS ({own_vm}) ORDER BY v.path"
    return db.load(VolumeRow, sql, (node, pool))


def rows_for(db: Database, paths: Collection[str]) -> list[VolumeRow]:
    """Return the rows of all nodes for these volumes."""
    sql = f"{_VOLUMES} WHERE path IN (SELECT value FROM json_each(?)) ORDER BY path, node"
    return db.load(VolumeRow, sql, (msgspec.json.encode(sorted(paths)).decode(),))


def find_turn(db: Database, pool: str) -> Turn | None:
    """Return the turn of a pool, if a node has it."""
    return db.load_one(Turn, "SELECT * FROM lun_turn WHERE pool = ?", (pool,))
