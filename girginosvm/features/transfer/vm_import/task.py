"""The task that keeps an imported VM from being used until its disks are complete."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.converter.addresses import host_of
from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.file_jobs import DEFAULT_LOADER
from girginosvm.core.converter.guest_jobs import GuestNetwork
from girginosvm.core.converter.nic_places import NicPlace
from girginosvm.core.converter.settings import StartPlace
from girginosvm.core.converter.source import SourceVm
from girginosvm.core.errors import Conflict, ErrorInfo
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.transfer.vm_import.responses import ImportState, Trial, TriedInterface
from girginosvm.features.transfer.vm_import.start_order import join_start_order
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_MAX_ENDED: Final = 200


class ImportOrigin(msgspec.Struct, frozen=True, kw_only=True):
    """Where the data comes from: a ``url``, or uploaded ``files``.

    The node ``holder`` has taken the request, and keeps the credentials or the files under the ID ``ticket``.
    """

    holder: str
    ticket: str
    url: str = ""
    host_key: str = ""
    files: tuple[str, ...] = ()

    def __str__(self) -> str:
        return self.url or ", ".join(name.partition("-")[2] for name in self.files)


class Wave(msgspec.Struct, frozen=True):
    """``size`` imports from one host copy at a time, in the order of the log entries that have asked for a pass."""

    size: int
    asked_index: int


class PassTimes(msgspec.Struct, frozen=True):
    """How long the first complete pass has taken, and the latest one after it."""

    first_ms: int = 0
    later_ms: int = 0

    def after(self, took_ms: int) -> PassTimes:
        """Return the times with a further pass."""
        return replace(self, later_ms=took_ms) if self.first_ms else PassTimes(took_ms)


class AddressChoice(msgspec.Struct, frozen=True, kw_only=True):
    """Where the addresses of an interface come from. The user has chosen those of the IP versions ``chosen_versions``.

    With ``is_free``, neither the user nor the source has named its IPv4 address."""

    source_nic: int = 0
    chosen_versions: tuple[int, ...] = ()
    is_free: bool = False


class ImportTask(tasks.Task, frozen=True, kw_only=True):
    """Fills the disks of a new VM. If that fails, the VM is deleted.

    ``request`` counts `finish` and `resume`. ``done_disks`` is the number of disks that have their final data.
    ``chooses_nic_model`` says that the user has left the model to the result of ``installs_drivers``.
    """

    kind = "vm.import"
    is_cancellable = True
    ends_with_power_off = False
    refuses_use = True

    origin: ImportOrigin
    source: SourceVm
    bandwidth_mib_s: int
    is_last: bool
    installs_drivers: bool
    chooses_nic_model: bool
    remarks: tuple[Message, ...]
    operation: str = ""
    state: ImportState = "copying"
    request: int = 0
    done_disks: int = 0
    copied_bytes: int = 0
    has_pass: bool = False  # whether the disks have been copied once
    problem: ErrorInfo | None = None
    # These are not stored while they are unset, so that log entries of feature level 3 give the same rows.
    disks: DiskChoice | msgspec.UnsetType = msgspec.UNSET
    delete_protection: bool | msgspec.UnsetType = msgspec.UNSET  # begins with the end: a failure deletes the VM
    start_order: StartPlace | msgspec.UnsetType = msgspec.UNSET
    wave: Wave | msgspec.UnsetType = msgspec.UNSET
    times: PassTimes | msgspec.UnsetType = msgspec.UNSET
    trial: Trial | msgspec.UnsetType = msgspec.UNSET
    address_choices: tuple[AddressChoice, ...] | msgspec.UnsetType = msgspec.UNSET  # by the VM's interfaces
    tried: tuple[TriedInterface, ...] | msgspec.UnsetType = msgspec.UNSET  # the interfaces in ``trial``
    network: GuestNetwork | msgspec.UnsetType = msgspec.UNSET  # unset if the guest is left alone
    nic_places: tuple[NicPlace, ...] | msgspec.UnsetType = msgspec.UNSET
    writes_network: bool | msgspec.UnsetType = msgspec.UNSET  # until that is done after the last pass

    @property
    def guest_network(self) -> GuestNetwork | None:
        """What is known about the guest's network settings, if the import reads them."""
        return None if self.network is msgspec.UNSET else self.network

    @property
    def is_ready(self) -> bool:
        """Whether nothing is left to write to the disks."""
        return self.is_copied and self.writes_network is not True and not self.installs_drivers

    @property
    def pass_times(self) -> PassTimes:
        """The times of its passes, which are 0 while none is known."""
        return PassTimes() if self.times is msgspec.UNSET else self.times

    @property
    def last_trial(self) -> Trial | None:
        """The latest trial boot, if the copy has had one."""
        return None if self.trial is msgspec.UNSET else self.trial

    @property
    def running_trial(self) -> Trial | None:
        """The trial boot that has been requested and has not ended."""
        return trial if (trial := self.last_trial) and trial.result == "running" else None

    @property
    def is_urgent(self) -> bool:
        """Whether the source was shut down for this pass, so that its users are waiting."""
        return self.is_last and (self.source.is_running or bool(self.origin.url and self.has_pass and self.request))

    @property
    def lacks_credentials(self) -> bool:
        """Whether its node has found that the credentials are lost."""
        return self.problem is not None and self.problem.code == "import-credentials-needed"

    @property
    def size_bytes(self) -> int:
        """The size of all disks that are copied."""
        return sum(disk.size_bytes for disk in self.source.disks)

    def address_choice(self, nic: int) -> AddressChoice:
        """Return where the addresses of an interface of the VM come from."""
        return dict(enumerate(self.address_choices or ())).get(nic, AddressChoice())

    def with_chosen_addresses(self, nic: int, versions: set[int]) -> ImportTask:
        choices = list(self.address_choices or ())
        if nic < len(choices):
            chosen = tuple(sorted({*choices[nic].chosen_versions, *versions}))
            choices[nic] = replace(
                choices[nic], chosen_versions=chosen, is_free=choices[nic].is_free and 4 not in chosen
            )
        return replace(self, address_choices=tuple(choices) or msgspec.UNSET)

    def without_running_trial(self) -> ImportTask:
        """Return the task with its trial boot cancelled, if one runs."""
        return replace(self, trial=replace(trial, result="cancelled")) if (trial := self.running_trial) else self

    def queued(self, index: int) -> ImportTask:
        """Return the task at the end of its host's queue, if it is copied in waves."""
        return self if self.wave is msgspec.UNSET else replace(self, wave=Wave(self.wave.size, index))

    @property
    def disk_choice(self) -> DiskChoice:
        """Which disks of the source are copied."""
        return DiskChoice() if self.disks is msgspec.UNSET else self.disks

    @property
    def is_copied(self) -> bool:
        """Whether the source is no longer needed."""
        return self.done_disks == len(self.source.disks)

    def working(self) -> ImportTask:
        """Return the task in the state in which its node does what is left."""
        return replace(self, state="converting" if self.is_copied else "copying", problem=None)

    def begin(self, tx: Tx, operation: str) -> None:
        vm = tx.value("SELECT min(vm) FROM vm_task WHERE operation = ?", (operation,))
        tasks.update_task(tx, vm, replace(self, operation=operation))

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        remarks = (*self.remarks, *_loader_remarks(tx, result))
        if self.start_order is not msgspec.UNSET:
            remarks += join_start_order(tx, vm.id, host_of(self.origin.url), self.start_order, self.operation)
        _record_end(tx, vm, replace(self, state="done", problem=None, remarks=remarks))
        if self.delete_protection is True:
            rows.set_delete_protection(tx, vm.id, is_on=True)
        tx.event("vm.import-done", "vm", vm.id, event_text("vm.import-done", name=vm.name, source=str(self.origin)))
        return True

    def next_power(self, tx: Tx, vm: Vm) -> str:
        return "off"

    def cancel(self, tx: Tx, vm: Vm) -> None:
        rows.next_generation(tx, vm.id, power="off", doomed="purge")

    def fail(self, tx: Tx, vm: Vm, code: str, problem: str, message: Message | None) -> None:
        state: ImportState = "cancelled" if code == "cancelled" else "failed"
        _record_end(
            tx, vm, replace(self.without_running_trial(), state=state, problem=ErrorInfo(code, problem, message))
        )
        self.cancel(tx, vm)


