"""The tasks of a recovery. Their node does the same as for a new VM; only their ends in the log differ."""

from __future__ import annotations

from typing import Self

from msgspec.structs import replace

from girginosvm.core.texts.messages import event_text
from girginosvm.features.backup.recovery import former_node
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.backup.vm_restore.in_place import InPlaceTask, keep_user_data, system_of, take_user_data
from girginosvm.features.backup.vm_restore.new_vm import LiveTask, NewVmTask
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.tx import Tx


class RecoveryTask(NewVmTask, frozen=True, kw_only=True):
    """Fills the disks of a VM that is recovered from the node with the name ``old``.

    ``system`` has the settings that come back with their data.
    """

    kind = "vm.recover"
    operation_kind = "vm.restore"

    system: InPlaceTask
    old: str

    def with_later_system(self, tx: Tx, vm: Vm, backup: StoredBackup) -> Self:
        _record_backup(tx, vm, backup)
        return replace(self, system=system_of(backup))

    def receive_user_data(self, tx: Tx, vm: Vm, user_data: str) -> None:
        keep_user_data(tx, vm.id, user_data)

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        _commit(tx, vm, self.system)
        _log_end(tx, vm, self.backup, self.old)
        return True

    def cancel(self, tx: Tx, vm: Vm) -> None:
        _give_up(tx, vm)


class LiveRecoveryTask(LiveTask, frozen=True, kw_only=True):
    """The same for a VM that runs meanwhile. It has no way back once its guest may write."""

    kind = "vm.recover-live"

    system: InPlaceTask
    old: str

    def with_later_system(self, tx: Tx, vm: Vm, backup: StoredBackup) -> Self:
        _record_backup(tx, vm, backup)
        return replace(self, system=system_of(backup))

    def receive_user_data(self, tx: Tx, vm: Vm, user_data: str) -> None:
        if not self.has_disks:
            keep_user_data(tx, vm.id, user_data)
            _commit(tx, vm, self.system)

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        _log_end(tx, vm, self.backup, self.old)
        return True

    def cancel(self, tx: Tx, vm: Vm) -> None:
        if self.has_disks:
            super().cancel(tx, vm)
        else:
            _give_up(tx, vm)


def _record_backup(tx: Tx, vm: Vm, backup: StoredBackup) -> None:
    sql = """UPDATE vm_recovered SET backup_at_ms = ?1
      WHERE vm = ?2 AND at_ms = (SELECT max(at_ms) FROM vm_recovered WHERE vm = ?2)"""
    tx.execute(sql, (backup.taken_at_ms, vm.id))


def _commit(tx: Tx, vm: Vm, system: InPlaceTask) -> None:
    former_node.make_final(tx, vm.id)
    system.restore_system(tx, vm)


def _log_end(tx: Tx, vm: Vm, backup: str, old: str) -> None:
    text = event_text("vm.recovered", name=vm.name, old=old, node=nodes.node_name(tx, vm.node), backup=backup)
    tx.event("vm.recovered", "vm", vm.id, text)


def _give_up(tx: Tx, vm: Vm) -> None:
    """The deletion of the VM takes its incomplete disks, and leaves the former ones retained."""
    take_user_data(tx, vm.id)
    if vm.deletion:
        former_node.make_final(tx, vm.id)
        rows.next_generation(tx, vm.id, power="off", doomed="purge")
    else:
        former_node.undo(tx, vm)
