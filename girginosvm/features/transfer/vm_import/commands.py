"""The commands of users. The preflight check of those with credentials replaces them by one of ``reports``."""

from typing import Annotated, NoReturn

from msgspec import UNSET
from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import unreachable_name
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.transfer.vm_import.fields import Bandwidth, ImportFields, ImportRef, SignInFields
from girginosvm.features.transfer.vm_import.responses import Trial
from girginosvm.features.transfer.vm_import.task import get_task
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.suspensions import require_not_suspended
from girginosvm.state.tx import Tx


def refuse_unprepared() -> NoReturn:
    """Refuse a command with credentials that has reached the log itself."""
    raise Invalid("not-looked-up", phrase("the source was not looked up before the command was proposed"))


@action(
    "POST /v1/imports",
    cli="vm import",
    permission="import.create",
    summary="Import from files, Proxmox, ESXi, libvirt or bare metal",
    audit="import VM {name}",
    response=OperationStarted,
    status=202,
    levels=(3, 4, 5),
    positionals=("source",),
    examples=(
        "girginosvm vm import web.ova --name web01 --network lan --address 192.0.2.40",
        "girginosvm vm import system.vmdk data.vmdk --name db01 --memory 8G",
        "girginosvm vm import proxmox://pve1/100 --name web01 --map-network vmbr0=lan --dry-run",
    ),
)
class StartImport(ImportFields, Command, frozen=True, kw_only=True):
    """The new VM is switched off, and has the MAC addresses of its source, which is only read. A source that is off is
    imported at once. A running source is copied while it runs; then shut it down, and run `vm import finish`. Only
    administrators may import from a host."""

    def apply(self, tx: Tx) -> NoReturn:
        refuse_unprepared()


class NextPass(SignInFields, Command, frozen=True, kw_only=True):
    """The fields of `finish` and `resume`."""

    name: ImportRef
    bandwidth_mib_s: Bandwidth | None = None

    def apply(self, tx: Tx) -> NoReturn:
        refuse_unprepared()


@action(
    "POST /v1/imports/{name}/finish",
    cli="vm import finish",
    permission="import.create",
    summary="Copy the last changes of a source that was shut down",
    audit="finish import {name}",
    response=OperationStarted,
    status=202,
    levels=(3,),
    examples=("girginosvm vm import finish web01",),
)
class FinishImport(NextPass, frozen=True, kw_only=True):
    """Afterwards the VM can be started. If the source still runs, the import keeps waiting. Credentials are needed
    only if they have changed, or if the node has been restarted."""


@action(
    "POST /v1/imports/{name}/resume",
    cli="vm import resume",
    permission="import.create",
    summary="Continue a paused import, or copy the changes of a running source",
    audit="resume import {name}",
    response=OperationStarted,
    status=202,
    levels=(3,),
    examples=("girginosvm vm import resume web01 --private-key key.pem",),
)
class ResumeImport(NextPass, frozen=True, kw_only=True):
    """Data that was already copied is not copied again. Credentials are needed only if they have changed, or if the
    node has been restarted."""


@action(
    "POST /v1/imports/{name}/trial",
    cli="vm import try",
    permission="import.create",
    summary="Boot the copy of a waiting import, in no real network",
    audit="try import {name}",
    response=dict[str, str],
    status=202,
    levels=(4,),
    examples=("girginosvm vm import try web01 --duration 300",),
)
class TryImport(Command, frozen=True, kw_only=True):
    """The source keeps running. The copy runs until its guest agent answers or the time is over. The result says
    for each interface whether the guest has answered on its address, and the screen is saved for `vm import show
    --screenshot`. The next pass of the import undoes everything that the trial boot has written."""

    name: ImportRef
    duration_s: Annotated[
        int, field("Maximum duration of the trial boot.", ge=1, le=3600, flag="duration", unit="seconds")
    ] = 120

    def apply(self, tx: Tx) -> dict[str, str]:
        task, vm = get_task(tx, self.name), get_vm(tx, self.name, allow_deleting=False)
        require_not_suspended(tx, vm)
        if node := unreachable_name(tx, vm.node):
            raise tasks.node_unreachable(vm, node)
        if task.state != "waiting" or not task.has_pass:
            detail = phrase(
                "a trial boot of VM {name} is possible only while its import is waiting after the first copy",
                name=vm.name,
            )
            raise Conflict("vm-busy", detail, hint="girginosvm vm import list")
        if task.source.platform == "esxi" and not task.pass_times.first_ms:
            detail = phrase("there is no copy yet: ESXi locks the disks of a running VM")
            hint = phrase("shut the source down, resume the import, and start the source again when it is copied")
            raise Conflict("import-source-running", detail, hint=hint)
        rows.update_vm(tx, vm.id, stop_mode="", stop_by_ms=0)  # an earlier `vm stop` would end the guest
        trial = Trial(result="running", duration_s=self.duration_s)
        tasks.update_task(tx, vm.id, replace(task, request=task.request + 1, trial=trial, tried=UNSET))
        tx.event("vm.import-trial-asked", "vm", vm.id, event_text("vm.import-trial-asked", name=vm.name))
        return {"vm": vm.id}


@action(
    "POST /v1/imports/{name}/cancel",
    cli="vm import cancel",
    permission="import.cancel",
    summary="Cancel an import, and delete its VM",
    audit="cancel import {name}",
    response=dict[str, str],
    status=202,
    levels=(3,),
)
class CancelImport(Command, frozen=True, kw_only=True):
    """The node deletes all data that it has copied. The source is not changed."""

    name: ImportRef

    def apply(self, tx: Tx) -> dict[str, str]:
        tasks.request_cancellation(tx, get_task(tx, self.name).operation)
        vm = get_vm(tx, self.name)
        tx.event("vm.import-cancelled", "vm", vm.id, event_text("vm.import-cancelled", name=vm.name))
        return {"vm": vm.id}
