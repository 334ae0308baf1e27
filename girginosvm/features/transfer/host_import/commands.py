"""The commands for all imports from a host. Those with credentials enter the log as ``ContinueHostImport``."""

from collections.abc import Sequence
from typing import Annotated, Literal, NoReturn

from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.converter.addresses import host_of, parse_host
from girginosvm.core.errors import NotFound
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.transfer.host_import.requests import MAX_VMS, EachBandwidth, HostAddress
from girginosvm.features.transfer.host_import.responses import HostImports
from girginosvm.features.transfer.vm_import.commands import CancelImport, refuse_unprepared
from girginosvm.features.transfer.vm_import.fields import Entry, SignInFields
from girginosvm.features.transfer.vm_import.reports import ContinueImport
from girginosvm.features.transfer.vm_import.task import ImportOrigin, ImportTask, tasks_in_progress
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

_Chosen = Annotated[
    tuple[Entry, ...],
    field(
        "Only the imports of these VMs, by their names in this cluster.",
        resource="import",
        flag="vm",
        separated=True,
        max_length=MAX_VMS,
    ),
]


def imports_from(db: Reader | Tx, source: str) -> tuple[str, dict[str, ImportTask]]:
    """Return the stored address of a host, and its imports in progress by their VMs. Raises NotFound without any."""
    host = host_of(str(parse_host(source)))
    found = {
        vm: task
        for vm, task in tasks_in_progress(db).items()
        if host_of(task.origin.url) == host and not get_vm(db, vm).deletion
    }
    if not found:
        detail = phrase("no import from {source} is in progress", source=host)
        raise NotFound("import-missing", detail, hint="girginosvm vm import list")
    return host, found


def _choose(tx: Tx, host: str, found: dict[str, ImportTask], named: Sequence[str]) -> list[str]:
    """One that has ended meanwhile is left out, so that it does not hold up the others."""
    for vm in named:
        if vm not in found and isinstance(tasks.task_of(tx, vm), ImportTask):
            detail = phrase("VM {name} is not being imported from {source}", name=get_vm(tx, vm).name, source=host)
            raise NotFound("import-missing", detail, hint="girginosvm vm import list")
    return [vm for vm in found if vm in named or not named]


def _answer(tx: Tx, host: str, vms: list[str]) -> HostImports:
    return HostImports(host, vms, [get_vm(tx, vm).name for vm in vms])


class NextPasses(SignInFields, Command, frozen=True, kw_only=True):
    """The fields of `finish` and `resume`."""

    source: HostAddress
    vms: _Chosen = ()
    bandwidth_mib_s: EachBandwidth | None = None

    def apply(self, tx: Tx) -> NoReturn:
        refuse_unprepared()


@action(
    "POST /v1/import-hosts/finish",
    cli="vm import-host finish",
    permission="import.create",
    summary="Finish the imports from a host whose source VMs are shut down",
    audit="finish the imports from {source}",
    response=HostImports,
    status=202,
    levels=(4,),
    positionals=("source",),
    examples=("girginosvm vm import finish --from-host proxmox://pve1 --vm web01,db01",),
)
class FinishHostImport(NextPasses, frozen=True, kw_only=True):
    """Copies the last changes of each source VM. If a source VM still runs, its import keeps waiting. Credentials are
    needed only if they have changed, or if the node has been restarted."""


@action(
    "POST /v1/import-hosts/resume",
    cli="vm import-host resume",
    permission="import.create",
    summary="Continue the paused imports from a host",
    audit="resume the imports from {source}",
    response=HostImports,
    status=202,
    levels=(4,),
    positionals=("source",),
    examples=("girginosvm vm import resume --from-host proxmox://pve1 --private-key key.pem",),
)
class ResumeHostImport(NextPasses, frozen=True, kw_only=True):
    """Data that was already copied is not copied again. New credentials are tested, and then used for all imports from
    the host."""

    refresh: Annotated[
        bool, field("Also copy the latest changes of the waiting imports, to measure the expected downtime.")
    ] = False


@action(
    "POST /v1/import-hosts/passes",
    permission="import.report",
    summary="Request further passes of the imports from a host",
    audit="continue the imports from {source}",
    response=HostImports,
    status=202,
    levels=(4,),
)
class ContinueHostImport(Command, frozen=True, kw_only=True):
    """`vm import finish --from-host` and `resume` enter the log as this command."""

    source: HostAddress
    vms: Annotated[tuple[str, ...], field("IDs of the VMs; empty: all.", max_length=MAX_VMS)] = ()
    kind: Annotated[Literal["resume", "refresh", "finish"], field("Which passes are requested.")] = "resume"
    origin: Annotated[ImportOrigin | None, field("Where new credentials are.")] = None
    bandwidth_mib_s: EachBandwidth | None = None

    def apply(self, tx: Tx) -> HostImports:
        host, found = imports_from(tx, self.source)
        chosen = _choose(tx, host, found, self.vms)
        if self.origin:
            tx.event("vm.import-signed-in", "vm", next(iter(found)), event_text("vm.import-signed-in", source=host))
        for vm, task in found.items():
            origin = replace(self.origin, url=task.origin.url) if self.origin else task.origin
            limit = self.bandwidth_mib_s if vm in chosen and self.bandwidth_mib_s is not None else task.bandwidth_mib_s
            is_settled = task.state == "waiting" and (self.origin or not task.lacks_credentials)
            problem = None if is_settled else task.problem
            tasks.update_task(tx, vm, replace(task, origin=origin, bandwidth_mib_s=limit, problem=problem))
            if vm in chosen and self._needs_pass(task):
                ContinueImport(vm=vm, is_last=self.kind == "finish").apply(tx)
        return _answer(tx, host, chosen)

    def _needs_pass(self, task: ImportTask) -> bool:
        if self.kind == "finish":
            return task.state != "converting"
        return task.state == "paused" or (task.state == "waiting" and self.kind == "refresh")


@action(
    "POST /v1/import-hosts/cancel",
    cli="vm import-host cancel",
    permission="import.cancel",
    summary="Cancel the unfinished imports from a host, and delete their VMs",
    audit="cancel the imports from {source}",
    response=HostImports,
    status=202,
    levels=(4,),
    positionals=("source",),
    destructive=True,
)
class CancelHostImport(Command, frozen=True, kw_only=True):
    """VMs whose import is done are kept. The source VMs are not changed."""

    source: HostAddress
    vms: _Chosen = ()

    def validate(self) -> None:
        parse_host(self.source)  # a password in it must not reach the log

    def apply(self, tx: Tx) -> HostImports:
        host, found = imports_from(tx, self.source)
        return _answer(tx, host, [CancelImport(name=vm).apply(tx)["vm"] for vm in _choose(tx, host, found, self.vms)])
