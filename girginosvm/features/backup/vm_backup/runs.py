"""When a backup may begin, and what ends it early. A node stops its work when the row of the run is gone."""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.backup.vm_backup.records import BackupRun, find_run
from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.shared import activity
from girginosvm.features.shared.actors import sender_name
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import has_guest
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

KIND: Final = "vm.backup"


def subject_of(vm: str) -> str:
    """Return the subject of the operation of a VM's backup. Requests for the VM itself do not overtake it."""
    return operations.part_of(vm, "backup")


def fail_run(
    tx: Tx, run: BackupRun, code: str, problem: str, message: Message | None, *, is_overtaken: bool = False
) -> None:
    """End a run without a backup. ``message`` has code and values of ``problem``."""
    operations.finish(
        tx,
        subject_of(run.vm),
        run.created_index,
        code=code,
        problem=problem,
        problem_message=message,
        is_overtaken=is_overtaken,
    )
    text = event_text("vm.backup-failed", name=get_vm(tx, run.vm).name, why=as_value(problem, message))
    tx.event("vm.backup-failed", "vm", run.vm, text, backup=run.id, code=code)


def note_unfrozen(tx: Tx, run: BackupRun, why: str) -> None:
    """Write an event for a backup that is only as after a power failure, although its guest should have frozen."""
    if why:
        text = event_text("vm.backup-unfrozen", name=get_vm(tx, run.vm).name, why=why)
        tx.event("vm.backup-unfrozen", "vm", run.vm, text, backup=run.id)


def cancel_run(tx: Tx, vm: str, why: Message) -> bool:
    """Cancel the backup of a VM. Returns whether one was being made."""
    run = find_run(tx, vm)
    if run is not None:
        problem = phrase("the backup was cancelled: {reason}", reason=why)
        fail_run(tx, run, "backup-cancelled", problem.text, problem, is_overtaken=True)
    return run is not None


def cancel_by_user(tx: Tx, vm: str) -> bool:
    """Cancel the backup of a VM for the sender of this command. Returns whether one was being made."""
    return cancel_run(tx, vm, phrase("{user} has requested it", user=tx.actor.name))


def cancel_for_deletion(tx: Tx, vm: str) -> None:
    """Cancel the backup of a VM that is deleted."""
    cancel_run(tx, vm, phrase("the VM was deleted"))


def cancel_for_move(tx: Tx, vm: str) -> None:
    """Cancel the backup of a VM that has another node or other disks now."""
    cancel_run(tx, vm, phrase("the VM or its disks were moved"))


def cancel_for_customer_change(tx: Tx, vm: str) -> None:
    """Cancel the backup of a VM that leaves its customer, since it would have the data of two."""
    cancel_run(tx, vm, phrase("the VM has left its customer"))


def give_way(tx: Tx, vm: str, request: str) -> None:
    """Cancel a backup that reads the disks of a VM, if a request of this kind ends or starts the guest, or moves it.

    A backup that still waits for its turn is in the way of nothing.
    """
    run = find_run(tx, vm)
    if run is not None and run.attempts and request != ("vm.start" if has_guest(tx, vm) else "vm.stop"):
        cancel_run(tx, vm, phrase("{user} has requested {kind}", user=sender_name(tx), kind=request))


def can_begin(db: Database, run: BackupRun) -> bool:
    """Whether nothing changes the VM now, and no deletion, repair or prune works in its repository."""
    # The plus sign keeps SQLite from searching all backups at the destination instead of those of the VM.
    return not db.value(
        f"SELECT {activity.has_work('?1', *activity.CHANGES)} "
        "OR EXISTS (SELECT 1 FROM operation WHERE subject_id = ?1 AND state = 'running') "
        "OR EXISTS (SELECT 1 FROM vm_backup WHERE vm = ?1 AND +destination = ?2 AND deleter <> '' "
        f"AND deleter NOT IN ({ABSENT_NODES_SQL})) "
        "OR EXISTS (SELECT 1 FROM backup_check c JOIN vm_backup b ON b.id = c.backup WHERE b.vm = ?1 "
        f"AND c.destination = ?2 AND stage IN ('repairing', 'pruning') AND c.node NOT IN ({ABSENT_NODES_SQL}))",
        (run.vm, run.destination),
    )
