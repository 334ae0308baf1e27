"""Work on a VM that is done once, such as a snapshot, and that its desired state cannot express.

A VM has at most one task. After a crash the task is run again, so each must be repeatable until its end is in the log.
A task that is cancelled also ends with its node's report, because only the node knows how far it has come.
"""

from __future__ import annotations

from typing import Annotated, Any, ClassVar, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, PreconditionFailed, Unavailable
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.shared import activity
from girginosvm.features.shared.actors import sender_name
from girginosvm.features.storage.shared_pool.service import require_claimed_for
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.records import Disk, StoredTask, Vm
from girginosvm.features.vm.vm.service import get_vm, require_not_migrating
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

TaskResult = dict[str, int | str]
_TYPES: Final[dict[str, type[Task]]] = {}


class Task(msgspec.Struct, frozen=True, kw_only=True):
    """Base class of tasks. The manifest of its feature names the handler that does the work on the node.

    ``kind`` is stored with the task, and is also the kind of its operation unless there is an ``operation_kind``.
    """

    kind: ClassVar[str]
    operation_kind: ClassVar[str] = ""
    pauses_guest: ClassVar[bool] = False
    holds_guest: ClassVar[bool] = False  # true if a guest that it loads continues only after its end
    has_handler: ClassVar[bool] = True  # false if the task of another VM ends this one
    runs_beside_backup: ClassVar[bool] = False  # true if it leaves the disks alone
    has_incomplete_disks: ClassVar[bool] = False  # true if the guest has to pause when a read fails
    is_cancellable: ClassVar[bool] = False  # by a user or a power-off; the deletion of its VM ends every task
    ends_with_power_off: ClassVar[bool] = True  # false if only a user can cancel it
    refuses_use: ClassVar[bool] = False  # true if it may wait for days, so that a start or backup must not wait for it
    follows_takeover: ClassVar[bool] = False  # true if a node that takes shared disks over repeats it, as after a crash

    def __init_subclass__(cls) -> None:
        if "kind" in vars(cls):  # otherwise it is a base class
            _TYPES[cls.kind] = cls

    @property
    def waiting_vm(self) -> str:
        """The other VM whose task ends with this one, or an empty text."""
        return ""

    def begin(self, tx: Tx, operation: str) -> None:
        """Record what belongs to the task's operation. A task gets a new one when its VM joins another cluster."""

    def with_chosen_addresses(self, nic: int, versions: set[int]) -> Task | None:
        """Return the task after a user has chosen addresses of these IP versions, or None if that has to wait."""
        return None

    def list_leftovers(self, tx: Tx, vm: Vm) -> None:
        """Record what the node could not remove after the work, so that it is deleted later or a user can do that."""

    def clean_up_elsewhere(self, tx: Tx, vm: Vm) -> Task | None:
        """See to the volumes that the work has left when its node has failed. Returns a task for the next node."""
        self.list_leftovers(tx, vm)
        return None

    def complete(self, tx: Tx, vm: Vm, result: TaskResult) -> bool:
        """Record the result of the handler. Returns whether the VM has to be defined or started again."""
        return False

    def next_power(self, tx: Tx, vm: Vm) -> str:
        """Return the desired power of a VM that ``complete`` has changed."""
        return kept_power(tx, vm)

    def cancel(self, tx: Tx, vm: Vm) -> None:
        """Undo what was recorded when the task began."""

    def fail(self, tx: Tx, vm: Vm, code: str, problem: str, message: Message | None) -> None:
        """Undo a task that has failed. Override it if something else has to learn the reason."""
        self.cancel(tx, vm)


def _subject(vm: str, index: int) -> str:
    """Return the subject of a task's operation.

    Each task has a subject of its own, so that its end does not end an earlier operation.
    """
    return operations.part_of(vm, f"task-{index}")


def decode_task(row: StoredTask) -> Task:
    """Return a stored task as an instance of its class."""
    return msgspec.json.decode(row.task, type=_TYPES[row.kind])


