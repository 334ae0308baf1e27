"""Limits what tenants and teams can store without a quota that counts it: exports, and deleted backups."""

from __future__ import annotations

from typing import Final

from girginosvm.core.action import Command
from girginosvm.core.errors import ResourceExhausted
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.commands import RunVmBackup
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.features.transfer.vm_export.commands import ExportVm
from girginosvm.features.vm.vm.records import Vm, disks_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

DELETED_BACKUPS_PER_VM: Final = 100


def require_room(tx: Tx, command: Command) -> None:
    """Raise ResourceExhausted ``quota-exceeded`` if the command of a confined user would store more than a limit."""
    if isinstance(command, ExportVm) and is_safeguard_on(tx, "team-limits"):
        _require_room_for_export(tx, get_vm(tx, command.vm))
    if isinstance(command, RunVmBackup) and is_safeguard_on(tx, "team-limits"):
        _require_room_for_backup(tx, get_vm(tx, command.vm).project)


def _require_room_for_export(tx: Tx, vm: Vm) -> None:
    """The size counts for the whole project: an export stays when its disk is deleted, which frees the quota."""
    count = tx.value("SELECT count(*) FROM vm_export WHERE vm = ?", (vm.id,))
    if count > len(disks_of(tx, vm.id)):
        detail = phrase("VM {name} has {count} exports, which is the limit", name=vm.name, count=count)
    elif _exported_bytes(tx, vm.project) > _disk_bytes(tx, vm.project):
        detail = phrase("the exports of project {project} take more space than its disks", project=vm.project)
    else:
        return
    hint = phrase("delete one, or wait until it expires; to list them: girginosvm vm exports list")
    raise ResourceExhausted("quota-exceeded", detail, hint=hint)


def _exported_bytes(tx: Tx, project: str) -> int:
    return (
        tx.value("SELECT sum(size_bytes) FROM vm_export e CROSS JOIN vm ON vm.id = e.vm WHERE project = ?", (project,))
        or 0
    )


def _disk_bytes(tx: Tx, project: str) -> int:
    return (
        tx.value("SELECT sum(size_bytes) FROM vm CROSS JOIN vm_disk d ON d.vm = vm.id WHERE project = ?", (project,))
        or 0
    )


def _require_room_for_backup(tx: Tx, project: str) -> None:
    """A deleted backup frees the quota at once, but keeps its files for some days.

    Those at a destination that never deletes are left out, since they would count for ever.
    """
    count = tx.value(
        "SELECT count(*) FROM deleted_backup WHERE purge_at_ms > 0 AND purge_at_ms > ?2 "
        "AND project_id = (SELECT id FROM project WHERE name = ?1) AND listed_row ->> 'policy' = ''",
        (project, tx.log_time_ms),
    )
    if count >= DELETED_BACKUPS_PER_VM * tx.value("SELECT count(*) FROM vm WHERE project = ?", (project,)):
        detail = phrase("{count} deleted backups of this project still take space, which is the limit", count=count)
        hint = phrase("try again when the files of the oldest ones have been deleted, usually within days")
        raise ResourceExhausted("quota-exceeded", detail, hint=hint)
