"""A restore test as the task of its temporary VM.

A VM with a task cannot get an interface, a replica or another node, and the entry that ends this task also deletes the
VM. So it is never an ordinary VM, whenever its node is killed.
"""

from __future__ import annotations

from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.backup.restore_test.records import KIND, Result, StoredResult, store_result
from girginosvm.features.backup.vm_backup.records import find_backup
from girginosvm.features.backup.vm_restore.new_vm import NewVmTask
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state import removals
from girginosvm.state.tx import Tx


class RestoreTestTask(NewVmTask, frozen=True, kw_only=True):
    """Fills the disks, starts the guest, and waits up to ``timeout_s`` for its guest agent. Silence is a failure only
    if the task ``expects_agent``."""

    kind = KIND
    ends_with_power_off = True

    timeout_s: int
    expects_agent: bool

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        self._record(tx, vm, "passed" if result.get("has_answered") else "unconfirmed")
        self.cancel(tx, vm)
        return False

    def fail(self, tx: Tx, vm: Vm, code: str, problem: str, message: Message | None) -> None:
        if code != "cancelled":
            self._record(tx, vm, "failed", problem, message)
        self.cancel(tx, vm)

    def cancel(self, tx: Tx, vm: Vm) -> None:
        removals.make_way(tx, vm.id, "vm.destroy")
        super().cancel(tx, vm)

    def _record(self, tx: Tx, vm: Vm, result: Result, problem: str = "", message: Message | None = None) -> None:
        backup = find_backup(tx, self.backup)
        if backup is None:  # the node has joined a cluster that does not know it
            return
        row = StoredResult(
            backup=backup.id, node=vm.node, screenshot=vm.id, at_ms=tx.log_time_ms, result=result, problem=problem
        )
        store_result(tx, backup, row)
        name = backup.vm_name
        if result == "failed":
            text = event_text("vm.restore-test-failed", name=name, backup=backup.id, why=as_value(problem, message))
            tx.event("vm.restore-test-failed", "vm", backup.vm, text, backup=backup.id)
        else:
            kind = "vm.restore-test-passed" if result == "passed" else "vm.restore-test-unconfirmed"
            tx.event(kind, "vm", backup.vm, event_text(kind, name=name, backup=backup.id), backup=backup.id)