def get_idle_vm(tx: Tx, vm: str) -> Vm:
    """Return a VM that its node can change now. Raises an error with the reason if it cannot."""
    row = get_vm(tx, vm, allow_deleting=False)
    require_not_migrating(tx, row)
    if node := nodes.unreachable_name(tx, row.node):
        raise node_unreachable(row, node)
    require_no_task(tx, row)
    if busy := tx.value(
        "SELECT kind FROM operation WHERE subject_id = ? AND state = 'running' ORDER BY id LIMIT 1", (vm,)
    ):
        raise _busy(row, busy)
    return row


def node_unreachable(row: Vm, node: str) -> Conflict:
    """Return the error for a change of a VM whose node, which has this name, is unreachable."""
    return Conflict(
        "node-unheard",
        phrase("cannot change VM {name} now: its node {node} is unreachable", name=row.name, node=node),
        hint=phrase("if that host stays down, run the VM elsewhere: girginosvm vm recover {name}", name=row.name),
    )


def require_no_task(tx: Reader | Tx, row: Vm) -> None:
    """Raise Unavailable ``vm-busy`` if the VM has a task that has not ended."""
    if kind := tx.value("SELECT kind FROM vm_task WHERE vm = ?", (row.id,)):
        raise _busy(row, kind)


def require_usable(db: Reader | Tx, row: Vm) -> None:
    """Raise Unavailable ``vm-busy`` if a request must not wait for the end of the VM's task."""
    kind = db.value("SELECT kind FROM vm_task WHERE vm = ?", (row.id,))
    if kind and _TYPES[kind].refuses_use:
        raise _busy(row, kind)


def require_complete_disks(tx: Tx, row: Vm) -> None:
    """Raise Conflict ``vm-busy`` if the disks of a VM are of no use without its task, so that they cannot be kept."""
    stored = _find_task(tx, row.id)
    if stored is not None and decode_task(stored).has_incomplete_disks:
        detail = phrase("cannot keep the disks of VM {name}: its live restore has not ended", name=row.name)
        hint = phrase("wait for its end, or use --purge, which also deletes what the guest has written")
        raise Conflict("vm-busy", detail, hint=hint)


def _busy(row: Vm, kind: str) -> Unavailable:
    detail = phrase("cannot change VM {name} yet: {kind} has not ended", name=row.name, kind=kind)
    return Unavailable("vm-busy", detail, hint="girginosvm operation list", retry_after_s=2)


def being_backed_up(row: Vm) -> Unavailable:
    """Return the error for a request that has to wait until the backup of a VM has ended."""
    hint = phrase("wait until that is done, or cancel: girginosvm vm backup cancel {name}", name=row.name)
    return Unavailable("vm-busy", phrase("VM {name} is being backed up", name=row.name), hint=hint)


def get_own_vm(tx: Tx, vm: str) -> Vm:
    """Return a VM whose disks and devices can be changed now: it is idle, exists on its node and was not adopted."""
    row = get_idle_vm(tx, vm)
    if row.adopted:
        detail = phrase("VM {name} was adopted: girginosvm does not change its disks and devices", name=row.name)
        raise Conflict("vm-adopted", detail, hint=f"girginosvm vm convert {row.name}")
    if not tx.one("SELECT 1 FROM vm_found WHERE vm = ? AND generation > 0", (vm,)):
        hint = phrase("girginosvm vm show {name} says why", name=row.name)
        raise Conflict("vm-busy", phrase("VM {name} has not been created on its node yet", name=row.name), hint=hint)
    return row


def has_guest(tx: Tx, vm: str) -> bool:
    """Return whether the node has reported the VM as running or paused."""
    return bool(tx.one("SELECT 1 FROM vm_found WHERE vm = ? AND state IN ('running', 'paused')", (vm,)))


