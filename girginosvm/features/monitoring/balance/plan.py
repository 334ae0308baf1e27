"""Decides which VMs move where. Pure.

Broken rules come first, then the nodes with the worst shortage. Each move is the one that ends the most of a shortage
for each byte that it copies. Nothing moves for the sake of an even load.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import accumulate, chain
from typing import Final

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.balance.figures import NodeGauge
from girginosvm.features.monitoring.balance.plan_types import (
    Cause,
    Host,
    Inventory,
    LoadChange,
    Plan,
    PlannedMove,
    Unit,
    Unsolved,
)
from girginosvm.features.monitoring.balance.rule_effects import effects_of
from girginosvm.features.vm.placement_rule.book import Rule, RuleBook

MAX_MOVES: Final = 32
# The checks of a migration examine every node. A plan begins no further node or rule after so many examinations.
_MAX_EXAMINATIONS: Final = 12_000
_MAX_UNSOLVED: Final = 50
# A VM that needs less than this is not worth a migration.
_LEAST_RELIEF: Final = {"cpu": 100, "memory": 128 * MIB}
# Each migration also pauses a guest, so one larger VM is better than many tiny ones.
_FIXED_COST_BYTES: Final = 2 * GIB
_RESOURCES: Final[tuple[Cause, ...]] = ("memory", "cpu")


def make_plan(hosts: Iterable[Host], inventory: Inventory, book: RuleBook, last: Collection[str] = ()) -> Plan:
    """Return the moves between these nodes, which ``inventory`` and ``book`` then contain.

    The nodes and rules in ``last`` come after the others, so that hopeless ones do not fill every plan.
    """
    planner, postponed = _Planner({host.id: copy.copy(host) for host in hosts}, inventory, book), 0
    rules = sorted(filter(book.misplaced, book.rules), key=lambda rule: rule.is_soft)
    short = [host for host in planner.hosts.values() if _is_short(host)]
    short.sort(key=lambda host: (not host.memory.is_short, -host.cpu.percent, host.id))
    troubles: list[Rule | Host] = [*rules, *short]
    for trouble in sorted(troubles, key=lambda each: each.id in last):
        if planner.is_full:
            postponed += 1
        elif isinstance(trouble, Rule):
            planner.mend(trouble)
        else:
            for resource in _RESOURCES:
                planner.relieve(trouble, resource)
    return Plan(planner.moves, planner.unsolved, postponed)


class _Planner:
    def __init__(self, hosts: Mapping[str, Host], inventory: Inventory, book: RuleBook) -> None:
        self.hosts, self._inventory, self._book = hosts, inventory, book
        self.moves: list[PlannedMove] = []
        self.unsolved: list[Unsolved] = []
        self._open = [host for host in hosts.values() if host.takes_vms and not _is_short(host)]
        self._moved: set[str] = set()
        self._examinations = 0

    @property
    def is_full(self) -> bool:
        """Whether further nodes and rules have to wait for the next plan."""
        return not self._may_go_on() or self._examinations >= _MAX_EXAMINATIONS or len(self.unsolved) >= _MAX_UNSOLVED

    def mend(self, rule: Rule) -> None:
        """Move VMs of a rule, the cheapest first, until it holds."""
        book, staying = self._book, []
        reason = phrase("violation of placement rule {rule}", rule=rule.name)
        misplaced = set(book.misplaced(rule))
        vms = rule.vms if rule.kind == "together" else sorted(misplaced)
        units = self._distinct(self._inventory.units_on(book.members[vm].node).get(vm) for vm in vms)
        for unit in sorted(units, key=lambda unit: unit.cost_bytes):
            if not (misplaced and self._may_go_on()) or (rule.kind != "together" and misplaced.isdisjoint(unit.vms)):
                continue
            if why := unit.obstacle or self._move_for_rule(unit, rule, reason):
                staying.append((unit, why))
            else:
                misplaced = set(book.misplaced(rule))
        if misplaced:
            self.unsolved.append(Unsolved(rule.id, reason, staying))

    def relieve(self, host: Host, resource: Cause) -> None:
        """Move VMs away from a node that is short of a resource, until it is below its limit."""
        gauge = _gauge(host, resource)
        if not gauge.is_short or gauge.used < gauge.limit:
            return
        reason, staying = _shortage(host, resource), []
        units = self._distinct(self._inventory.units_on(host.id).values())
        while self._may_go_on() and (unit := _best_relief(units, _gauge(host, resource), resource)):
            units.remove(unit)
            if why := self._move_for_load(unit, resource, reason):
                staying.append((unit, why))
        if _gauge(host, resource).used >= gauge.limit:
            if self._may_go_on():
                idle = phrase("its load is too small for a move to help")
                staying += [(unit, unit.obstacle or unit.load_obstacle or idle) for unit in units]
            staying.sort(key=lambda each: -_relief(each[0], resource))
            self.unsolved.append(Unsolved(host.id, _shortage(host, resource), staying))

    def _may_go_on(self) -> bool:
        return len(self.moves) < MAX_MOVES and self._examinations < 2 * _MAX_EXAMINATIONS

    def _distinct(self, units: Iterable[Unit | None]) -> list[Unit]:
        return list({unit.vms: unit for unit in units if unit and unit.vms[0] not in self._moved}.values())

    def _move_for_rule(self, unit: Unit, rule: Rule, reason: Message) -> Message | None:
        """Add the move, or return why there is none."""
        self._examinations += 10 + len(self.hosts) // 4
        effects = {node: effects_of(self._book, unit.vms, node) for node in self._targets(unit, is_pressing=True)}
        targets = [
            node for node, each in effects.items() if rule in each.mended and not each.obstacle(is_for_rule=True)
        ]
        if not targets:
            if unit.reach.only:
                return phrase("its standby node has no room, or a rule forbids swapping its two nodes")
            against = self._book.objections(unit.vms[0]).values()
            if others := sorted({each.rule.name for each in against if each.forbids and each.rule} - {rule.name}):
                return phrase("no node that has room for the VM satisfies the rules {rules}", rules=", ".join(others))
            return phrase("no node that satisfies the VM's rules has enough free processor time and memory now")
        targets.sort(key=lambda node: (len(effects[node].broken), len(effects[node].endangered)))
        return self._move(unit, targets, "rule", reason)

    def _move_for_load(self, unit: Unit, resource: Cause, reason: Message) -> Message | None:
        """Add the move, or return why there is none."""
        forbidding: list[Rule] = []

        def allowed() -> Iterator[str]:
            for node in self._targets(unit, is_pressing=self.hosts[unit.node].cpu.percent >= 100):
                if rule := effects_of(self._book, unit.vms, node).obstacle(is_for_rule=False):
                    self._examinations += 1
                    forbidding.append(rule)
                else:
                    yield node

        targets = allowed()
        if first := next(targets, ""):
            return self._move(unit, chain([first], targets), resource, reason)
        if forbidding:
            return phrase("a move would go against placement rule {rule}", rule=forbidding[0].name)
        if unit.reach.only:
            return phrase("it can move only to its standby node, which lacks free processor time or memory now")
        return phrase("no other node has enough free processor time and memory now")

    def _targets(self, unit: Unit, *, is_pressing: bool) -> list[str]:
        """Return the nodes with room for a unit, beginning with the one whose load would be the lowest."""
        fitting = [host for host in self._open if host.id != unit.node and _fits(unit, host, is_pressing=is_pressing)]
        fitting.sort(key=lambda host: (1000 * (host.cpu.used + unit.cpu) // host.cpu.size, -host.free_bytes, host.id))
        return [host.id for host in fitting]

    def _move(self, unit: Unit, targets: Iterable[str], cause: Cause, reason: Message) -> Message | None:
        self._examinations += (30 + len(self.hosts)) * len(unit.vms)
        node = self._inventory.claim(unit, targets)
        if isinstance(node, Message):
            return node
        self.hosts[node].free_bytes -= unit.memory_bytes
        self._moved.update(unit.vms)
        for vm in unit.vms:
            self._book.move(vm, node)
        move = PlannedMove(
            vm_ids=unit.vms,
            vms=unit.names,
            cause=cause,
            reason_said=reason,
            cost_bytes=unit.cost_bytes,
            source=_add_load(self.hosts[unit.node], -unit.steady_cpu, -unit.resident_bytes),
            target=_add_load(self.hosts[node], unit.cpu, unit.memory_bytes, unit.dedicated_cpus),
        )
        self.moves.append(move)
        return None


def _is_short(host: Host) -> bool:
    return host.cpu.is_short or host.memory.is_short


def _gauge(host: Host, resource: Cause) -> NodeGauge:
    return host.cpu if resource == "cpu" else host.memory


def _relief(unit: Unit, resource: Cause) -> int:
    return unit.steady_cpu if resource == "cpu" else unit.resident_bytes


def _best_relief(units: list[Unit], gauge: NodeGauge, resource: Cause) -> Unit | None:
    """Return the unit with the least cost for its relief, unless one alone ends the shortage for less in all."""
    excess = gauge.used - gauge.limit + 1
    if excess <= 0:
        return None
    wanted = excess + 2 * (gauge.limit - gauge.goal)  # relief far beyond the goal counts for nothing
    useful = [
        unit
        for unit in units
        if _relief(unit, resource) >= _LEAST_RELIEF[resource] and not (unit.obstacle or unit.load_obstacle)
    ]
    useful.sort(key=lambda unit: 1000 * _cost(unit) // min(wanted, _relief(unit, resource)))
    count = 1 + sum(total < excess for total in accumulate(_relief(unit, resource) for unit in useful))
    cost = sum(map(_cost, useful[:count]))
    alone = (unit for unit in useful if _relief(unit, resource) >= excess and _cost(unit) <= cost)
    return next(chain(alone, useful), None)


def _cost(unit: Unit) -> int:
    return unit.cost_bytes + _FIXED_COST_BYTES


def _fits(unit: Unit, host: Host, *, is_pressing: bool) -> bool:
    """A pressing move may take a node beyond its goal, but never to its limit."""
    cpu = host.cpu.without_cpus(unit.dedicated_cpus)
    if cpu.used + unit.cpu > (cpu.limit - 1 if is_pressing else cpu.goal):
        return False
    if host.memory.used + unit.memory_bytes > host.memory.goal:
        return False
    if host.id == unit.standby:  # a part of the reserve there is its own
        return unit.memory_bytes <= host.free_bytes
    return host.id in unit.reach and unit.memory_bytes <= host.free_bytes - host.reserved_bytes


def _add_load(host: Host, cpu: int, memory_bytes: int, dedicated_cpus: int = 0) -> LoadChange:
    cpu_before, memory_before = host.cpu.percent, host.memory.percent
    host.cpu, host.memory = host.cpu.without_cpus(dedicated_cpus).plus(cpu), host.memory.plus(memory_bytes)
    return LoadChange(
        id=host.id,
        name=host.name,
        cpu_before=cpu_before,
        cpu_after=host.cpu.percent,
        memory_before=memory_before,
        memory_after=host.memory.percent,
    )


def _shortage(host: Host, resource: Cause) -> Message:
    if resource == "cpu":
        return phrase(
            "shortage of processor time on node {node} ({percent} % needed)", node=host.name, percent=host.cpu.percent
        )
    return phrase("shortage of memory on node {node} ({percent} % in use)", node=host.name, percent=host.memory.percent)
