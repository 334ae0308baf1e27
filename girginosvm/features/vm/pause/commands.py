"""Commands that pause, resume and hibernate VMs."""

from typing import Annotated, Final

from girginosvm.core.access import TENANT_KIND, Role
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import VmRef, field
from girginosvm.core.guests.pauses import pause_kind
from girginosvm.core.host.vm_types import UNFINISHED_MEMORY
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.features.vm.pause import saved_memory
from girginosvm.features.vm.pause.records import find_pause, is_hibernated
from girginosvm.features.vm.pause.upkeep import end_pause
from girginosvm.features.vm.snapshot.commands import plan_saved_memory
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.capacity import require_space
from girginosvm.features.vm.vm.records import Vm, find_observed
from girginosvm.features.vm.vm.service import get_vm, request_change, require_not_migrating, skip_reboots
from girginosvm.features.vm.vm.suspensions import require_not_suspended
from girginosvm.state.tx import Tx

_BY_USER: Final = "user"  # the reason of a pause that was requested


def _is_operator(tx: Tx) -> bool:
    return tx.actor.kind != TENANT_KIND and tx.actor.role is not Role.BILLING


def _start_hint(row: Vm) -> Message:
    return phrase("start it: girginosvm vm start {name}", name=row.name)


def _paused_otherwise(row: Vm, reason: str) -> Conflict:
    detail = phrase("VM {name} is paused, but not by a user ({why})", name=row.name, why=reason)
    if pause_kind(reason) == "chosen":
        return Conflict("vm-paused", detail, hint=_start_hint(row))
    return Conflict("vm-paused", detail, hint=phrase("girginosvm vm show {name} says why", name=row.name))


def _require_guest(tx: Tx, row: Vm) -> None:
    """Raise Conflict unless a VM is to be on, and its guest runs or was paused on request."""
    found = find_observed(tx, row.id)
    if row.power != "on" or found is None or found.state not in ("running", "paused"):
        raise Conflict("vm-off", phrase("VM {name} is not running", name=row.name), hint=_start_hint(row))
    if found.state == "paused" and found.reason != _BY_USER:
        raise _paused_otherwise(row, found.reason)


@action(
    "POST /v1/vms/{vm}/pause",
    cli="vm pause",
    permission="vm.power",
    summary="Pause a VM; it keeps its memory",
    audit="pause VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(5,),
)
class PauseVm(Command, frozen=True, kw_only=True):
    """The guest's processors stop until `vm resume`. The VM stays on its node, stays protected, is billed as running,
    and stays paused in a migration. If its host fails or reboots, the memory is lost and the VM stays off."""

    vm: VmRef

    def apply(self, tx: Tx) -> OperationStarted:
        row = tasks.get_idle_vm(tx, self.vm)
        _require_guest(tx, row)
        if find_pause(tx, row.id) is None:
            tx.insert("vm_pause", vm=row.id, by_operator=int(_is_operator(tx)), reboots=row.reboots, moved_generation=0)
        return request_change(tx, row, "vm.pause", power="on")


@action(
    "POST /v1/vms/{vm}/resume",
    cli="vm resume",
    permission="vm.power",
    summary="Let a paused VM continue",
    audit="resume VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(5,),
)
class ResumeVm(Command, frozen=True, kw_only=True):
    """Ends only the pause of `vm pause`. A guest that a full disk, a migration or a fault has paused stays paused.
    A hibernated VM continues with `vm start`."""

    vm: VmRef

    def apply(self, tx: Tx) -> OperationStarted:
        row, found = get_vm(tx, self.vm, allow_deleting=False), find_observed(tx, self.vm)
        require_not_suspended(tx, row)
        require_not_migrating(tx, row)
        if node := nodes.unreachable_name(tx, row.node):  # the VM may be recovered elsewhere before that node returns
            raise tasks.node_unreachable(row, node)
        if is_hibernated(tx, row.id):
            raise Conflict(
                "vm-off", phrase("VM {name} is hibernated, not paused", name=row.name), hint=_start_hint(row)
            )
        reason = found.reason if found and found.state == "paused" else ""
        if find_pause(tx, row.id) is None:
            if reason:
                raise _paused_otherwise(row, reason)
            _require_guest(tx, row)
            return OperationStarted(row.id, "", row.node)
        if reason and pause_kind(reason) in ("fault", "crash"):
            raise _paused_otherwise(row, reason)
        end_pause(tx, row.id)
        return request_change(tx, row, "vm.resume", power="on")


