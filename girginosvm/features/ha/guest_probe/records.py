"""The probed VMs as records, and the functions that load them."""

from __future__ import annotations

from typing import Final

from girginosvm.features.replication.protection.service import PROTECTIONS
from girginosvm.features.shared import activity
from girginosvm.state.records import Database, Record

_PROBED: Final = f"""SELECT p.*, vm.name, vm.node, vm.generation,
  EXISTS (SELECT 1 FROM {PROTECTIONS} WHERE vm = vm.id) AS prepared,
  vm.power = 'on' AND vm.doomed = ''
    AND EXISTS (SELECT 1 FROM vm_found f WHERE f.vm = vm.id AND f.state = 'running' AND f.generation = vm.generation)
    AND NOT {activity.has_work("vm.id", *activity.CHANGES)} AS undisturbed
FROM guest_probe p JOIN vm ON vm.id = p.vm"""


class ProbedVm(Record, frozen=True, kw_only=True):
    """A VM with a probe. ``undisturbed``: it runs, and no request, task or migration is at work on it."""

    vm: str
    name: str
    node: str
    generation: int
    probe: str  # agent, or tcp:PORT
    state: str
    held_until_ms: int
    unanswered_at_ms: int
    hung_at_ms: int
    prepared: bool
    undisturbed: bool

    @property
    def port(self) -> int:
        """The TCP port, or 0 if the guest agent is probed."""
        return int(self.probe.partition(":")[2] or 0)


def find_probed(db: Database, vm: str) -> ProbedVm | None:
    """Return the VM with this ID if it has a probe."""
    return db.load_one(ProbedVm, _PROBED + " WHERE p.vm = ?", (vm,))


def probed_on(db: Database, node: str) -> list[ProbedVm]:
    """Return the VMs of a node that have a probe."""
    return db.load(ProbedVm, _PROBED + " WHERE vm.node = ? ORDER BY p.vm", (node,))
