"""Predicts how much of a new size the running guest of a VM gets at once."""

from __future__ import annotations

from typing import NamedTuple

from girginosvm.features.cluster.processor.service import guest_processor
from girginosvm.features.vm.vm.desired_state import RunningGuest, VmSize, decode_running_guest
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.tx import Tx


class Growth(NamedTuple):
    """Whether the guest gets anything now, and whether its size or an earlier change still waits for a restart then."""

    adds_hardware: bool
    needs_restart: bool


def predict_growth(tx: Tx, vm: Vm, wanted: VmSize) -> Growth | None:
    """Return what becomes of the guest of a VM that still has its old size, or None if there is none with headroom.

    No node reports headroom below feature level 3.
    """
    processor = guest_processor(tx, vm)
    if processor is None or (headroom := processor.headroom) is None:
        return None
    waiting = decode_running_guest(tx.value("SELECT guest FROM vm_restart WHERE vm = ?", (vm.id,)) or "")
    guest = waiting or RunningGuest(vm.vcpu, vm.memory_bytes, ())
    reached = VmSize(
        headroom.reachable_vcpu(guest.vcpu, wanted.vcpu),
        headroom.reachable_memory(guest.memory_bytes, wanted.memory_bytes),
    )
    return Growth(
        adds_hardware=reached != VmSize(guest.vcpu, guest.memory_bytes),
        needs_restart=reached != wanted or not {"vcpu", "memory"}.issuperset(guest.changes),
    )
