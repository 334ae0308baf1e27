"""Decides whether a restore of all VMs may replace a VM that exists here, such as one that a drill has left."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Conflict, Problem
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.lines import own_cluster
from girginosvm.features.backup.second_site.records import find_site
from girginosvm.features.backup.vm_restore.origin import find_origin
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.records import Vm, find_vm
from girginosvm.features.vm.vm.tasks import node_unreachable
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_DESTROY_VERSION: Final = 3


def is_at_home(db: Database, vm: str) -> bool:
    """Return whether this cluster had the VM before the other one. Such a VM keeps its settings when it comes back."""
    if origin := find_origin(db, vm):
        return not origin.is_created
    first = db.value("SELECT cluster FROM vm_backup WHERE vm = ? ORDER BY taken_at_ms, id LIMIT 1", (vm,))
    return bool(first == own_cluster(db))


def has_run(db: Database, vm: str) -> bool:
    """Return whether the VM may have written something that no backup of the other cluster has."""
    origin = find_origin(db, vm)
    return origin is None or origin.has_run


def find_obstacle(db: Reader | Tx, vm: Vm, destination: str, last_backup_ms: int, *, is_named: bool) -> Problem | None:
    """Return why a VM is not replaced although the user has allowed that for all VMs, or None.

    ``last_backup_ms`` is the time of the other cluster's last backup. A VM that was restored and started after that
    has probably taken over. ``is_named``: the user has named the VM.
    """
    if db.one("SELECT 1 FROM node_away WHERE node = ?", (vm.node,)):
        return node_unreachable(vm, nodes.node_name(db, vm.node))
    origin = find_origin(db, vm.id)
    since_ms = origin.restored_at_ms if origin else vm.created_at_ms
    if is_named or vm.deletion or not has_run(db, vm.id):
        return None
    if since_ms >= last_backup_ms:
        detail = phrase(
            "VM {name} has run here after the last backup of its cluster, so it may be in production", name=vm.name
        )
    elif origin and find_site(db, destination) is None and _has_stayed_off_elsewhere(db, vm.id, origin.taken_at_ms):
        detail = phrase(
            "VM {name} has run here, and is off in all newer backups of the other cluster, so it may be in production",
            name=vm.name,
        )
    else:
        return None
    hint = phrase("to keep the VM, add --exclude {vm}; to replace it anyway, name it with --vm", vm=vm.id)
    return Conflict("vm-outdated", detail, hint=hint)


def _has_stayed_off_elsewhere(db: Database, vm: str, since_ms: int) -> bool:
    """After the way back, the second site may still back up its stopped VMs. Such a new backup has old data."""
    sql = "SELECT min(spec ->> 'was_on' IS 0) FROM vm_backup WHERE vm = ? AND taken_at_ms > ? AND cluster <> ?"
    return bool(db.value(sql, (vm, since_ms, own_cluster(db))))


def delete(tx: Tx, vm: str) -> None:
    """Power a VM off and delete it. Its disks are retained. Its backup may have given it a delete protection."""
    if (row := find_vm(tx, vm)) and not row.deletion:
        rows.set_delete_protection(tx, vm, is_on=False)
        with tx.as_version(_DESTROY_VERSION):
            DestroyVm(vm=vm, force=True).apply(tx)


def is_going(db: Database, vm: str) -> bool:
    """Return whether a node that answers is deleting the VM."""
    sql = """SELECT 1 FROM vm CROSS JOIN operation o ON o.subject_id = vm.id WHERE vm.id = ? AND o.kind = 'vm.destroy'
      AND o.state = 'running' AND vm.node NOT IN (SELECT node FROM node_away) LIMIT 1"""
    return db.one(sql, (vm,)) is not None
