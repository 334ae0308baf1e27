"""The commands of users. The preflight check of those with credentials replaces them by one of ``reports``."""

from typing import NoReturn

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.transfer.vm_import.fields import Bandwidth, ImportFields, ImportRef, SignInFields
from girginosvm.features.transfer.vm_import.task import get_task
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx


def _refuse_unprepared() -> NoReturn:
    raise Invalid("not-looked-up", phrase("the source was not looked up before the command was proposed"))


@action(
    "POST /v1/imports",
    cli="vm import",
    permission="import.create",
    summary="Import a VM from files, from Proxmox, ESXi or libvirt, or from a physical host",
    audit="import VM {name}",
    response=OperationStarted,
    status=202,
    levels=(3, 4),
    positionals=("source",),
    examples=(
        "girginosvm vm import web.ova --name web01 --network lan --address 192.0.2.40",
        "girginosvm vm import system.vmdk data.vmdk --name db01 --memory 8G",
        "girginosvm vm import proxmox://pve1/100 --name web01 --map vmbr0=lan --dry-run",
    ),
)
class StartImport(ImportFields, Command, frozen=True, kw_only=True):
    """The new VM is switched off, and has the MAC addresses of its source, which is only read. A source that is off is
    imported at once. A running one is copied; then shut it down, and run `vm import finish`. Only administrators may
    name a host."""

    def apply(self, tx: Tx) -> NoReturn:
        _refuse_unprepared()


class NextPass(SignInFields, Command, frozen=True, kw_only=True):
    """The fields of `finish` and `resume`."""

    name: ImportRef
    bandwidth_mib_s: Bandwidth | None = None

    def apply(self, tx: Tx) -> NoReturn:
        _refuse_unprepared()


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
    """What has arrived is not copied again. Credentials are needed only if they have changed, or if the node has been
    restarted."""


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
    """The node deletes all that it has copied. The source stays as it is."""

    name: ImportRef

    def apply(self, tx: Tx) -> dict[str, str]:
        tasks.request_cancellation(tx, get_task(tx, self.name).operation)
        vm = get_vm(tx, self.name)
        tx.event("vm.import-cancelled", "vm", vm.id, event_text("vm.import-cancelled", name=vm.name))
        return {"vm": vm.id}
