"""Decides whether the saved memory of a hibernated VM still fits, and discards it.

A guest that continues on disks which have changed destroys its file systems. So this module lists what is harmless for
saved memory. All other work on the VM, and every other change of its disks or hardware, needs the memory discarded.
"""

from __future__ import annotations

import hashlib
from typing import Final

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.core.guests.pauses import ENDED_WITHOUT_SAVING
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.nesting import has_withdrawn_nesting
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.passthrough.records import mappings_of
from girginosvm.features.vm.pause.records import Hibernation, find_hibernation, hibernated_error
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Vm, disks_of, find_observed, find_vm, nics_of
from girginosvm.state.tx import Tx

# The kinds of operations that write nothing which the guest can see. ``vm.set`` is judged by what it changes.
HARMLESS_WORK: Final = frozenset(
    {
        *("vm.start", "vm.stop", "vm.destroy", "vm.hibernate", "vm.set", "firewall.set", "address.announce"),
        *("vm.backup", "vm.backup-delete", "vm.backup-verify", "vm.restore-test", "vm.drill"),
        *("vm.snapshot", "vm.snapshot-delete", "vm.copy", "vm.export", "vm.image"),
    }
)
_HARMLESS_OPTIONS: Final = ("limits", "throttled_mbit_s", "plan", "is_nesting_of_plan")


def new_work(tx: Tx, vm: str) -> list[str]:
    """Return the kinds of the operations that this log entry has started for a VM, except a new standby copy."""
    return tx.column(
        "SELECT kind FROM operation WHERE subject_id >= ?1 AND subject_id < ?1 || '0' "
        "AND subject_id <> ?1 || ' copy' AND +created_index = ?2 ORDER BY id",
        (vm, tx.index),
    )


def fingerprint(tx: Tx, vm: Vm) -> str:
    """Return a text that stays the same as long as a VM keeps its node, its disks and its hardware."""
    chosen = processors.get_settings(tx, vm.id)
    parts = (
        (vm.node, vm.vcpu, vm.memory_bytes, vm.firmware, vm.ssh_keys, chosen.cpu_model, chosen.machine_type),
        [(disk.n, disk.path, disk.format, disk.size_bytes) for disk in disks_of(tx, vm.id)],
        [(nic.n, nic.network, nic.mac, nic.address) for nic in nics_of(tx, vm.id)],
        get_options(tx, vm.id).without(_HARMLESS_OPTIONS),
        list(mappings_of(tx, vm.id)),
    )
    return hashlib.sha256(msgspec.json.encode(parts)).hexdigest()


def check(tx: Tx, vm: Vm, saved: Hibernation) -> None:
    """Refuse the running command if it outdates saved memory. Forget the memory when the guest runs again.

    What the cluster has done by itself, such as a failover, cannot be refused. The memory is discarded then.
    """
    found = find_observed(tx, vm.id)
    has_work = not HARMLESS_WORK.issuperset(new_work(tx, vm.id))
    if has_work or fingerprint(tx, vm) != saved.fingerprint:
        if not tx.actor.is_node or (has_work and vm.node == saved.node):
            raise hibernated_error(vm.name)
        discard(tx, vm, "moved" if vm.node != saved.node else "changed")
    elif found and found.state in ("stopped", "crashed") and found.reason in ENDED_WITHOUT_SAVING:
        discard(tx, vm, "ran")
    elif found and found.state == "running" and found.generation >= saved.generation:
        if found.reason == "booted":
            discard(tx, vm, "unused")
        else:  # its node has deleted the file before it let the guest continue
            tx.execute("DELETE FROM vm_hibernation WHERE vm = ?", (vm.id,))
            tx.event("vm.continued", "vm", vm.id, event_text("vm.continued", name=vm.name))


def discard(tx: Tx, vm: Vm, why: str) -> None:
    """Let the next start of a hibernated VM be a boot. ``why`` is the variant of the event."""
    release(tx, vm)
    if vm.power == "on" and why == "asked":  # a start that the memory has kept from succeeding is tried again at once
        rows.next_generation(tx, vm.id)
    tx.event("vm.memory-discarded", "vm", vm.id, event_text(f"vm.memory-discarded.{why}", name=vm.name))


def release(tx: Tx, vm: Vm, suffixes: tuple[str, ...] = ("",)) -> None:
    """Forget the saved memory of a VM, and let its node delete the files whose paths end with these suffixes."""
    saved = find_hibernation(tx, vm.id)
    tx.execute("DELETE FROM vm_hibernation WHERE vm = ?", (vm.id,))
    if saved is None or not tx.one("SELECT 1 FROM node WHERE id = ?", (saved.node,)):
        return
    for path in (saved.path + suffix for suffix in suffixes):
        size_bytes = saved.size_bytes if path == saved.path else 0
        storage.insert_retained_disk(
            tx, saved.node, path, pool=saved.pool, size_bytes=size_bytes, image="", vm_name=vm.name, vm=""
        )
        storage.purge_disk(tx, saved.node, path)


def discard_for_next_customer(tx: Tx, vm: str) -> None:
    """Discard the memory of a VM that leaves its customer. Raises Conflict while the memory is being saved."""
    row, saved = find_vm(tx, vm), find_hibernation(tx, vm)
    if row is not None and saved is not None:
        if not saved.generation:
            detail = phrase("VM {name} is being hibernated", name=row.name)
            raise Conflict("vm-busy", detail, hint="girginosvm operation list")
        discard(tx, row, "customer")


def check_request(tx: Tx, vm: str, kind: str) -> None:
    """Refuse a start that would bring nested virtualization back to a VM which may no longer use it."""
    saved = find_hibernation(tx, vm) if kind == "vm.start" else None
    guest = processors.decode_guest(saved.processor) if saved else None
    if guest and (row := find_vm(tx, vm)) and has_withdrawn_nesting(tx, vm, guest):
        detail = phrase("the saved guest has nested virtualization, which VM {name} may no longer use", name=row.name)
        raise Conflict("vm-hibernated", detail, hint=f"girginosvm vm hibernate {row.name} --discard-memory")
