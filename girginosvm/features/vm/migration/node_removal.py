"""Ends the migrations that need a node which the cluster has removed, or was recovered without."""

import msgspec

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.records import is_shared_path
from girginosvm.features.vm.migration.disks import LeftoverDisk, is_target_path
from girginosvm.features.vm.migration.records import Leftover, Migration
from girginosvm.features.vm.migration.reports import fail_migration
from girginosvm.state.tx import Tx


def end_migrations_of(tx: Tx, node: str) -> None:
    """Fail the migrations from and to a node, and cancel each `ha protect` that makes a copy on it.

    The latter is left to the VM's own node to end: only that knows whether QEMU has switched to the new disks.
    """
    problem = phrase("node {name} was removed from this cluster", name=nodes.node_name(tx, node))
    for migration in tx.load(
        Migration,
        "SELECT m.*, vm.generation FROM vm_migration m JOIN vm ON vm.id = m.vm WHERE ? IN (source, target) "
        "ORDER BY m.vm",
        (node,),
    ):
        fail_migration(tx, migration, "node-removed", problem.text, problem)
    for vm in tx.column("SELECT vm FROM vm_migration ORDER BY vm"):
        if node in protections.nodes_of(tx, vm) and not fences.can_fail_over(tx, vm):
            tx.execute("UPDATE vm_migration SET cancelled = 1 WHERE vm = ?", (vm,))


def retain_shared_leftovers(tx: Tx, node: str) -> None:
    """Retain what a lost node has yet to delete in shared pools. It outlasts the node, and may be all that is left."""
    for row in tx.load(Leftover, "SELECT * FROM vm_leftover WHERE node = ? ORDER BY vm", (node,)):
        for disk in msgspec.json.decode(row.disks, type=tuple[LeftoverDisk, ...]):
            if is_shared_path(disk.path):
                columns = {"pool": disk.pool, "image": disk.image, "vm_name": row.name, "vm": row.vm}
                storage.retain_disk(tx, node, disk.path, size_bytes=disk.size_bytes, **columns)
                if is_target_path(disk.path, row.vm, row.generation + 1):  # a copy that has failed
                    storage.purge_disk(tx, node, disk.path)
