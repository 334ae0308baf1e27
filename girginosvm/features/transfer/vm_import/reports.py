"""The entries of the log that begin an import and take it further. They contain no credentials."""

from __future__ import annotations

from typing import Annotated

from msgspec import UNSET
from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.file_jobs import DriverResult
from girginosvm.core.converter.guest_jobs import GuestInterface, GuestNetwork
from girginosvm.core.converter.nic_places import NicPlace
from girginosvm.core.converter.settings import KeptSettings
from girginosvm.core.converter.source import SourceVm
from girginosvm.core.errors import ErrorInfo
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.cluster.operation.requesters import attribute_events
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.transfer.vm_import.fields import (
    Bandwidth,
    Firewall,
    ImportChoices,
    KeepInterfaceNames,
    Protect,
)
from girginosvm.features.transfer.vm_import.firewall_and_protection import Safety
from girginosvm.features.transfer.vm_import.guest.addresses import assign_found
from girginosvm.features.transfer.vm_import.new_vm import create_vm
from girginosvm.features.transfer.vm_import.plan import plan_hardware
from girginosvm.features.transfer.vm_import.responses import Trial, TriedInterface
from girginosvm.features.transfer.vm_import.task import AddressChoice, ImportOrigin, ImportTask, Wave, get_task
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.options import get_options, store_options
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_VmId = Annotated[str, field("ID of the VM.", max_length=64)]


@since(version=2, before=lambda tx: True)
def _is_first_version(tx: Tx) -> bool:
    return False


@since(version=3, before=lambda tx, task, *_: task)
def _with_guest_network(
    tx: Tx, task: ImportTask, nics: tuple[GuestInterface, ...], places: tuple[NicPlace, ...]
) -> ImportTask:
    return replace(task, network=GuestNetwork(interfaces=nics), nic_places=places, writes_network=True)


@since(version=3, before=lambda tx, task, _: task)
def _with_address_choices(tx: Tx, task: ImportTask, choices: tuple[AddressChoice, ...]) -> ImportTask:
    return replace(task, address_choices=choices)


@action(
    "POST /v1/import-records",
    permission="import.report",
    summary="Create the VM of an import whose source was read",
    audit="import a VM from {origin}",
    response=OperationStarted,
    status=202,
    levels=(3, 4, 5),
)
class CreateImport(Command, frozen=True, kw_only=True):
    """`vm import` enters the log as this command. Quotas apply to it."""

    choices: Annotated[ImportChoices, field("What the user has chosen.")]
    origin: Annotated[ImportOrigin, field("Where the data is.")]
    source: Annotated[SourceVm, field("What the source says about itself.")]
    bandwidth_mib_s: Bandwidth = 0
    disks: Annotated[DiskChoice, field("Which disks of the source are taken.", since=2)] = DiskChoice()
    kept: Annotated[KeptSettings, field("The settings that the VM takes from the source.", since=2)] = KeptSettings()
    pools: Annotated[tuple[str, ...], field("The pool of each disk, unless all have the same.", since=2)] = ()
    wave_size: Annotated[int, field("How many imports from its host copy at a time; 0: any.", ge=0, since=2)] = 0
    firewall: Annotated[Firewall, field("", since=3)] = "auto"
    protect: Annotated[Protect, field("", since=3)] = None
    keep_interface_names: Annotated[KeepInterfaceNames, field("", since=3)] = True
    nic_places: Annotated[tuple[NicPlace, ...], field("The slots of the source's interfaces.", since=3)] = ()

    def needs_version(self) -> int:
        if self.firewall != "auto" or self.protect is not None:
            return 3
        return 2 if self.disks or self.pools or self.wave_size else 1

    def apply(self, tx: Tx) -> OperationStarted:
        hardware = plan_hardware(self.source, self.choices, self.pools, is_first_version=_is_first_version(tx))
        safety = Safety(self.firewall, self.protect)
        vm, remarks, nics, address_choices = create_vm(
            tx, self.source, self.choices, hardware, self.origin, self.kept, safety
        )
        task = ImportTask(
            origin=self.origin,
            source=self.source,
            bandwidth_mib_s=self.bandwidth_mib_s,
            is_last=not self.source.is_running,
            installs_drivers=hardware.installs_drivers,
            chooses_nic_model=self.choices.nic_model == "auto",
            remarks=(*hardware.remarks, *remarks),
            disks=self.disks or UNSET,
            delete_protection=self.kept.delete_protection or UNSET,
            start_order=self.kept.start_order or UNSET,
            wave=Wave(self.wave_size, tx.index) if self.wave_size else UNSET,
        )
        task = _with_address_choices(tx, task, address_choices)
        if self.keep_interface_names and nics and hardware.options.os != "windows":
            task = _with_guest_network(tx, task, nics, self.nic_places)
        tx.event("vm.import-asked", "vm", vm.id, event_text("vm.import-asked", name=vm.name, source=str(self.origin)))
        return tasks.start_task(tx, vm, task)


@action(
    "POST /v1/vms/{vm}/import/pass",
    permission="import.report",
    summary="Request another pass of an import",
    audit="continue the import of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(3,),
)
class ContinueImport(Command, frozen=True, kw_only=True):
    """`vm import finish` and `resume` enter the log as this command. A pass that is running comes to its end first."""

    vm: _VmId
    is_last: Annotated[bool, field("The source has been shut down.")] = False
    origin: Annotated[ImportOrigin | None, field("Where new credentials are.")] = None
    bandwidth_mib_s: Bandwidth | None = None

    def apply(self, tx: Tx) -> OperationStarted:
        task, vm = get_task(tx, self.vm), get_vm(tx, self.vm, allow_deleting=False)
        if task.state != "copying" or (self.is_last and not task.is_last):
            task = task.queued(tx.index)
        task = replace(
            task.without_running_trial().working(),
            request=task.request + 1,
            is_last=task.is_last or self.is_last,
            origin=self.origin or task.origin,
            bandwidth_mib_s=task.bandwidth_mib_s if self.bandwidth_mib_s is None else self.bandwidth_mib_s,
        )
        tasks.update_task(tx, vm.id, task)
        code = "vm.import-resumed.last" if self.is_last else "vm.import-resumed"
        tx.event("vm.import-resumed", "vm", vm.id, event_text(code, name=vm.name))
        return OperationStarted(vm.id, task.operation, vm.node)


