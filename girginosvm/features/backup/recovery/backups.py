"""Chooses the backup from which a VM is recovered."""

from __future__ import annotations

from girginosvm.core.errors import Conflict, NotFound, SafetyCheckFailed
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.lines import Lines, other_line_text
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.recovery.records import RecoveryRequest
from girginosvm.features.backup.vm_backup.records import StoredBackup, backups_of
from girginosvm.features.backup.vm_backup.scan_results import unreachable_destinations
from girginosvm.features.backup.vm_backup.service import get_readable_backup, has_lost_its_node, needed_node
from girginosvm.features.backup.vm_restore.ownership import is_of_other_customer
from girginosvm.features.backup.vm_restore.service import damage_remarks, line_remarks
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.records import Database


def choose_backup(db: Database, vm: Vm, request: RecoveryRequest) -> tuple[StoredBackup, list[Message]]:
    """Return the named backup or else the newest usable one, with remarks. Raises the reason if there is none."""
    if request.backup:
        backup = _named_backup(db, vm, request.backup)
        return backup, [*damage_remarks(backup), *line_remarks(db, backup)]
    silent, lines = {*request.avoided, *unreachable_destinations(db)}, Lines(db)
    listed = [backup for backup in backups_of(db, vm.id) if not backup.deleter]
    listed.sort(key=lambda each: (each.destination in silent, -each.taken_at_ms, bool(needed_node(db, each))))
    chosen = next((backup for backup in listed if _fault(db, lines, backup) is None), None)
    newest = max(listed, key=lambda each: each.taken_at_ms, default=None)
    if newest is None or chosen is None:
        raise _no_backup(vm, _fault(db, lines, newest) if newest else None)
    remarks = [_silence(db, chosen)] if chosen.destination in silent else []
    if newest.taken_at_ms > chosen.taken_at_ms:
        reason, time = _fault(db, lines, newest) or _silence(db, newest), rfc3339(newest.taken_at_ms)
        remarks.append(phrase("the newer backup of {time} is not taken: {reason}", time=time, reason=reason))
    return chosen, remarks


def _named_backup(db: Database, vm: Vm, name: str) -> StoredBackup:
    backup = get_readable_backup(db, name)
    hint = f"girginosvm vm backup list {vm.name}"
    if backup.vm != vm.id:
        detail = phrase("backup {backup} is not one of VM {name}", backup=name, name=vm.name)
        raise Conflict("backup-unusable", detail, hint=hint)
    if reason := _absence(db, backup):
        raise Conflict("backup-unusable", reason, hint=hint)
    if is_of_other_customer(db, backup):
        raise SafetyCheckFailed("disk-of-other-customer", _other_customer(backup), hint=hint)
    return backup


def _fault(db: Database, lines: Lines, backup: StoredBackup) -> Message | None:
    """Return why the cluster does not choose a backup, or None."""
    if backup.damage:
        return damage_remarks(backup)[0]
    if lines.is_other(backup.cluster, backup.spec.line_s, backup.taken_at_ms):
        return other_line_text(backup.spec.line_s)
    return _other_customer(backup) if is_of_other_customer(db, backup) else _absence(db, backup)


def _absence(db: Database, backup: StoredBackup) -> Message | None:
    if has_lost_its_node(db, backup) or db.one("SELECT 1 FROM node_away WHERE node = ?", (needed_node(db, backup),)):
        node = nodes.node_name(db, backup.node)
        return phrase("the backup is on the own disk of node {node}, which is down", node=node)
    return None


def _other_customer(backup: StoredBackup) -> Message:
    return phrase(
        "the backup belongs to project {project}, but its VM has changed its customer since", project=backup.project
    )


def _silence(db: Database, backup: StoredBackup) -> Message:
    return phrase("destination {name} does not answer", name=get_destination(db, backup.destination).name)


def _no_backup(vm: Vm, reason: Message | None) -> NotFound:
    hint = phrase("repair its host; a destination may have further backups: girginosvm vm backup scan DESTINATION")
    if reason is None:
        detail = phrase("VM {name} has no backup, and no other copy of its disks", name=vm.name)
    else:
        detail = phrase("VM {name} has no usable backup: {reason}", name=vm.name, reason=reason)
    return NotFound("vm-backup-missing", detail, hint=hint)
