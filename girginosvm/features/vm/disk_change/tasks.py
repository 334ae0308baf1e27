"""The tasks that change the disks of a replicated VM.

Each has a point of no return, the entry ``CommitDiskChange``. Before it, a failure undoes the change. After it the
VM has the changed disks on both nodes, whatever happens.
"""

from __future__ import annotations

from typing import ClassVar

from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.messages import event_text
from girginosvm.features.replication.replica import disks as replica_disks
from girginosvm.features.vm.disk_change import service
from girginosvm.features.vm.snapshot import changed_disks
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.options import forget_removed_disks
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


class TwoNodeTask(tasks.Task, frozen=True, kw_only=True):
    """Base class of the tasks that change a disk on both nodes."""

    changes_definition: ClassVar[bool] = True

    def commit(self, tx: Tx, vm: Vm, change: int, *, is_current: bool) -> None:
        """Change the rows of the disks. ``change`` is the task's index; ``is_current``: see ``CommitDiskChange``."""
        raise NotImplementedError

    def is_committed(self, db: Database, vm: str) -> bool:
        """Return whether ``commit`` has been done."""
        raise NotImplementedError

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        return self.changes_definition

    def cancel(self, tx: Tx, vm: Vm) -> None:
        service.give_up(tx, vm.id)


class AddReplicatedDisk(TwoNodeTask, frozen=True, kw_only=True):
    """Adds an empty disk, whose volume on both nodes is ``backing``."""

    kind = "vm.replicated-disk-add"
    operation_kind = "vm.disk-add"
    is_cancellable = True

    number: int
    backing: str

    def commit(self, tx: Tx, vm: Vm, change: int, *, is_current: bool) -> None:
        service.give_to_vm(tx, service.take_prepared(tx, vm.id, change), self.number)
        changed_disks.record_added_disk(tx, vm.id, self.number)
        size = format_size(replica_disks.get_disk(tx, vm.id, self.number).size_bytes)
        tx.event("vm.disk-added", "vm", vm.id, event_text("vm.disk-added", name=vm.name, number=self.number, size=size))

    def is_committed(self, db: Database, vm: str) -> bool:
        return replica_disks.has_backing(db, vm, self.backing)


class GrowReplicatedDisk(TwoNodeTask, frozen=True, kw_only=True):
    """Enlarges a disk. The VM stays protected."""

    kind = "vm.replicated-disk-resize"
    operation_kind = "vm.disk-resize"
    changes_definition = False

    number: int
    size_bytes: int

    def commit(self, tx: Tx, vm: Vm, change: int, *, is_current: bool) -> None:
        service.take_prepared(tx, vm.id, change)
        replica_disks.resize_disk(tx, vm.id, self.number, self.size_bytes)
        rows.resize_disk(tx, vm.id, self.number, self.size_bytes)
        text = event_text("vm.disk-enlarged", name=vm.name, number=self.number, size=format_size(self.size_bytes))
        tx.event("vm.disk-enlarged", "vm", vm.id, text)

    def is_committed(self, db: Database, vm: str) -> bool:
        disks = replica_disks.disks_of(db, vm)
        return any(disk.n == self.number and disk.size_bytes >= self.size_bytes for disk in disks)


class RemoveReplicatedDisk(TwoNodeTask, frozen=True, kw_only=True):
    """Detaches a disk from the guest. The nodes take it out of DRBD afterwards."""

    kind = "vm.replicated-disk-remove"
    operation_kind = "vm.disk-remove"

    number: int
    purge: bool

    def commit(self, tx: Tx, vm: Vm, change: int, *, is_current: bool) -> None:
        service.take_from_vm(tx, vm, self.number, purge=self.purge, is_current=is_current)
        forget_removed_disks(tx, vm.id)
        changed_disks.record_removed_disk(tx, vm.id, self.number)
        tx.event("vm.disk-removed", "vm", vm.id, event_text("vm.disk-removed", name=vm.name, number=self.number))

    def is_committed(self, db: Database, vm: str) -> bool:
        return all(disk.n != self.number for disk in replica_disks.disks_of(db, vm))