def start_task(tx: Tx, row: Vm, task: Task) -> OperationStarted:
    """Store a task for an idle VM, and start its operation. Raises Unavailable ``vm-busy`` if a backup prevents it."""
    if not task.runs_beside_backup and activity.is_busy(tx, row.id, activity.RUNNING_BACKUP):
        raise being_backed_up(row)
    if tx.actor.kind != "node":  # the task of a VM that joins waits for the claim
        require_claimed_for(tx, row.id)
    operation = operations.start(
        tx,
        kind=task.operation_kind or task.kind,
        resource="vm",
        subject_id=_subject(row.id, tx.index),
        name=row.name,
        node=row.node,
        generation=tx.index,
    )
    encoded = msgspec.json.encode(task).decode()
    tx.insert("vm_task", vm=row.id, created_index=tx.index, kind=task.kind, task=encoded, operation=operation)
    task.begin(tx, operation)
    return OperationStarted(row.id, operation, row.node)


def kept_power(tx: Reader | Tx, row: Vm) -> str:
    """Return the desired power after a change of the VM. A guest that has shut itself down stays off."""
    has_shut_down = tx.one(
        "SELECT 1 FROM vm_found WHERE vm = ? AND generation = ? AND state = 'stopped' AND reason = 'shutdown'",
        (row.id, row.generation),
    )
    return "off" if has_shut_down else row.power


def complete_task(tx: Tx, vm: str, result: TaskResult) -> None:
    """End the task of a VM. If it has changed the VM, its operation ends when the node has applied the change."""
    row, stored = get_vm(tx, vm), _take_task(tx, vm)
    if stored is None:
        return
    task = decode_task(stored)
    if task.complete(tx, row, result):
        generation = row.generation + 1
        tx.execute("UPDATE vm SET power = ?, generation = ? WHERE id = ?", (task.next_power(tx, row), generation, vm))
        operations.change_subject(tx, stored.operation, vm, generation)
    else:
        operations.finish(tx, _subject(vm, stored.created_index), tx.index)


def cancel_task(
    tx: Tx, vm: str, code: str, problem: str, message: Message | None = None, *, undoes: bool = True
) -> None:
    """Fail the task of a VM, if it has one. ``message`` has code and values of ``problem``.

    Without ``undoes`` the rows stay as the task has left them, for a caller that replaces them.
    """
    row, stored = get_vm(tx, vm), _take_task(tx, vm)
    if stored is None:
        return
    if undoes:
        decode_task(stored).fail(tx, row, code, problem, message)
    operations.finish(
        tx, _subject(vm, stored.created_index), tx.index, code=code, problem=problem, problem_message=message
    )
    text = event_text("vm.task-failed", what=stored.kind, name=row.name, why=as_value(problem, message))
    tx.event("vm.task-failed", "vm", vm, text)


def hand_task_over(tx: Tx, row: Vm, node: str, problem: Message) -> None:
    """Give the task of a VM with shared disks to the node that takes it over, or fail it with ``problem``."""
    stored = _find_task(tx, row.id)
    if stored is None:
        return
    task = decode_task(stored)
    if not task.follows_takeover:
        rest = task.clean_up_elsewhere(tx, row)
        cancel_task(tx, row.id, "overtaken", problem.text, problem)
        if rest is not None:
            start_task(tx, row, rest)
    if remaining := _find_task(tx, row.id):
        operations.change_node(tx, remaining.operation, node)


def request_cancellation(tx: Tx, operation: str) -> bool:
    """Let a node give up the task of an operation. Returns false if there is none, or if it cannot be cancelled."""
    stored = tx.load_one(StoredTask, "SELECT * FROM vm_task WHERE operation = ? ORDER BY vm", (operation,))
    if stored is not None and not decode_task(stored).has_handler:
        others = tx.load(StoredTask, "SELECT * FROM vm_task WHERE instr(task, ?) ORDER BY vm", (stored.vm,))
        stored = next((other for other in others if decode_task(other).waiting_vm == stored.vm), None)
    if stored is None or not decode_task(stored).is_cancellable:
        return False
    tx.execute("UPDATE vm_task SET cancelled_by = ? WHERE vm = ? AND cancelled_by = ''", (sender_name(tx), stored.vm))
    _set_step(tx, stored.vm, message("step.cancelling"))
    return True