def _no_remarks(tx: Tx, result: tasks.TaskResult) -> tuple[Message, ...]:
    return ()


@since(level=4, before=_no_remarks)
def _loader_remarks(tx: Tx, result: tasks.TaskResult) -> tuple[Message, ...]:
    if "loader_problem" in result:
        return (phrase("the guest boots only if it has BOOTX64.EFI: {reason}", reason=result["loader_problem"]),)
    if (loader := result.get("loader", DEFAULT_LOADER)) == DEFAULT_LOADER:
        return ()
    if loader:
        return (phrase("the guest has no BOOTX64.EFI, so the VM has got a UEFI boot entry for {path}", path=loader),)
    return (phrase("no known UEFI boot loader was found on the boot disks; check the boot order and the firmware"),)


@since(level=4, before=lambda tx: "true")
def _is_unneeded(tx: Tx) -> str:
    """Later imports from a host need the ended ones whose VMs exist, for the start order and to leave them out."""
    return "(id NOT IN (SELECT id FROM vm) OR task ->> '$.origin.url' = '')"


def _record_end(tx: Tx, vm: Vm, task: ImportTask) -> None:
    names = (vm.name, vm.project, node_name(tx, vm.node))
    values = (vm.id, vm.created_index, *names, msgspec.json.encode(task).decode(), vm.created_at_ms, tx.log_time_ms)
    tx.execute("INSERT OR REPLACE INTO ended_import VALUES (?, ?, ?, ?, ?, ?, ?, ?)", values)
    newest = "SELECT id FROM ended_import ORDER BY ended_at_ms DESC, id LIMIT ?"
    tx.execute(f"DELETE FROM ended_import WHERE id NOT IN ({newest}) AND {_is_unneeded(tx)}", (_MAX_ENDED,))


def get_task(db: Database, vm: str) -> ImportTask:
    """Return the import of a VM. Raises Conflict ``import-ended`` if there is none in progress."""
    text = db.value("SELECT task FROM vm_task WHERE vm = ? AND kind = ?", (vm, ImportTask.kind))
    if text is None:
        raise Conflict("import-ended", phrase("this import has ended"), hint="girginosvm vm import list")
    return msgspec.json.decode(text, type=ImportTask)


def tasks_in_progress(db: Database) -> dict[str, ImportTask]:
    """Return the imports in progress by their VMs, the oldest first."""
    texts = db.mapping("SELECT vm, task FROM vm_task WHERE kind = ? ORDER BY created_index, vm", (ImportTask.kind,))
    return {vm: msgspec.json.decode(text, type=ImportTask) for vm, text in texts.items()}


def tickets_in_use(db: Database) -> dict[str, str]:
    """Return the ticket of each import in progress, by its VM."""
    sql = "SELECT vm, task ->> '$.origin.ticket' FROM vm_task WHERE kind = ? ORDER BY vm"
    return db.mapping(sql, (ImportTask.kind,))
