"""Says which node may have a volume, claim a LUN or fence. Commands decide by it, and nodes see what they wait for."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from girginosvm.features.cluster.chore.working_node import absent_nodes
from girginosvm.features.replication.lun_access.records import (
    VolumeRow,
    find_state,
    incarnation_of,
    rows_for,
    unfenced_nodes,
)
from girginosvm.features.replication.shared_disks.commands import may_have_guest
from girginosvm.features.replication.shared_disks.node_keys import node_keys
from girginosvm.features.storage.shared_pool.known_disks import creator_of
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.state.records import Database

# After these times another node does the work, too. No safety depends on them: a claim or fence can be repeated.
CLAIM_PATIENCE_MS: Final = 30_000
FENCE_PATIENCE_MS: Final = 30_000
# A node that has kept the disk of another node's VM for so long after it was asked is fenced.
GIVE_UP_PATIENCE_MS: Final = 30_000
_TAKEN_OVER: Final = 2  # the kind of leftover that an old guest is


def foreign_vm(db: Database, node: str, paths: Collection[str]) -> str:
    """Return a VM that has one of these volumes as a disk, and that is neither on a node nor migrates to it."""
    vms = (db.value("SELECT min(vm) FROM vm_disk WHERE path = ?", (path,)) for path in sorted(paths))
    return next((vm for vm in vms if vm and not may_have_guest(db, vm, node)), "")


def other_rows(db: Database, node: str, paths: Collection[str], *, alone: bool) -> list[VolumeRow]:
    """Return the rows of other nodes that cannot stay beside one of ``node``. Only a migration has two for a disk."""
    rows = (row for row in rows_for(db, paths) if row.node != node)
    return [row for row in rows if alone or not (row.vm and may_have_guest(db, row.vm, row.node))]


def blocking_rows(db: Database, pool: str, node: str, paths: Collection[str], *, alone: bool) -> list[VolumeRow]:
    """Return those of ``other_rows`` whose nodes are not fenced."""
    rows = other_rows(db, node, paths, alone=alone)
    unfenced = unfenced_nodes(db, pool) if rows else frozenset()
    return [row for row in rows if row.node in unfenced]


def must_be_fenced(db: Database, row: VolumeRow, now_ms: int) -> bool:
    """Return whether a node keeps the disk of a VM that has left it, and cannot be expected to give it up."""
    if not row.vm or may_have_guest(db, row.vm, row.node):
        return False
    return row.node in absent_nodes(db) or 0 < row.asked_ms <= now_ms - GIVE_UP_PATIENCE_MS


def may_keep(db: Database, row: VolumeRow) -> bool:
    """Return whether that which has a volume open on a node may continue after the node's admission."""
    if not row.vm and db.one("SELECT 1 FROM disk_kept WHERE path = ?", (row.path,)):
        return False  # a recovery retains the disks of the old guest
    vm = row.vm or creator_of(row.path)
    if db.one("SELECT 1 FROM vm_leftover WHERE node = ? AND vm = ? AND moved = ?", (row.node, vm, _TAKEN_OVER)):
        return False  # even if the VM is back
    return may_have_guest(db, vm, row.node) or not db.one("SELECT 1 FROM vm WHERE id = ?", (vm,))


def other_claimer(db: Database, pool: SharedPool, node: str, now_ms: int) -> str:
    """Return the node that is claiming a LUN, unless that is ``node`` or has taken too long."""
    state = find_state(db, pool.id)
    if state is None or (state.incarnation, state.revision) != (incarnation_of(db), pool.revision):
        return ""
    has_given_up = state.claimer in absent_nodes(db) or now_ms - state.claim_since_ms >= CLAIM_PATIENCE_MS
    return "" if state.claimer == node or has_given_up else state.claimer


def able_nodes(db: Database, pool: str) -> list[str]:
    """Return the nodes that can be expected to fence another one now, in order."""
    absent, present = absent_nodes(db), db.column("SELECT id FROM node ORDER BY id")
    admitted = {row.node for row in node_keys(db, pool) if row.state == "open"}
    return [node for node in present if node in admitted and node not in absent]


def other_fencer(db: Database, pool: str, node: str, now_ms: int) -> str:
    """Return the node that is fencing in a pool with ``trust_abort``, unless that is ``node`` or has taken too long."""
    state = find_state(db, pool)
    if state is None or state.fencer in ("", node) or now_ms - state.fencer_since_ms >= FENCE_PATIENCE_MS:
        return ""
    return state.fencer if state.fencer in able_nodes(db, pool) else ""


def may_end_own_fence(db: Database, pool: str, node: str, now_ms: int) -> bool:
    """Return whether a node that is being fenced has to do that itself, as after two nodes have fenced each other."""
    since_ms = min(row.since_ms for row in node_keys(db, pool, node) if row.state == "fencing")
    return not set(able_nodes(db, pool)) - {node} or now_ms - since_ms >= FENCE_PATIENCE_MS
