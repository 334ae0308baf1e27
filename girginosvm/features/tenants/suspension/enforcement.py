"""Keeps suspended VMs off, whichever command has changed them.

A suspension sets the desired power to off and remembers the one before. So failover, warm standby, guest probes and
alerts see an ordinary stopped VM, and need not know of suspensions.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.errors import Problem
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import customer_of_vm
from girginosvm.features.vm.migration.reports import cancel_for_resumption
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.features.vm.vm.records import Vm, find_vm
from girginosvm.features.vm.vm.suspensions import Suspension, find_suspension, require_not_suspended
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx

SHUTDOWN_S: Final = 120
_POWER_COMMAND_VERSION: Final = 2


def check_changed_vms(tx: Tx, command: Command) -> None:
    """Begin, uphold or end the suspension of each VM that the command has touched."""
    for vm in tx.column("SELECT id FROM suspension_check ORDER BY id"):
        row, suspension = find_vm(tx, vm), find_suspension(tx, vm)
        if row is None:
            continue
        if suspension is None:
            if has_suspended_customer(tx, vm):
                begin(tx, row, is_own=False, reason="")
        elif suspension.is_own or has_suspended_customer(tx, vm):
            _uphold(tx, row, suspension, is_named=getattr(command, "vm", "") == vm)
        else:
            end(tx, row, suspension)
    tx.execute("DELETE FROM suspension_check WHERE true")


def has_suspended_customer(tx: Tx, vm: str) -> bool:
    """Return whether a VM belongs to a customer that is suspended."""
    customer = customer_of_vm(tx, vm)
    return customer is not None and customer.is_suspended


def begin(tx: Tx, vm: Vm, *, is_own: bool, reason: str) -> str:
    """Suspend a VM. Returns the operation that shuts it down, or an empty text if it needs none."""
    resumes = tasks.kept_power(tx, vm) == "on"
    tx.insert("vm_suspension", vm=vm.id, is_own=int(is_own), reason=reason, at_ms=tx.log_time_ms, resumes=int(resumes))
    if vm.deletion or (vm.power == "off" and (vm.stop_mode == "force" or not tasks.has_guest(tx, vm.id))):
        return ""
    if vm.created_index == tx.index:  # the operation of its creation continues
        _keep_off(tx, vm, tx.log_time_ms)
        return ""
    with tx.as_version(_POWER_COMMAND_VERSION):
        return StopVm(vm=vm.id, force=True, after_s=SHUTDOWN_S).apply(tx).operation


def end(tx: Tx, vm: Vm, suspension: Suspension) -> str:
    """End the suspension of a VM. Returns the operation that starts it, or an empty text if it stays off.

    A start that is refused is only logged, so that one VM cannot keep its whole customer suspended.
    """
    tx.execute("DELETE FROM vm_suspension WHERE vm = ?", (vm.id,))
    if vm.deletion or not suspension.resumes:
        return ""
    try:
        with tx.savepoint(), tx.as_version(_POWER_COMMAND_VERSION):
            cancel_for_resumption(tx, vm.id)
            return StartVm(vm=vm.id).apply(tx).operation
    except Problem as problem:
        tx.event("vm.resume-failed", "vm", vm.id, event_text("vm.resume-failed", name=vm.name, why=problem.detail))
        return ""


def _uphold(tx: Tx, vm: Vm, suspension: Suspension, *, is_named: bool) -> None:
    """Refuse a user's command that names the VM and has switched it on.

    A node's report is accepted, and so is a command for the whole cluster, such as the confirmation of a restore.
    Their start waits for the end of the suspension.
    """
    if vm.power == "on":
        if is_named and tx.actor.kind != "node":
            require_not_suspended(tx, vm)
        tx.execute("UPDATE vm_suspension SET resumes = 1 WHERE vm = ?", (vm.id,))
        _keep_off(tx, vm, suspension.at_ms)
    elif vm.stop_mode != "force" and not 0 < vm.stop_by_ms <= _deadline_ms(suspension.at_ms):
        rows.update_vm(tx, vm.id, stop_by_ms=_deadline_ms(suspension.at_ms))  # a later `vm stop` gains no time


def _keep_off(tx: Tx, vm: Vm, suspended_at_ms: int) -> None:
    rows.next_generation(tx, vm.id, power="off", stop_mode="graceful", stop_by_ms=_deadline_ms(suspended_at_ms))


def _deadline_ms(suspended_at_ms: int) -> int:
    return suspended_at_ms + SHUTDOWN_S * 1000


def forget_reason(tx: Tx, vm: str) -> None:
    """Keep a VM suspended that leaves its customer, but without the reason, which is about that customer."""
    tx.execute("UPDATE vm_suspension SET reason = '' WHERE vm = ?", (vm,))


def store_brought_row(tx: Tx, row: Row) -> None:
    """Keep a VM suspended whose node joins. If its customer is not suspended here, the suspension becomes its own."""
    is_own = row["is_own"] or not has_suspended_customer(tx, row["vm"])
    tx.insert("vm_suspension", **(row | {"is_own": int(is_own)}))
    tx.execute("INSERT INTO suspension_check VALUES (?) ON CONFLICT DO NOTHING", (row["vm"],))


class SavedSuspension(msgspec.Struct, frozen=True):
    """A VM's own suspension in its backup. That of its customer follows from the customer."""

    reason: Annotated[str, msgspec.Meta(max_length=4000)]
    at_ms: Annotated[int, msgspec.Meta(lt=2**47)]
    resumes: bool


def store_saved(tx: Tx, vm: str, saved: SavedSuspension) -> Message:
    """Suspend a restored VM whose original was suspended, and return a remark that says so."""
    values = (vm, saved.reason, min(saved.at_ms, tx.log_time_ms), saved.resumes)
    tx.execute("INSERT OR REPLACE INTO vm_suspension VALUES (?, 1, ?, ?, ?)", values)
    tx.execute("INSERT INTO suspension_check VALUES (?) ON CONFLICT DO NOTHING", (vm,))
    return phrase("it is suspended, as it was before; girginosvm vm unsuspend ends that")
