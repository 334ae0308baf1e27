"""Keeps confined users from changing a suspended VM, and from running its disks in another one."""

from __future__ import annotations

from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import customer_of_project
from girginosvm.features.access.grant.decision import resources_of
from girginosvm.features.backup.vm_backup.records import find_backup
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.vm.hardware.attachment import AttachDisk
from girginosvm.features.vm.vm.records import find_vm
from girginosvm.features.vm.vm.suspensions import is_suspended
from girginosvm.state.tx import Tx


def require_untouched(tx: Tx, command: Command) -> None:
    """Raise Conflict ``vm-suspended`` for a command about a suspended VM, or about one of its parts.

    If the VM was deleted while it was suspended, its backups and disks can be deleted, but not used. A field with
    several VMs is skipped: a batch is checked for each of its VMs, and ``start_after`` does not change those it names.
    """
    for field, resource in resources_of(type(command)).items():
        vm = _vm_of(tx, resource, value) if isinstance(value := getattr(command, field), str) else None
        if vm and is_suspended(tx, vm):
            name = tx.value("SELECT name FROM vm WHERE id = ?", (vm,))
            detail = phrase("VM {name} is suspended; only an operator of the cluster can change or copy it", name=name)
            raise Conflict("vm-suspended", detail, hint=phrase("ask an administrator"))
    if name := _deleted_while_suspended(tx, command):
        detail = phrase(
            "VM {name} was suspended when it was deleted; only an operator of the cluster can bring it back", name=name
        )
        raise Conflict("vm-suspended", detail, hint=phrase("ask an administrator"))


def _vm_of(tx: Tx, resource: str, value: str) -> str | None:
    """Return the VM that an object is part of. For a retained disk, only a suspended one is found."""
    vm: str | None = value if resource == "vm" else None
    if resource == "schedule":
        vm = tx.value("SELECT vm FROM schedule WHERE id = ?", (value,))
    elif resource == "export":
        vm = tx.value("SELECT vm FROM vm_export WHERE id = ?", (value,))
    elif resource == "vm-backup" and (backup := find_backup(tx, value)) and (row := find_vm(tx, backup.vm)):
        # A VM that has gone to another customer has left its backups behind.
        vm = row.id if customer_of_project(tx, row.project) == customer_of_project(tx, backup.project) else None
    elif resource == "disk":
        # A retained disk has the former name of its VM, and in its path the ID of the VM for which it was made.
        vm = tx.value(
            "SELECT s.vm FROM vm_suspension s JOIN vm ON vm.id = s.vm JOIN disk_kept d ON d.id = ? "
            "WHERE instr(d.path, vm.id) OR (d.project = vm.project AND d.vm_name = vm.name) ORDER BY s.vm",
            (value,),
        )
    return vm


def _deleted_while_suspended(tx: Tx, command: Command) -> str | None:
    """Return the name of such a VM, if the command would use its backup or its disk."""
    name: str | None = None
    if isinstance(command, RestoreBackup) and (backup := find_backup(tx, command.backup)):
        name = tx.value(
            "SELECT name FROM deleted_vm WHERE vm = ? AND project = ? AND was_suspended "
            "AND vm NOT IN (SELECT id FROM vm)",
            (backup.vm, backup.project),
        )
    elif isinstance(command, AttachDisk):
        name = tx.value(
            "SELECT name FROM deleted_vm v JOIN disk_kept d ON d.id = ? WHERE was_suspended "
            "AND (instr(d.path, v.vm) OR (d.project = v.project AND d.vm_name = v.name "
            "AND d.created_index <= v.last_index)) AND v.vm NOT IN (SELECT id FROM vm) ORDER BY v.vm",
            (command.disk,),
        )
    return name
