"""Ends pauses and checks saved memory, whichever command has changed the VM."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.pause import saved_memory
from girginosvm.features.vm.pause.records import Pause, find_hibernation, find_pause
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.records import Vm, find_observed, find_vm
from girginosvm.state.tx import Tx

# The kinds of operations that end the guest, and so its pause.
_REPLACES_GUEST: Final = frozenset(("vm.revert", "vm.rebuild", "vm.replicated-rebuild", "vm.restore-in-place"))
# The kinds of tasks in which the guest takes no part. For others it has to answer, or to give a device up.
_WITHOUT_GUEST: Final = saved_memory.HARMLESS_WORK | {"vm.snapshot-drop", "vm.disk-resize", "vm.replicated-disk-resize"}


def check_changed_vms(tx: Tx, command: Command) -> None:
    """Uphold or end the pause or the hibernation of each VM that the command has touched."""
    for noted in tx.all("SELECT * FROM pause_check ORDER BY id"):
        if (row := find_vm(tx, noted["id"])) is None:
            continue
        if pause := find_pause(tx, row.id):
            _check_pause(tx, row, pause, has_moved=bool(noted["has_moved"]))
        if (saved := find_hibernation(tx, row.id)) and saved.generation and not row.deletion:
            saved_memory.check(tx, row, saved)
    tx.execute("DELETE FROM pause_check WHERE true")


def _check_pause(tx: Tx, vm: Vm, pause: Pause, *, has_moved: bool) -> None:
    task, found = tasks.task_of(tx, vm.id), find_observed(tx, vm.id)
    if vm.power == "off" or vm.reboots != pause.reboots or (task and task.kind in _REPLACES_GUEST):
        end_pause(tx, vm.id)
    elif found is not None and found.state in ("stopped", "crashed") and not (task and task.kind == "vm.hibernate"):
        _leave_off(tx, vm, is_failover=found.reason == "host failed")
    elif task and task.kind not in _WITHOUT_GUEST and not tx.actor.is_node:
        detail = phrase("VM {name} is paused, and this change needs a running guest", name=vm.name)
        raise Conflict("vm-paused", detail, hint=f"girginosvm vm resume {vm.name}")
    elif has_moved:
        tx.execute("UPDATE vm_pause SET moved_generation = ? WHERE vm = ?", (vm.generation, vm.id))


def _leave_off(tx: Tx, vm: Vm, *, is_failover: bool) -> None:
    """Keep a VM off whose paused guest has ended. A boot would let it do what its user wanted to prevent."""
    end_pause(tx, vm.id)
    if is_failover:  # the operation of the failover waits for this generation
        rows.update_vm(tx, vm.id, power="off")
    else:
        rows.next_generation(tx, vm.id, power="off", stop_mode="", stop_by_ms=0)
    code = "vm.left-off.failover" if is_failover else "vm.left-off"
    tx.event("vm.left-off", "vm", vm.id, event_text(code, name=vm.name))


def end_pause(tx: Tx, vm: str) -> None:
    """Let the guest of a VM continue at its next generation."""
    tx.execute("DELETE FROM vm_pause WHERE vm = ?", (vm,))


def give_way(tx: Tx, vm: str, kind: str) -> None:
    """End the pause of a VM that is started, stopped or deleted."""
    if kind in ("vm.start", "vm.stop", "vm.destroy"):
        end_pause(tx, vm)


def store_brought_pause(tx: Tx, row: dict[str, Any]) -> None:
    """Keep a VM paused whose node joins. Its reboots are counted anew in this cluster."""
    tx.insert("vm_pause", **row | {"reboots": tx.value("SELECT reboots FROM vm WHERE id = ?", (row["vm"],))})