def _pool_for_memory(tx: Tx, row: Vm) -> Pool:
    """Return the pool for the memory of a VM. Raises Conflict where a snapshot with memory is refused, too."""
    try:
        return plan_saved_memory(tx, row, instead=phrase("shut it down: girginosvm vm stop {name}", name=row.name))
    except Conflict as refusal:
        raise Conflict("hibernation-unsupported", refusal.cause, hint=refusal.hint_message or refusal.hint) from None


class HibernateTask(tasks.Task, frozen=True, kw_only=True):
    """Saves the memory of a guest to ``path``, and ends the guest."""

    kind = "vm.hibernate"
    is_cancellable = True
    refuses_use = True

    path: str

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        sql = "UPDATE vm_hibernation SET generation = ?, fingerprint = ? WHERE vm = ?"
        tx.execute(sql, (vm.generation + 1, saved_memory.fingerprint(tx, vm), vm.id))
        rows.assume_state(tx, vm.id, "stopped", "saved")
        skip_reboots(tx, vm.id)
        tx.event("vm.hibernated", "vm", vm.id, event_text("vm.hibernated", name=vm.name))
        return True

    def next_power(self, tx: Tx, vm: Vm) -> str:
        return "off"

    def cancel(self, tx: Tx, vm: Vm) -> None:
        """Let the node delete the files. A failover ends the task without the node that has written them."""
        saved_memory.release(tx, vm, ("", UNFINISHED_MEMORY))


@action(
    "POST /v1/vms/{vm}/hibernate",
    cli="vm hibernate",
    permission="vm.power",
    summary="Save the memory of a VM and stop it; the next start continues",
    audit="hibernate VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(5,),
    examples=("girginosvm vm hibernate web01", "girginosvm vm hibernate web01 --discard-memory"),
)
class HibernateVm(Command, frozen=True, kw_only=True):
    """The memory is written to a storage pool of the VM's node. Until `vm start`, the disks, the hardware and the node
    of the VM cannot change. Backups and snapshots work, and are crash-consistent."""

    vm: VmRef
    discard_memory: Annotated[
        bool, field("Delete the saved memory of a hibernated VM. Its next start is a boot, as after a power failure.")
    ] = False

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm(tx, self.vm, allow_deleting=False)
        if self.discard_memory:
            return self._discard(tx, row)
        if row.power == "off" and is_hibernated(tx, row.id):
            return OperationStarted(row.id, "", row.node)
        _require_guest(tx, tasks.get_own_vm(tx, row.id))
        pool = _pool_for_memory(tx, row)
        clear_text.note_copy(tx, row.id, clear_text.MEMORY, [pool.id])
        require_space(tx, row.node, pool.id, row.memory_bytes)
        saved_memory.release(tx, row)  # a guest that has just continued may not have been reported yet
        task = HibernateTask(path=f"{pool.path}/{row.id}-{tx.new_id()}.memory")
        tx.insert(
            "vm_hibernation",
            vm=row.id,
            by_operator=int(_is_operator(tx)),
            node=row.node,
            pool=pool.id,
            path=task.path,
            size_bytes=row.memory_bytes,
            generation=0,
            fingerprint="",
            processor=processors.encode_guest(processors.guest_processor(tx, row)),
        )
        return tasks.start_task(tx, row, task)

    def _discard(self, tx: Tx, row: Vm) -> OperationStarted:
        if not is_hibernated(tx, row.id):
            raise Conflict("vm-not-hibernated", phrase("VM {name} has no saved memory to discard", name=row.name))
        saved_memory.discard(tx, row, "asked")
        return OperationStarted(row.id, "", row.node)
