"""The task that changes an interface (docs/adr/0071-interface-changes.md)."""

from __future__ import annotations

from typing import ClassVar

from msgspec.structs import replace

from girginosvm.features.vm.interface.changes import Change
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.options import get_options, store_options
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.tx import Tx


class ChangeInterfaceTask(tasks.Task, frozen=True, kw_only=True):
    """Commits a change when the host is ready for it, and waits until it is in force.

    ``pending`` is None from the commit on. With ``replugs``, the guest does not have the interface at that moment.
    """

    kind = "vm.nic-set"
    runs_beside_backup = True
    resets_network: ClassVar[bool] = False

    number: int
    pending: Change | None = None
    replugs: bool = False

    def publish(self, tx: Tx, vm: Vm) -> None:
        """Let all nodes act on the committed change, however the task ends."""
        if self.resets_network:
            options = get_options(tx, vm.id)
            reset = replace(options, instance=options.instance + 1, network_only=True, has_reset_hook=True)
            store_options(tx, vm.id, reset)
        rows.next_generation(tx, vm.id, power=tasks.kept_power(tx, vm))

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        if self.resets_network:
            rows.request_reboot(tx, vm.id)
        return True


class ChangeAndResetTask(ChangeInterfaceTask, frozen=True, kw_only=True):
    """Also reboots the guest, which would end a running backup."""

    kind = "vm.nic-set-and-reset"
    operation_kind = ChangeInterfaceTask.kind
    runs_beside_backup = False
    resets_network = True


def task_type(*, resets_network: bool) -> type[ChangeInterfaceTask]:
    """Return the task for a change after which cloud-init does or does not write the network settings."""
    return ChangeAndResetTask if resets_network else ChangeInterfaceTask
