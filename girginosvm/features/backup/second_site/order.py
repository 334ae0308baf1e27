"""The options of a restore of all VMs, and how it begins with one VM."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import Conflict, Problem
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.lines import Lines
from girginosvm.features.backup.second_site.absent_vms import Source, choose_way, to_request
from girginosvm.features.backup.second_site.records import Mapping
from girginosvm.features.backup.vm_backup.records import get_backup
from girginosvm.features.backup.vm_restore.assignment import Assignment
from girginosvm.features.backup.vm_restore.from_disks import ReturnPlan, return_from_disks
from girginosvm.features.backup.vm_restore.in_place import plan_in_place
from girginosvm.features.backup.vm_restore.new_vm_plan import NewVmPlan, plan_new_vm
from girginosvm.features.backup.vm_restore.request import RestoreRequest, RestoreStarted
from girginosvm.features.backup.vm_restore.service import start_restore
from girginosvm.features.vm.vm.records import find_vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


class Step(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What the plan has decided for one VM. It has no ``assignment`` before feature level 5, or ``in_place``."""

    source: Source
    assignment: Assignment | None = None
    in_place: bool = False
    stays_off: bool = False

    @property
    def displaces(self) -> tuple[str, ...]:
        """The IDs of the VMs that are deleted before this one is restored."""
        return self.assignment.displaces if self.assignment else ()


class RestoreOrder(Mapping, frozen=True, kw_only=True, tag="restore"):
    """What a batch does with each of its VMs."""

    destination: str
    start: bool = False
    before_ms: int = 0
    despite_disks: bool | msgspec.UnsetType = msgspec.UNSET  # it is stored only if it is set

    def begin(self, tx: Tx, vm: str, step: Step | None) -> RestoreStarted:
        """Begin the restore of one VM."""
        step = step or Step(source=Source(self.destination))
        for each in () if step.in_place else (vm, *step.displaces):
            # The VM itself would get a copy. Another one that it has displaced may be back, with what is its own.
            if (present := find_vm(tx, each)) and (each == vm or present.deletion):
                raise Conflict("vm-brought", phrase("VM {name} is already in the cluster", name=present.name))
        if step.assignment:  # from now on, no other VM makes way
            displaces = tuple(each for each in step.displaces if each == vm)
            step = replace(step, assignment=replace(step.assignment, displaces=displaces))
        way, start = self._way(tx, Lines(tx, self.before_ms), vm, step), self.start and not step.stays_off
        if isinstance(way, ReturnPlan):
            return return_from_disks(tx, way, start=start)
        return start_restore(tx, replace(way, start=way.start and start))

    def foresee(self, db: Reader | Tx, lines: Lines, vm: str, step: Step) -> ReturnPlan | NewVmPlan | Problem | None:
        """Return the plan of a VM, or why it could not return, apart from a lack of room; None if it is in place."""
        try:
            way = self._way(db, lines, vm, step)
            if isinstance(way, ReturnPlan):
                return way
            if not step.in_place:
                return plan_new_vm(db, get_backup(db, way.backup), way)
            plan_in_place(db, get_backup(db, way.backup), way)
        except Problem as problem:
            return problem
        return None

    def _way(self, db: Reader | Tx, lines: Lines, vm: str, step: Step) -> ReturnPlan | RestoreRequest:
        if step.in_place:
            return replace(to_request(db, lines, vm, step.source, self), replace=True, networks={})
        # The disks that a replaced VM leaves in shared pools are the old ones.
        despite_disks = bool(self.despite_disks or self.before_ms or vm in step.displaces)
        return choose_way(db, lines, vm, step.source, self, step.assignment, despite_disks=despite_disks)