@action(
    "POST /v1/vms/{vm}/import/report",
    permission="vm.report",
    summary="Report a step of an import",
    audit="report the import of VM {vm}",
    response=dict[str, str],
    levels=(3, 4, 5),
)
class ReportImport(Command, frozen=True, kw_only=True):
    """Without complete disks or drivers the import stops, unless a user has asked for another pass meanwhile."""

    vm: _VmId
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    task: Annotated[int, field("Log index of the request.", ge=0)]
    request: Annotated[int, field("The number of the pass.", ge=0)] = 0
    done_disks: Annotated[int, field("How many disks have their final data.", ge=0)] = 0
    copied_bytes: Annotated[int | None, field("What the pass has copied.")] = None
    drivers: Annotated[DriverResult | None, field("The drivers that the guest has got.")] = None
    problem: Annotated[ErrorInfo | None, field("Why the step was interrupted.")] = None
    took_ms: Annotated[int, field("How long the pass has read the disks.", ge=0, since=2)] = 0
    trial: Annotated[Trial | None, field("How a trial boot has ended.", since=2)] = None
    lost_ticket: Annotated[str, field("Credentials that a waiting import has lost.", max_length=32, since=2)] = ""
    tried: Annotated[tuple[TriedInterface, ...], field("The interfaces in that trial boot.", since=3)] = ()
    network: Annotated[GuestNetwork | None, field("The network settings in the copy.", since=3)] = None
    ends_network: Annotated[bool, field("They are those after the last pass.", since=3)] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        task = tasks.get_running_task(tx, self.vm, self.node, self.task)
        if not isinstance(task, ImportTask):
            raise tasks.task_ended(self.vm)
        if self.copied_bytes is not None:
            task = replace(task, copied_bytes=self.copied_bytes, has_pass=True)
        if self.took_ms:
            task = replace(task, times=task.pass_times.after(self.took_ms))
        if self.network is not None and task.writes_network is True:
            task = self._use_network(tx, task, self.network)
        if self.ends_network:
            task = replace(task, writes_network=False)
        elif self.trial is not None:
            task = self._end_trial(tx, task, self.trial)
        elif self.lost_ticket:
            is_current = (task.state, task.origin.ticket) == ("waiting", self.lost_ticket)
            task = replace(task, problem=self.problem) if is_current else task
        elif self.drivers is not None:
            task = self._use_drivers(tx, task, self.drivers) if task.installs_drivers else task
        elif self.done_disks:
            task = replace(task, done_disks=max(task.done_disks, self.done_disks)).working()
        elif self.request == task.request and task.state not in ("waiting", "paused"):
            task = self._stop(tx, task)
        tasks.update_task(tx, self.vm, task)
        return {"vm": self.vm}

    def _use_network(self, tx: Tx, task: ImportTask, network: GuestNetwork) -> ImportTask:
        task = replace(task, network=network)
        tasks.update_task(tx, self.vm, task)  # so that no found address is taken for a free one
        attribute_events(tx, task.operation)
        assign_found(tx, self.vm, task)
        return task

    def _end_trial(self, tx: Tx, task: ImportTask, trial: Trial) -> ImportTask:
        if self.request != task.request or not task.running_trial:
            return task
        attribute_events(tx, task.operation)
        why = {"why": as_value(trial.problem.detail, trial.problem.detail_said)} if trial.problem else {}
        text = event_text(f"vm.import-tried.{trial.result}", name=get_vm(tx, self.vm).name, **why)
        tx.event("vm.import-tried", "vm", self.vm, text)
        return replace(task, trial=trial, tried=self.tried or UNSET)

    def _stop(self, tx: Tx, task: ImportTask) -> ImportTask:
        still_runs = self.problem is not None and self.problem.code == "import-source-running"
        if still_runs and task.is_last and task.wave is not UNSET and not task.has_pass:
            return replace(task, is_last=False, request=task.request + 1)  # it still gets its first pass
        name = get_vm(tx, self.vm).name
        attribute_events(tx, task.operation)
        if self.problem is None or still_runs:
            tx.event("vm.import-waiting", "vm", self.vm, event_text("vm.import-waiting", name=name))
            return replace(task, state="waiting", is_last=False, problem=self.problem)
        why = as_value(self.problem.detail, self.problem.detail_said)
        tx.event("vm.import-paused", "vm", self.vm, event_text("vm.import-paused", name=name, why=why))
        return replace(task, state="paused", problem=self.problem)

    def _use_drivers(self, tx: Tx, task: ImportTask, drivers: DriverResult) -> ImportTask:
        options, remarks = get_options(tx, self.vm), task.remarks
        if drivers.has_virtio_nic and task.chooses_nic_model:
            options = replace(options, nic_model="virtio")
        if drivers.has_virtio_disk:
            options = replace(options, disk_bus="virtio")
        else:
            reason = drivers.reason or phrase("the guest has got no virtio driver")
            remarks += (phrase("the VM has SATA disks, which are slower than virtio: {reason}", reason=reason),)
        store_options(tx, self.vm, options)
        return replace(task, installs_drivers=False, remarks=remarks)
