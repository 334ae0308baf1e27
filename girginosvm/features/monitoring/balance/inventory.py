"""Gives a plan the VMs of the database, and asks the checks of a migration about each move."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping

from girginosvm.core.errors import Problem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement import explain
from girginosvm.features.monitoring.balance.figures import NodeFigures
from girginosvm.features.monitoring.balance.guests import LEAVES_SNAPSHOTS, Guest, guests_on
from girginosvm.features.monitoring.balance.plan_types import Unit
from girginosvm.features.replication.protection.mobility import Reach, reach_of
from girginosvm.features.storage.pool.space import with_space
from girginosvm.features.vm.migration.former_files.plan import count_staying, plan_files
from girginosvm.features.vm.migration.planning.addresses import address_conflict
from girginosvm.features.vm.migration.planning.checks import require_ready
from girginosvm.features.vm.migration.planning.companions import PlannedMoves
from girginosvm.features.vm.migration.planning.space import space_needed
from girginosvm.features.vm.migration.planning.target_choice import group_members, migration_request
from girginosvm.features.vm.placement_rule.book import RuleBook
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader


class StoredInventory:
    """The interface ``Inventory``. ``figures`` has only the nodes that take part in the plan."""

    def __init__(self, reader: Reader, figures: Mapping[str, NodeFigures], book: RuleBook) -> None:
        self._reader, self._figures, self._book = reader, figures, book
        self._units: dict[str, dict[str, Unit]] = {}
        self._planned = PlannedMoves()

    def units_on(self, node: str) -> Mapping[str, Unit]:
        """See ``Inventory``."""
        if node not in self._units:
            guests, units = (
                {guest.id: guest for guest in guests_on(self._reader, node)},
                self._units.setdefault(node, {}),
            )
            reach = reach_of(self._reader, guests)
            for vm in (vm for vm in guests if vm not in units):
                unit = self._unit([guests[each] for each in self._book.unit(vm) if each in guests], node, reach)
                units.update(dict.fromkeys(unit.vms, unit))
        return self._units[node]

    def claim(self, unit: Unit, targets: Iterable[str]) -> str | Message:
        """See ``Inventory``."""
        rows = [get_vm(self._reader, vm) for vm in unit.vms]
        try:
            target = self._first_possible(rows[0], targets)
            return target if isinstance(target, Message) else self._book_on(rows, target)
        except Problem as problem:
            return clauses([problem.cause])

    def _first_possible(self, row: Vm, targets: Iterable[str]) -> str | Message:
        reader, planned = self._reader, self._planned
        request = migration_request(reader, row, planned=planned)
        request, pools = with_space(reader, request, space_needed(reader, row, target=request.node), planned.space)
        placement = nodes.preview_placement(reader, request, pools, group_members(reader, row), planned.memory)
        results, refusals = {each.node: each for each in placement.candidates}, []
        for result in map(results.__getitem__, targets):
            if result.code:
                refusals.append(result)
            elif result.node not in request.avoided:
                return result.node
        return explain(tuple(refusals[:3])) if refusals else phrase("the nodes with room have an older QEMU")

    def _book_on(self, rows: list[Vm], target: str) -> str | Message:
        reader = self._reader
        needs = {row.id: space_needed(reader, row, target=target) for row in rows}
        for row in rows:
            require_ready(reader, row, target)
            if conflict := address_conflict(reader, row.id, target):
                return clauses([conflict])
            files = plan_files(
                reader, row, target, taken=sum(needs.values(), self._planned.space.get(target, Counter()))
            )
            if count_staying(reader, row, target, {file.path for file in files}):
                return LEAVES_SNAPSHOTS
            for file in files:
                needs[row.id][file.pool] += file.size_bytes
        for row in rows:
            self._planned.add(row.id, target, row.memory_bytes, needs[row.id])
        return target

    def _unit(self, guests: list[Guest], node: str, reach: Mapping[str, Reach]) -> Unit:
        guests.sort(key=lambda guest: not reach[guest.id].only)  # the first one decides where all of them can go
        measured = self._figures[node].vms if node in self._figures else None
        needs = [measured[guest.id] for guest in guests if measured and guest.runs and guest.id in measured]
        obstacle = _first_reason(guests, Guest.obstacle)
        if measured is None or len(needs) < sum(guest.runs for guest in guests):
            obstacle = obstacle or phrase("its load, or that of its node, is not known for the last minutes")
        return Unit(
            vms=tuple(guest.id for guest in guests),
            names=tuple(guest.name for guest in guests),
            node=node,
            cpu=sum(cpu for cpu, _, _ in needs),
            steady_cpu=sum(steady for _, _, steady in needs),
            dedicated_cpus=sum(guest.dedicated_cpus for guest in guests),
            resident_bytes=sum(memory for _, memory, _ in needs),
            memory_bytes=sum(guest.memory_bytes - guest.huge_bytes for guest in guests),
            cost_bytes=sum(guest.cost_bytes for guest in guests),
            standby=guests[0].standby,
            reach=reach[guests[0].id],
            obstacle=obstacle,
            load_obstacle=_first_reason(guests, Guest.load_obstacle),
        )


def _first_reason(guests: list[Guest], reason_of: Callable[[Guest], Message | None]) -> Message | None:
    for guest in guests:
        if reason := reason_of(guest):
            return phrase("{name}: {detail}", name=guest.name, detail=reason) if len(guests) > 1 else reason
    return None
