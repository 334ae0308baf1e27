"""Keeps confined users from changing a suspended VM, and from running its disks in another one."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.grant.decision import resources_of
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.vm.hardware.attachment import AttachDisk
from girginosvm.state.tx import Tx

# For each resource that is part of a VM: the query for that VM.
_VM_OF: Final = {
    "vm": "SELECT ?1",
    "schedule": "SELECT vm FROM schedule WHERE id = ?1",
    "export": "SELECT vm FROM vm_export WHERE id = ?1",
    # A VM that has gone to another customer has left its backups behind.
    "vm-backup": "SELECT vm.id FROM vm_backup b JOIN vm ON vm.id = b.vm JOIN project p ON p.name = b.project "
    "JOIN project q ON q.name = vm.project WHERE b.id = ?1 AND p.customer IS q.customer",
    # A retained disk has the name that its VM had then, and in its path the ID of the VM for which it was made.
    "disk": "SELECT vm.id FROM disk_kept d, vm_suspension s JOIN vm ON vm.id = s.vm WHERE d.id = ?1 "
    "AND (instr(d.path, vm.id) OR (d.project = vm.project AND d.vm_name = vm.name))",
}
_DELETED_OF_BACKUP: Final = """SELECT name FROM deleted_vm v JOIN vm_backup b ON b.vm = v.vm
WHERE b.id = ? AND was_suspended AND b.project = v.project AND v.vm NOT IN (SELECT id FROM vm)"""
_DELETED_OF_DISK: Final = """SELECT name FROM deleted_vm v, disk_kept d WHERE d.id = ? AND was_suspended
AND (instr(d.path, v.vm) OR (d.project = v.project AND d.vm_name = v.name AND d.created_index <= v.last_index))
AND v.vm NOT IN (SELECT id FROM vm) ORDER BY v.vm"""


def require_untouched(tx: Tx, command: Command) -> None:
    """Raise Conflict ``vm-suspended`` for a command about a suspended VM, or about one of its parts.

    If the VM was deleted while it was suspended, its backups and disks can be deleted, but not used.
    """
    if name := next(_suspended_vms(tx, command), None):
        detail = phrase("VM {name} is suspended; only an operator of the cluster can change or copy it", name=name)
        raise Conflict("vm-suspended", detail, hint=phrase("ask an administrator"))
    if name := _deleted_while_suspended(tx, command):
        detail = phrase(
            "VM {name} was suspended when it was deleted; only an operator of the cluster can bring it back", name=name
        )
        raise Conflict("vm-suspended", detail, hint=phrase("ask an administrator"))


def _suspended_vms(tx: Tx, command: Command) -> Iterator[str]:
    """Yield their names. Lists of VMs do not count: a batch is checked for each VM, and a start order only waits."""
    for field, resource in resources_of(type(command)).items():
        if resource in _VM_OF and isinstance(value := getattr(command, field), str):
            suspended = "SELECT name FROM vm JOIN vm_suspension s ON s.vm = vm.id"
            yield from tx.column(f"{suspended} WHERE vm.id IN ({_VM_OF[resource]}) ORDER BY vm.id", (value,))


def _deleted_while_suspended(tx: Tx, command: Command) -> str | None:
    name: str | None = None
    if isinstance(command, RestoreBackup):
        name = tx.value(_DELETED_OF_BACKUP, (command.backup,))
    elif isinstance(command, AttachDisk):
        name = tx.value(_DELETED_OF_DISK, (command.disk,))
    return name
