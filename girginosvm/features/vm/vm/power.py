"""Commands that start, stop and reboot VMs."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.vm.expected_vm.service import require_no_other_guest
from girginosvm.features.vm.placement_rule.starts import check_start, with_warning
from girginosvm.features.vm.start_order.records import start_remarks
from girginosvm.features.vm.vm.service import get_kept_vm, get_vm, request_change, skip_reboots
from girginosvm.features.vm.vm.suspensions import require_not_suspended
from girginosvm.features.vm.vm.tasks import has_guest, require_usable
from girginosvm.state import removals
from girginosvm.state.tx import Tx


@action(
    "POST /v1/vms/{vm}/start",
    cli="vm start",
    permission="vm.power",
    summary="Start a VM",
    audit="start VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(1, 2),
)
class StartVm(Command, frozen=True, kw_only=True):
    """A paused VM is resumed, and a hibernated VM continues from its saved memory. If the VM's node is unreachable, the
    VM is started when the node is back, and earlier requests to shut it down, reboot it or delete it are cancelled. `vm
    recover` runs it on another node. Starting a single VM ignores its start order, even if the VM is already waiting
    for other VMs."""

    vm: VmRef

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_kept_vm(tx, self.vm)
        require_not_suspended(tx, row)
        require_usable(tx, row)
        require_no_other_guest(tx, row.id, row.node)
        warning = None if has_guest(tx, row.id) else check_start(tx, row)
        result = request_change(tx, row, "vm.start", power="on", stop_mode="", stop_by_ms=0, doomed="")
        if result.waits_for:
            skip_reboots(tx, self.vm)
        tx.event("vm.start-asked", "vm", self.vm, event_text("vm.start-asked", name=row.name))
        return with_warning(msgspec.structs.replace(result, warnings=start_remarks(tx, self.vm)), warning)


@action(
    "POST /v1/vms/{vm}/stop",
    cli="vm stop",
    permission="vm.power",
    summary="Shut down a VM; --force powers it off",
    audit="shut down VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(1, 2),
    examples=("girginosvm vm stop web01 --graceful", "girginosvm vm stop web01 --force --force-after 60"),
)
class StopVm(Command, frozen=True, kw_only=True):
    """The guest gets a shutdown request, through its guest agent or ACPI. It may ignore the request; with `--force
    --force-after 60`, the VM is powered off if it still runs after 60 seconds. `--force` alone powers it off at once,
    and cancels a migration. A deletion that waits for an unreachable node is cancelled."""

    vm: VmRef
    graceful: Annotated[
        bool, field("Send a shutdown request to the guest (default). With --force: power off after 60 seconds.")
    ] = False
    force: Annotated[bool, field("Power the VM off, immediately or after the time in --force-after.")] = False
    after_s: Annotated[
        int,
        field(
            "Seconds that the guest has for shutting down before --force powers the VM off.",
            ge=0,
            le=86400,
            flag="force-after",
            former_flag="after",
        ),
    ] = 0

    def validate(self) -> None:
        """Refuse a deadline without ``force``: nothing would happen when it passes."""
        if self.after_s and not self.force:
            detail = phrase("--force-after {after_s} has no effect without --force", after_s=self.after_s)
            raise Invalid("after-without-force", detail, errors=(field_error("/after_s", detail),))

    def apply(self, tx: Tx) -> OperationStarted:
        if tx.version > 1:
            self.validate()
        if self.force:
            removals.interrupt_work(tx, self.vm)
        row = get_kept_vm(tx, self.vm)
        after_s = self.after_s or (60 if self.graceful else 0)
        mode = "force" if self.force and not after_s else "graceful"
        deadline_ms = tx.log_time_ms + after_s * 1000 if self.force else 0
        result = request_change(tx, row, "vm.stop", power="off", stop_mode=mode, stop_by_ms=deadline_ms, doomed="")
        code = "vm.stop-asked.cut" if mode == "force" else "vm.stop-asked.guest"
        tx.event("vm.stop-asked", "vm", self.vm, event_text(code, name=row.name))
        return result


@action(
    "POST /v1/vms/{vm}/reboot",
    cli="vm reboot",
    permission="vm.power",
    summary="Reboot a VM; --force resets it",
    audit="reboot VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(1, 2),
)
class RebootVm(Command, frozen=True, kw_only=True):
    """The guest gets a reboot request, through its guest agent or ACPI. `--force` resets the VM immediately; the guest
    may lose data that it has not written to its disks yet."""

    vm: VmRef
    force: Annotated[bool, field("Reset the VM immediately.")] = False

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm(tx, self.vm, allow_deleting=False)
        if row.power != "on":
            raise Conflict(
                "vm-off",
                phrase("cannot reboot VM {name}: it is off", name=row.name),
                hint=phrase("start it: girginosvm vm start {name}", name=row.name),
            )
        result = request_change(tx, row, "vm.reboot", reboots=row.reboots + 1, reboot_force=int(self.force))
        code = "vm.reboot-asked.reset" if self.force else "vm.reboot-asked"
        tx.event("vm.reboot-asked", "vm", self.vm, event_text(code, name=row.name))
        return result
