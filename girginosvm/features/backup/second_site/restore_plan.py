"""Plans the restore of many VMs together (ADR 0130). Changes nothing.

The command, its dry run and the state of a second site all ask ``plan_restores``.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import Conflict, NotFound, Problem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.lines import Lines, NewestBackup
from girginosvm.features.backup.destination.state import failing_destinations
from girginosvm.features.backup.second_site import existing_vms
from girginosvm.features.backup.second_site.absent_vms import newest_backup
from girginosvm.features.backup.second_site.claims import Claim, Claims, last_identity
from girginosvm.features.backup.second_site.known_vms import KnownVm, known_vms
from girginosvm.features.backup.second_site.later_settings import later_settings
from girginosvm.features.backup.second_site.order import RestoreOrder, Step
from girginosvm.features.backup.second_site.records import is_named
from girginosvm.features.backup.vm_backup.records import get_backup
from girginosvm.features.backup.vm_restore.assignment import Assignment
from girginosvm.features.network.network.leases import former
from girginosvm.features.network.network.records import Network
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

Action = Literal["restore", "replace", "left-out", "deleted", "present"]
_NAME_LENGTH: Final = 54  # leaves room for a hyphen and the beginning of the ID


class PlannedVm(msgspec.Struct, frozen=True, kw_only=True):
    """``step`` is None for a VM that is left out. ``refusal``: why a wanted VM cannot be restored."""

    vm: KnownVm
    action: Action
    backup: NewestBackup | None
    step: Step | None = None
    refusal: Problem | None = None
    remarks: tuple[Message, ...] = ()
    needs_address: bool = False

    @property
    def name(self) -> str:
        """The name that the VM gets."""
        return self.step.assignment.name if self.step and self.step.assignment else self.vm.name


class Plan(msgspec.Struct, frozen=True):
    """``vms`` are by name. ``addresses`` has all that the VMs had, also the VMs that are not restored now.

    ``refusal``: why a VM that the user has named would be missing afterwards.
    """

    vms: list[PlannedVm]
    addresses: list[tuple[Network, str]] = []
    refusal: Problem | None = None

    @property
    def wanted(self) -> list[PlannedVm]:
        """The VMs to restore, in their order. New addresses are given when all old ones are back."""
        steps = [(each, each.step) for each in self.vms if each.step]
        return [each for each, _ in sorted(steps, key=lambda pair: (pair[0].needs_address, bool(pair[1].displaces)))]


def _one_by_one(db: Reader | Tx, order: RestoreOrder, only: Sequence[str] = (), *, may_replace: bool = False) -> Plan:
    """Before feature level 5, each VM gets what is free when its turn comes."""
    lines = Lines(db, order.before_ms)
    return Plan(
        [
            PlannedVm(
                vm=vm,
                action="left-out" if vm.is_left_out else "restore",
                backup=newest_backup(lines, vm.id, vm.source, order),
                step=None if vm.is_left_out else Step(source=vm.source),
            )
            for vm in known_vms(db, lines, order.destination, order)
            if not only or is_named(only, vm.id, vm.name, vm.project)
        ]
    )


@since(level=5, before=_one_by_one)
def plan_restores(db: Reader | Tx, order: RestoreOrder, only: Sequence[str] = (), *, may_replace: bool = False) -> Plan:
    """Return the plan for all VMs, or for those in ``only``. The others keep their claims, for a later restore."""
    return _Planner(db, order, only, may_replace=may_replace).plan()


class _Planner:
    """A living VM comes before a deleted one, and then the VM of which the cluster has the newer knowledge."""

    def __init__(self, db: Reader | Tx, order: RestoreOrder, only: Sequence[str], *, may_replace: bool) -> None:
        self._db, self._order, self._only, self._may_replace = db, order, frozenset(only), may_replace
        self._lines, self._claims, self._failing = Lines(db, order.before_ms), Claims(db), failing_destinations(db)
        self._vms = {vm.id: vm for vm in known_vms(db, self._lines, order.destination, order)}
        self._identities = {vm.id: last_identity(db, self._lines, vm, order) for vm in self._vms.values()}
        self._last_ms = max((identity.at_ms for identity in self._identities.values()), default=0)
        self._ranked = sorted(
            self._vms.values(), key=lambda vm: (bool(vm.deleted_at_ms), -self._identities[vm.id].at_ms, vm.id)
        )
        # For each claim of a VM, the ID of the VM that gets the thing.
        self._owners = {
            vm.id: {claim: self._claims.take(claim, vm.id) for claim in self._identities[vm.id].claims(order)}
            for vm in self._ranked
        }
        self._displaced: dict[str, KnownVm] = {}  # for each VM that has to make way, the VM for which it does
        self._to_plan_again: list[str] = []

    def plan(self) -> Plan:
        """A VM that another one displaces is planned again, and may then displace further VMs."""
        planned = {vm.id: self._plan_vm(vm) for vm in self._ranked if self._is_chosen(vm)}
        while self._to_plan_again:
            vm = self._vms[self._to_plan_again.pop()]
            if vm.id not in planned or ((step := planned[vm.id].step) is None or step.in_place):
                planned[vm.id] = self._plan_vm(vm)
        claims = (claim for owners in self._owners.values() for claim in owners if claim.kind == "address")
        addresses = [(network, claim.text) for claim in claims if (network := self._claims.network(claim.scope))]
        vms = [planned[vm] for vm in self._vms if vm in planned]
        refusals = (self._find_omission(text, vms) for text in sorted(self._only))
        return Plan(vms, addresses, next(filter(None, refusals), None))

    def _find_omission(self, text: str, vms: list[PlannedVm]) -> Problem | None:
        """Return why one entry of ``only`` fits no VM, or VMs of several projects. A VM that exists needs nothing."""
        named = [each for each in vms if self._has_name(each.vm, (text,))]
        projects = sorted({each.vm.project for each in named if each.action != "deleted"})
        if len(projects) > 1:
            names = ", ".join(f"{project}/{text}" for project in projects[:10])
            detail = phrase("several projects have a VM named {name}: {names}", name=text, names=names)
            hint = phrase("add the project, as in {project}/{name}, or use the ID", project=projects[0], name=text)
            return Conflict("vm-ambiguous", detail, hint=hint)
        if any(each.action != "deleted" or each.vm.here for each in named):
            return None
        if named:
            time = rfc3339(named[0].vm.deleted_at_ms)
            detail = phrase("--vm names VM {name}, which was deleted at {time}", name=text, time=time)
            return NotFound("vm-backup-missing", detail, hint=phrase("to restore deleted VMs, add --with-deleted"))
        if self._db.one("SELECT 1 FROM vm WHERE ? IN (id, name, lower(project) || '/' || name)", (text,)):
            return None
        detail = phrase("--vm names VM {name}, which is not among the VMs that this command restores", name=text)
        return NotFound("vm-backup-missing", detail, hint=f"girginosvm vm backup list {text}")

    def _is_named(self, vm: KnownVm) -> bool:
        return self._has_name(vm, self._only)

    def _has_name(self, vm: KnownVm, texts: Collection[str]) -> bool:
        names = (vm.name, self._identities[vm.id].name, *([vm.here.name] if vm.here else []))
        return any(is_named(texts, vm.id, name, vm.project) for name in names)

    def _is_chosen(self, vm: KnownVm) -> bool:
        return vm.is_asked and (not self._only or self._is_named(vm))

    def _plan_vm(self, vm: KnownVm) -> PlannedVm:
        backup, reason = newest_backup(self._lines, vm.id, vm.source, self._order), vm.reason_to_skip(self._order)
        displacer, making_way = self._displaced.get(vm.id), list[Message]()
        if displacer:
            text = phrase("it is deleted here to make way for VM {name}; its disks stay", name=_label(displacer))
            making_way.append(text)
        if reason and not (reason == "present" and displacer):
            unreadable = self._unreadable_newer(vm, backup) if reason == "present" else ()
            remarks = (_why_skipped(vm, reason), *unreadable, *making_way)
            return PlannedVm(vm=vm, action=reason, backup=backup, remarks=remarks)
        planned = PlannedVm(vm=vm, action="replace" if vm.here else "restore", backup=backup)
        if vm.here and not (vm.here.deletion or displacer) and existing_vms.is_at_home(self._db, vm.id):
            remark = phrase("it gets the disks of the newer backup, and keeps its settings; its old disks are retained")
            planned = replace(planned, step=Step(source=vm.source, in_place=True), remarks=(remark,))
            blockers = dict[str, Claim]()
        else:
            planned, blockers = self._assign(planned)
        refusal = self._find_refusal(planned, blockers)
        for other in () if refusal else blockers:
            if other not in self._displaced:
                self._displaced[other] = vm
                self._to_plan_again.append(other)
        if refusal and displacer:
            planned = replace(planned, remarks=tuple(making_way))
        elif refusal and vm.here:
            planned = replace(planned, remarks=tuple(self._unreadable_newer(vm, backup)))
        return replace(planned, refusal=refusal)

    def _assign(self, planned: PlannedVm) -> tuple[PlannedVm, dict[str, Claim]]:
        """Return the VM with its step, and the outdated or deleted VMs of this cluster that have something of it."""
        vm, identity = planned.vm, self._identities[planned.vm.id]
        name, withheld, remarks, blockers = identity.name, [], list(self._remarks(planned)), dict[str, Claim]()
        for claim, owner in self._owners[vm.id].items():
            holders = [each for each in self._claims.holders(claim) if each.id != vm.id] if owner == vm.id else []
            # A deleted VM takes nothing from a VM that exists.
            keepers = [each for each in holders if vm.deleted_at_ms or not self._has_to_give_way(each, claim)]
            loss = self._loss(vm, claim, owner, keepers)
            if loss is None:
                blockers |= {each.id: claim for each in holders if each not in keepers and each.id not in blockers}
            elif claim.kind == "name":
                name = f"{name[:_NAME_LENGTH]}-{vm.id[:8]}"
                remarks += [loss, phrase("it is named {name}, and is not started", name=name)]
            else:
                withheld.append(claim.text)
                remarks.append(loss)
        backup = get_backup(self._db, planned.backup.id) if planned.backup else None
        later, changes = later_settings(backup, identity, self._claims, self._order) if backup else (None, [])
        assignment = Assignment(
            name=name,
            nics=identity.nics,
            withheld=tuple(withheld),
            displaces=(*([vm.id] if vm.here else []), *blockers),
            remarks=(*remarks, *changes),
            later=later,
        )
        step = Step(source=vm.source, assignment=assignment, stays_off=name != identity.name)
        needs_address = any(
            (network.cidr and not nic.address) or (network.cidr6 and not nic.address6)
            for nic in map(assignment.granted, identity.nics)
            if (network := self._claims.network(self._order.networks.get(nic.network, nic.network)))
        )
        return replace(planned, step=step, remarks=assignment.remarks, needs_address=needs_address), blockers

    def _has_to_give_way(self, holder: Vm, claim: Claim) -> bool:
        """Return whether a VM here has something only because it is an old state of a VM of the other cluster."""
        known = self._vms.get(holder.id)
        return known is not None and bool(known.is_outdated or known.deleted_at_ms or claim in self._owners[known.id])

    def _loss(self, vm: KnownVm, claim: Claim, owner: str, keepers: list[Vm]) -> Message | None:
        """Return why a VM does not get something. A living VM is refused if an unrelated VM here has its name."""
        if owner != vm.id:
            what, other = claim.what, _label(self._vms[owner])
            if vm.deleted_at_ms and not self._vms[owner].deleted_at_ms:
                return phrase("it does not get {what}: VM {name} has that, and was not deleted", what=what, name=other)
            return phrase("it does not get {what}: VM {name} had that later", what=what, name=other)
        if keepers and (claim.kind != "name" or vm.deleted_at_ms):
            return phrase("it does not get {what}: VM {name} has that here", what=claim.what, name=keepers[0].name)
        network = self._claims.network(claim.scope) if claim.kind == "address" else None
        if network and not former.assigns(network, claim.text):
            return phrase("it does not get {what}: network {name} lacks that", what=claim.what, name=network.name)
        return None

    def _remarks(self, planned: PlannedVm) -> Iterator[Message]:
        vm, identity = planned.vm, self._identities[planned.vm.id]
        if vm.deleted_at_ms:
            yield phrase("it was deleted at {time}, and is restored all the same", time=rfc3339(vm.deleted_at_ms))
        if vm.here:
            yield phrase("it replaces the older VM {name} of this cluster, whose disks are retained", name=vm.here.name)
        yield from self._unreadable_newer(vm, planned.backup)
        if planned.backup and self._failing:
            state = self._failing.get(get_backup(self._db, planned.backup.id).destination)
            if state and state.is_unreadable():  # such a backup is chosen only if there is no other one
                yield state.said
        if planned.backup and planned.backup.vm_name != identity.name:
            yield phrase("it was renamed to {name} after this backup", name=identity.name)

    def _unreadable_newer(self, vm: KnownVm, backup: NewestBackup | None) -> Iterator[Message]:
        last = self._lines.last_listed(vm.id, *vm.source)
        if backup and last and last.taken_at_ms > backup.taken_at_ms:
            time = rfc3339(last.taken_at_ms)
            yield phrase("its newer backup of {time} is damaged, or its destination does not answer", time=time)

    def _find_refusal(self, planned: PlannedVm, blockers: dict[str, Claim]) -> Problem | None:
        """No VM is deleted for a restore that is known to fail."""
        vm = planned.vm
        affected = [(each, each.here) for each in (vm, *(self._vms[other] for other in blockers)) if each.here]
        for each, here in affected:
            is_meant = not each.is_left_out and (self._is_chosen(each) or each.reason_to_skip(self._order) == "deleted")
            if not (here.deletion or (self._may_replace and is_meant)):
                return _exists(here, blockers.get(each.id), is_meant=is_meant)
            destination, is_by_name = self._order.destination, self._is_named(each)
            if problem := existing_vms.find_obstacle(self._db, here, destination, self._last_ms, is_named=is_by_name):
                return problem
        result = affected and planned.step and self._order.foresee(self._db, self._lines, vm.id, planned.step)
        return result if isinstance(result, Problem) else None


def _label(vm: KnownVm) -> str:
    """The beginning of the ID tells two VMs of one name apart."""
    return f"{vm.name} ({vm.id[:8]})"


def _why_skipped(vm: KnownVm, reason: Action) -> Message:
    if reason == "deleted" and vm.here:
        return phrase("it exists here, but its cluster has deleted it at {time}", time=rfc3339(vm.deleted_at_ms))
    if reason == "deleted":
        return phrase("it was deleted at {time}; --with-deleted restores it", time=rfc3339(vm.deleted_at_ms))
    if reason == "present" and vm.here and vm.here.power == "off":
        return phrase("it exists here and stays off, and its cluster has no newer intact backup")
    if reason == "present":
        return phrase("it exists here, and its cluster has no newer intact backup")
    return phrase("--exclude names it")


def _exists(here: Vm, claim: Claim | None, *, is_meant: bool) -> Conflict:
    if claim is None:
        detail = phrase("VM {name} exists here, but its cluster has a newer backup", name=here.name)
    else:
        detail = phrase("the outdated VM {name} of this cluster has {what}", name=here.name, what=claim.what)
    hint = phrase(
        "if a drill has left VM {name}, delete it, or add --replace, which retains its disks; if it is in production "
        "here, add --exclude {vm}",
        name=here.name,
        vm=here.id,
    )
    if not is_meant:
        hint = phrase("--exclude or --vm keeps VM {name} as it is; delete or change it", name=here.name)
    return Conflict("vm-outdated", detail, hint=hint)
