"""Ends the backups that are being made. A node stops its work when the row of the run is gone."""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.operation import service as operations
from girginosvm.features.vm.service import get_vm
from girginosvm.features.vm_backup.records import BackupRun, find_run
from girginosvm.state.tx import Tx

KIND: Final = "vm.backup"
CANCELLED: Final = "backup-cancelled"


def subject_of(vm: str) -> str:
    """Return the subject of the operation of a VM's backup. Requests for the VM itself do not overtake it."""
    return operations.part_of(vm, "backup")


def fail_run(tx: Tx, run: BackupRun, code: str, problem: str, message: Message | None) -> None:
    """End a run without a backup. ``message`` has code and values of ``problem``."""
    tx.execute("DELETE FROM backup_run WHERE vm = ?", (run.vm,))
    operations.finish(tx, subject_of(run.vm), run.created_index, code=code, problem=problem, problem_message=message)
    text = event_text("vm.backup-failed", name=get_vm(tx, run.vm).name, why=as_value(problem, message))
    tx.event("vm.backup-failed", "vm", run.vm, text, backup=run.id, code=code)


def cancel_run(tx: Tx, vm: str, why: Message) -> bool:
    """Cancel the backup of a VM. Returns whether one was being made."""
    run = find_run(tx, vm)
    if run is not None:
        problem = phrase("the backup was cancelled: {reason}", reason=why)
        fail_run(tx, run, CANCELLED, problem.text, problem)
    return run is not None


def cancel_for_deletion(tx: Tx, vm: str) -> None:
    """Cancel the backup of a VM that is deleted."""
    cancel_run(tx, vm, phrase("the VM was deleted"))


def cancel_for_move(tx: Tx, vm: str) -> None:
    """Cancel the backup of a VM that has another node or other disks now."""
    cancel_run(tx, vm, phrase("the VM or its disks were moved"))


def give_way(tx: Tx, vm: str, why: Message) -> None:
    """Cancel a backup that reads the disks of a VM. One that still waits for its turn is in the way of nothing."""
    run = find_run(tx, vm)
    if run is not None and run.attempts:
        cancel_run(tx, vm, why)
