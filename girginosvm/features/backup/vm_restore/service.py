"""Starts restores, for the command of users and for other features."""

from __future__ import annotations

from msgspec.structs import replace

from girginosvm.core.access import TENANT_KIND
from girginosvm.core.tenants import customer_of
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.grant.offered import offered_to_customer
from girginosvm.features.backup.cluster_restore.confirmation import ConfirmRestore
from girginosvm.features.backup.cluster_restore.lines import Lines, other_line_text
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.backup.vm_backup.service import get_readable_backup
from girginosvm.features.backup.vm_restore.in_place import book_new_disks
from girginosvm.features.backup.vm_restore.new_vm import create_vm
from girginosvm.features.backup.vm_restore.older_backups import log_remarks, newer_damage
from girginosvm.features.backup.vm_restore.request import RestoreRequest, RestoreStarted, as_remarks
from girginosvm.features.backup.vm_restore.task import Fallback, as_stored
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.vm.defaults.resolver import Defaults
from girginosvm.features.vm.expected_vm import lost_settings
from girginosvm.features.vm.placement_rule.starts import check_start, with_warning
from girginosvm.features.vm.vm import tasks
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def start_restore(tx: Tx, request: RestoreRequest) -> RestoreStarted:
    """Let a node restore a backup, which cannot be deleted meanwhile. A new VM is deleted again if that fails."""
    backup = get_readable_backup(tx, request.backup)
    request = _in_offered_pools(tx, backup, _for_actor(tx, request))
    vm, task, remarks = (book_new_disks if request.replace else create_vm)(tx, backup, request)
    starts_in_place = request.replace and (request.start or tasks.kept_power(tx, vm) == "on")
    warning = check_start(tx, vm) if starts_in_place else None
    started = tasks.start_task(tx, vm, replace(task, fallback=as_stored(tx, _fallback(tx, backup, request))))
    if lost_settings.is_lost(tx, vm.id) and not request.replace and not tx.actor.is_confined:
        tx.check_changes(ConfirmRestore())  # the return of a lost VM is part of a recovery, which no quota refuses
    tx.event("vm.restore-asked", "vm", vm.id, event_text("vm.restore-asked", name=vm.name, backup=backup.id))
    if request.or_older:
        log_remarks(tx, vm, started.operation, passed_over := newer_damage(tx, backup))
        remarks = [*passed_over, *remarks]
    answer = RestoreStarted(
        vm.id, started.operation, vm.node, as_remarks([*damage_remarks(backup), *line_remarks(tx, backup), *remarks])
    )
    return with_warning(answer, warning)


def _fallback(tx: Tx, backup: StoredBackup, request: RestoreRequest) -> Fallback | None:
    if not request.or_older or request.for_tenant:
        return None
    project = backup.project if tx.actor.is_confined else ""
    return Fallback(project=project, pool=request.pool, disks=request.disks, is_strict=request.is_strict)


@since(level=4, before=lambda tx, request: request)
def _for_actor(tx: Tx, request: RestoreRequest) -> RestoreRequest:
    return replace(request, for_tenant=tx.actor.kind == TENANT_KIND)


@since(level=5, before=lambda tx, backup, request: request)
def _in_offered_pools(tx: Tx, backup: StoredBackup, request: RestoreRequest) -> RestoreRequest:
    """Put a disk of a tenant's new VM into the pool that a creation would get, unless its own one is offered."""
    if request.replace or not request.for_tenant:
        return request
    default = get_pool(tx, Defaults.for_actor(tx, tx.actor, backup.project, backup.spec.options.plan).require("pool"))
    offered = [get_pool(tx, pool).name for pool in offered_to_customer(tx, "pool", customer_of(tx.actor))]
    moved = [disk.pool for disk in backup.spec.disks if disk.pool not in (default.name, *offered)]
    return replace(request, pools=dict.fromkeys(moved, default.name))


def damage_remarks(backup: StoredBackup) -> list[Message]:
    """A damaged backup is tried nevertheless: its destination may have been repaired, and every chunk is checked."""
    return [phrase("the backup was found damaged: {reason}", reason=backup.damage)] if backup.damage else []


@since(level=4, before=lambda *_: [])
def line_remarks(db: Database, backup: StoredBackup) -> list[Message]:
    """Return a remark for the backup of another line. A user who names one gets it."""
    line_s = backup.spec.line_s
    return [other_line_text(line_s)] if Lines(db).is_other(backup.cluster, line_s, backup.taken_at_ms) else []
