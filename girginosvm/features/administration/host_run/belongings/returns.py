"""Tells the VMs that a host can expect back from those that stay away."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.host_run.records import Turn, vms_away
from girginosvm.features.administration.host_run.responses import VmAway
from girginosvm.features.cluster.node.records import cordons_of
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.vm.migration.evacuation_status import EvacuatedVm
from girginosvm.features.vm.migration.planning.way_back import lasting_obstacle
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database

_WITHOUT_GUEST: Final = ("vm-off", "vm-paused", "vm-stopping")


def takes_vms_back(db: Database, node: str) -> bool:
    """Return whether no user keeps the VMs of a node away. The cordon of a shutdown ends soon after the boot."""
    return all(cordon.holder == "shutdown" for cordon in cordons_of(db, node))


def is_returning(vm: EvacuatedVm) -> bool:
    """Return whether a VM returns by waiting."""
    return vm.state == "away" and (not vm.code or bool(vm.retry_at))


def is_refused_for_now(vm: EvacuatedVm) -> bool:
    """Return whether the return of a VM is refused. The next report of a node may end that."""
    return vm.state == "away" and not is_returning(vm) and vm.code not in _WITHOUT_GUEST


def staying_away(reader: Reader, turn: Turn) -> Iterator[VmAway]:
    """Yield the VMs that a host has not got back in its turn, unless they have moved or were deleted since."""
    for vm, node in vms_away(turn).items() if turn.step == "done" else ():
        row = reader.load_one(Vm, "SELECT * FROM vm WHERE id = ? AND node = ?", (vm, node))
        if row and node != turn.node:
            why, place = _why_away(reader, row, turn), node_name(reader, node)
            yield VmAway(name=row.name, id=vm, home=turn.name, node=place, why=why.text, why_said=why)


def _why_away(reader: Reader, row: Vm, turn: Turn) -> Message:
    if reader.one("SELECT 1 FROM vm_home WHERE vm = ? AND node = ?", (row.id, turn.node)):
        return phrase(
            "the VM returns as soon as it can; girginosvm node maintenance status {node} says why it has not "
            "returned yet",
            node=turn.name,
        )
    return lasting_obstacle(reader, row, turn.node) or phrase("the VM does not return automatically")
