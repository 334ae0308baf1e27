"""Describes a copy of replicated disks so that another cluster can recognize it, and makes it a standby copy again.

No data is chosen here. DRBD compares the two copies when they connect, and refuses if both have writes of their own.
"""

from __future__ import annotations

import msgspec

from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.replica.disks import disks_of, request_iso
from girginosvm.features.replication.replica.replacement import mark_diverged, replaced_nodes
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.held_disks import holder_of
from girginosvm.features.storage.pool.records import find_retained_disk_at
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


class CopiedDisk(msgspec.Struct, frozen=True):
    """A disk in a copy: its number in DRBD, its device number, and the volume with its data."""

    volume: int
    minor: int
    backing: str
    size_bytes: int


class ReturningCopy(msgspec.Struct, frozen=True, kw_only=True):
    """The copy that a host has of the disks of a VM. ``number`` is the host's number in DRBD."""

    vm: str
    port: int
    number: int
    detached: bool
    is_incomplete: bool
    disks: tuple[CopiedDisk, ...]


def describe_copy(db: Database, vm: str, node: str) -> ReturningCopy | None:
    """Return a node's copy, or None if it has none that was created and still belongs to the VM."""
    row = db.one(
        "SELECT port, number, detached, EXISTS (SELECT 1 FROM replica_incomplete WHERE vm = ?1 AND node = ?2) "
        "AS is_incomplete FROM replica JOIN replica_set USING (vm) WHERE vm = ?1 AND node = ?2 AND created "
        "AND NOT removing",
        (vm, node),
    )
    if row is None or node in replaced_nodes(db, vm):
        return None
    return msgspec.convert(row | {"vm": vm, "disks": _disks(db, vm)}, ReturningCopy, strict=False)


def _disks(db: Database, vm: str) -> tuple[CopiedDisk, ...]:
    return tuple(CopiedDisk(each.volume_number, each.minor, each.backing, each.size_bytes) for each in disks_of(db, vm))


def is_retained(db: Database, node: str, copy: ReturningCopy) -> bool:
    """Return whether all volumes of a copy are retained disks that no user has asked to delete or attach."""
    disks = [find_retained_disk_at(db, node, disk.backing) for disk in copy.disks]
    return all(disk is not None and not disk.deleting and not holder_of(db, disk) for disk in disks)


def attach(tx: Tx, node: str, copy: ReturningCopy) -> bool:
    """Make retained disks the second copy of their VM, if it lacks one and they fit. Returns whether they do."""
    vm, present = copy.vm, replicas.replica_nodes(tx, copy.vm)
    if len(present) != 1 or replicas.has_copy(tx, vm, node) or not replicas.uses_replicas(tx, vm):
        return False
    own = describe_copy(tx, vm, present[0])
    fits = own is not None and (own.port, own.disks, 1 - own.number) == (copy.port, copy.disks, copy.number)
    if not fits or not is_retained(tx, node, copy):
        return False
    for disk in copy.disks:
        storage.remove_retained_disk(tx, node, disk.backing)
    state = {"removing": 0, "keeps": 0, "booked": 1, "created": 1, "detached": int(copy.detached)}
    tx.insert("replica", vm=vm, node=node, number=copy.number, **state)
    if copy.is_incomplete:
        tx.insert("replica_incomplete", vm=vm, node=node)
    # Until the copies are reported as equal, each of them may have writes that the other one lacks.
    replicas.record_lone_writes(tx, vm)
    mark_diverged(tx, vm, node)
    request_iso(tx, vm, node)
    return True


def retain_all(tx: Tx, vm: str, name: str) -> dict[str, ReturningCopy]:
    """Turn all copies of a VM into retained disks, without any work on their hosts. Returns them by node."""
    copies = {}
    for node in tx.column("SELECT node FROM replica WHERE vm = ? AND created ORDER BY node", (vm,)):
        if copy := describe_copy(tx, vm, node):
            copies[node] = copy
        for disk in disks_of(tx, vm):
            storage.retain_disk(
                tx, node, disk.backing, pool=disk.pool, size_bytes=disk.size_bytes, image="", vm_name=name, vm=vm
            )
    tx.execute("DELETE FROM replica WHERE vm = ?", (vm,))
    return copies