def discard_volume(tx: Tx, vm: Vm, disk: Disk) -> None:
    """Let a node delete the new volume of a task that has failed.

    The VM gets a new generation, which is part of the paths of new volumes, so that the next task cannot lose its own.
    """
    rows.discard_disk(tx, vm, disk)
    rows.next_generation(tx, vm.id, power=kept_power(tx, vm))


def get_running_task(tx: Tx, vm: str, node: str, index: int) -> Task:
    """Return the task that a node reports on. Raises an error if it has ended, or if another node sends the report."""
    nodes.require_own_node(tx, node)
    stored = _find_task(tx, vm)
    if stored is None or stored.created_index != index or get_vm(tx, vm).node != node:
        raise task_ended(vm)
    return decode_task(stored)


def update_task(tx: Tx, vm: str, task: Task) -> None:
    """Store other fields for the task of a VM, such as how far it has come."""
    tx.execute("UPDATE vm_task SET task = ? WHERE vm = ?", (msgspec.json.encode(task).decode(), vm))


def task_ended(vm: str) -> PreconditionFailed:
    """Return the error for a node that works on a task which the log no longer has."""
    return PreconditionFailed("generation-stale", phrase("the work on VM {vm} has ended already", vm=vm))


def _set_step(tx: Tx, vm: str, step: Message) -> None:
    stored = _find_task(tx, vm)
    if stored is not None:
        operations.set_step(tx, _subject(vm, stored.created_index), step)
        if other := decode_task(stored).waiting_vm:
            _set_step(tx, other, step)


def task_of(tx: Reader | Tx, vm: str) -> Task | None:
    """Return the task of a VM, or None."""
    stored = _find_task(tx, vm)
    return decode_task(stored) if stored else None


def _find_task(tx: Reader | Tx, vm: str) -> StoredTask | None:
    return tx.load_one(StoredTask, "SELECT * FROM vm_task WHERE vm = ?", (vm,))


def _take_task(tx: Tx, vm: str) -> StoredTask | None:
    stored = _find_task(tx, vm)
    tx.execute("DELETE FROM vm_task WHERE vm = ?", (vm,))
    return stored


@action(
    "POST /v1/vms/{vm}/task/report",
    permission="vm.report",
    summary="Report the beginning or the end of work on a VM",
    audit="report work on VM {vm}",
    response=dict[str, str],
    levels=(2, 3),
)
class ReportTask(Command, frozen=True, kw_only=True):
    """A node begins only after this entry. After a power failure, its own database may have a task that ended long
    ago, and a second revert would discard what the guest has written since."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    task: Annotated[int, field("Log index of the request.", ge=0)]
    result: Annotated[dict[str, Any] | None, field("What was done; null at the beginning.")] = None
    problem_code: Annotated[str, field("Error code, if it has failed.", max_length=64)] = ""
    problem: Annotated[str, field("Description of the problem.", max_length=1000)] = ""
    problem_message: Annotated[Message | None, field("Code and values of the problem.", since=2)] = None
    step: Annotated[Message | None, field("What the node is doing or waiting for.", since=2)] = None
    has_leftovers: Annotated[bool, field("The node could not remove what the work has left.", since=2)] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        task = get_running_task(tx, self.vm, self.node, self.task)
        if self.step is not None:
            _set_step(tx, self.vm, self.step)
        if self.has_leftovers:
            task.list_leftovers(tx, get_vm(tx, self.vm))
        if self.problem_code:
            cancel_task(tx, self.vm, self.problem_code, self.problem, self.problem_message)
        elif self.result is not None:
            complete_task(tx, self.vm, self.result)
        return {"vm": self.vm}
