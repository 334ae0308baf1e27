"""The task that keeps an imported VM from being used until its disks are complete."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.source import SourceVm
from girginosvm.core.errors import Conflict, ErrorInfo
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.transfer.vm_import.responses import ImportState
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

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
        _record_end(tx, vm, replace(self, state="done", problem=None))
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
        _record_end(tx, vm, replace(self, state=state, problem=ErrorInfo(code, problem, message)))
        self.cancel(tx, vm)


def _record_end(tx: Tx, vm: Vm, task: ImportTask) -> None:
    names = (vm.name, vm.project, node_name(tx, vm.node))
    values = (vm.id, vm.created_index, *names, msgspec.json.encode(task).decode(), vm.created_at_ms, tx.log_time_ms)
    tx.execute("INSERT OR REPLACE INTO ended_import VALUES (?, ?, ?, ?, ?, ?, ?, ?)", values)
    tx.execute(
        "DELETE FROM ended_import WHERE id NOT IN (SELECT id FROM ended_import ORDER BY ended_at_ms DESC, id LIMIT ?)",
        (_MAX_ENDED,),
    )


def get_task(db: Database, vm: str) -> ImportTask:
    """Return the import of a VM. Raises Conflict ``import-ended`` if there is none in progress."""
    text = db.value("SELECT task FROM vm_task WHERE vm = ? AND kind = ?", (vm, ImportTask.kind))
    if text is None:
        raise Conflict("import-ended", phrase("this import has ended"), hint="girginosvm vm import list")
    return msgspec.json.decode(text, type=ImportTask)


def tickets_in_use(db: Database) -> dict[str, str]:
    """Return the ticket of each import in progress, by its VM."""
    sql = "SELECT vm, task ->> '$.origin.ticket' FROM vm_task WHERE kind = ? ORDER BY vm"
    return db.mapping(sql, (ImportTask.kind,))
