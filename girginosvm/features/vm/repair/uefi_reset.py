"""The command that gives a stopped VM new UEFI variables, or the ones that it had before.

It is a task, so a request to start the VM waits until the files have been changed.
"""

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, SafetyCheckFailed
from girginosvm.core.fields import VmRef, field
from girginosvm.core.host.host_types import Firmware
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.replication.firmware.uefi_service import forget_variables
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.tx import Tx


class ResetUefiTask(tasks.Task, frozen=True, kw_only=True):
    """Sets the variables of a VM aside. With ``undo``, it gets those back that the last reset has set aside."""

    kind = "vm.uefi-reset"

    undo: bool

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        # Otherwise a node would restore them from the log. The new generation refuses reports that are under way.
        forget_variables(tx, vm.id)
        code = "vm.uefi-reset.undone" if self.undo else "vm.uefi-reset"
        tx.event("vm.uefi-reset", "vm", vm.id, event_text(code, name=vm.name))
        return True


def not_stopped(name: str) -> Conflict:
    """Return the error for a VM whose guest uses its variables, or is about to."""
    detail = phrase("cannot change the UEFI variables of VM {name}: it is not stopped", name=name)
    return Conflict("uefi-reset-refused", detail, hint=f"girginosvm vm stop {name}")


@action(
    "POST /v1/vms/{vm}/uefi-reset",
    cli="vm uefi-reset",
    permission="uefi.reset",
    summary="Give a stopped VM new UEFI variables, and keep the old ones",
    audit="reset the UEFI variables of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(3,),
    examples=("girginosvm vm uefi-reset web01", "girginosvm vm uefi-reset web01 --undo"),
)
class ResetUefi(Command, frozen=True, kw_only=True):
    """The VM gets the variables of the firmware that is installed on its node, with its present keys for Secure Boot.
    They have no boot entries, and no keys that the guest has added. The old variables stay on that node until the VM is
    deleted. Disks and the TPM do not change."""

    vm: VmRef
    with_tpm: Annotated[
        bool,
        field(
            "Reset even if the VM has a TPM. A disk that is encrypted with the TPM may then ask for its recovery key."
        ),
    ] = False
    undo: Annotated[bool, field("Restore the variables that the VM had before their last reset.")] = False

    def apply(self, tx: Tx) -> OperationStarted:
        row = tasks.get_own_vm(tx, self.vm)
        if row.firmware != Firmware.UEFI:
            raise Conflict("uefi-reset-refused", phrase("VM {name} has no UEFI", name=row.name))
        if tasks.has_guest(tx, row.id) or tasks.kept_power(tx, row) != "off":
            raise not_stopped(row.name)
        if get_options(tx, row.id).tpm and not (self.with_tpm or self.undo):
            detail = phrase(
                "VM {name} has a TPM; with new UEFI variables its disks may ask for their recovery keys", name=row.name
            )
            raise SafetyCheckFailed("uefi-reset-refused", detail, hint="--with-tpm")
        return tasks.start_task(tx, row, ResetUefiTask(undo=self.undo))
