"""A week of a cluster in steps of a minute, with daily curves, bursts and failed hosts, and ways to balance it.

All ways get the same loads and failures, see the same figures, begin at the same shortage, and wait in the same cases.
A migration takes time and a processor on both hosts. Guests on an overloaded host seem to need more than they do.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterable
from random import Random
from typing import NamedTuple

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.texts.messages import Message
from girginosvm.features.monitoring.balance.figures import GOAL_PERCENT, SHORT_PERCENT, gauge_of
from girginosvm.features.monitoring.balance.plan import make_plan
from girginosvm.features.monitoring.balance.plan_types import Host, Unit
from girginosvm.features.replication.protection.mobility import Reach
from girginosvm.features.vm.placement_rule.book import RuleBook

DAY = 1440
NODES = tuple(f"n{number:02}" for number in range(12))
CPU, MEMORY_BYTES = 32_000, 384 * GIB
VM_COUNT = 240
_WINDOW = 5
_BYTES_A_MINUTE = 60 * 300 * MIB


class Vm(NamedTuple):
    vcpu: int
    memory_bytes: int
    storage: str
    cost_bytes: int
    needs: list[int]  # for each minute


class Week(NamedTuple):
    vms: dict[str, Vm]
    outages: list[tuple[str, range]]
    minutes: int
    seed: int


def make_week(seed: int, peak_percent: int = 70, days: int = 7) -> Week:
    """``peak_percent`` is about the load of the whole cluster in its busiest minute."""
    random, minutes = Random(seed), days * DAY
    sizes = random.choices((1, 2, 4, 8, 16), (20, 35, 28, 14, 3), k=VM_COUNT)
    curves = [[vcpu * share for share in _curve(random, minutes)] for vcpu in sizes]
    scale = peak_percent / 100 * CPU * len(NODES) / max(map(sum, zip(*curves, strict=True)))
    vms = {}
    for number, (vcpu, curve) in enumerate(zip(sizes, curves, strict=True)):
        memory_bytes = vcpu * random.choice((1, 2, 4, 4)) * GIB
        storage = random.choices(("local", "shared", "replicated"), (2, 2, 1))[0]
        disk_bytes = random.choice((20, 40, 80, 160)) * GIB * (storage == "local")
        needs = [min(1000 * vcpu, int(scale * need)) for need in curve]
        vms[f"vm{number}"] = Vm(vcpu, memory_bytes, storage, memory_bytes + disk_bytes, needs)
    begins = [day * DAY + random.randrange(DAY - 240) for day in random.sample(range(days), 2)]
    return Week(vms, [(random.choice(NODES), range(at, at + random.randint(20, 240))) for at in begins], minutes, seed)


def _curve(random: Random, minutes: int) -> list[float]:
    """Most guests are busy by day, others in the evening or at night. Each has a burst about every third day."""
    peak = 60 * random.gauss(random.choices((13, 20, 2), (6, 2, 1))[0], 1.5)
    base, height = random.uniform(0.02, 0.15), random.betavariate(1, 2)
    shape = [max(0, math.cos(2 * math.pi * (minute - peak) / DAY)) ** 2 for minute in range(DAY)]
    heights = [height * random.uniform(0.7, 1.3) * (0.6 if day > 4 else 1) for day in range(minutes // DAY)]
    shares = [(base + each * share) * (0.85 + 0.3 * random.random()) for each in heights for share in shape]
    at = 0
    while (at := at + int(random.expovariate(1 / (3 * DAY)))) < minutes:
        length = min(minutes - at, 1 + int(random.expovariate(1 / 60)))
        shares[at : at + length] = [1] * length
    return shares


class Cluster:
    """The state during a week. It is also the ``Inventory`` of a plan. Overload counts in minutes of one node."""

    def __init__(self, week: Week) -> None:
        self.week, self.minute, self.down = week, 0, set[str]()
        self.on: dict[str, dict[str, Vm]] = {node: {} for node in NODES}
        self.standby: dict[str, str] = {}
        self.moves: list[tuple[int, str]] = []
        self.overload = self.overload_in_outages = self.moved_bytes = 0
        self._seen = {node: deque[int](maxlen=_WINDOW) for node in NODES}
        self._stretch = dict.fromkeys(NODES, 1.0)
        self._busy_until = dict.fromkeys(NODES, -DAY)
        self._running: list[tuple[int, str, str, str]] = []
        self._moved_at: dict[str, int] = {}
        random = Random(week.seed)
        for name, vm in week.vms.items():  # by provisioned memory, as new VMs are placed
            node = max(NODES, key=self._free_bytes)
            self.on[node][name] = vm
            if vm.storage != "local":
                self.standby[name] = random.choice([other for other in NODES if other != node])

    def run(self, strategy: Strategy | None) -> Cluster:
        for minute in range(self.week.minutes):
            self.minute = minute
            self._fail_and_arrive()
            self._measure()
            if (
                strategy
                and not self.down
                and any(100 * seen[-1] >= SHORT_PERCENT * CPU for seen in self._seen.values())
            ):
                for unit, target in strategy(self):
                    self._start(unit, target)
        return self

    def hosts(self) -> list[Host]:
        """The nodes with current figures."""
        return [
            Host(
                id=node,
                name=node,
                cpu=gauge_of(seen, CPU, CPU * SHORT_PERCENT // 100, CPU * GOAL_PERCENT // 100),
                memory=gauge_of([0], MEMORY_BYTES, MEMORY_BYTES, MEMORY_BYTES),
                free_bytes=self._free_bytes(node),
                reserved_bytes=MEMORY_BYTES // 8,
            )
            for node, seen in self._seen.items()
            if len(seen) == _WINDOW and self.minute >= self._busy_until[node] + _WINDOW
        ]

    def units_on(self, node: str) -> dict[str, Unit]:
        return {name: self._unit(name, vm, node) for name, vm in self.on[node].items()}

    def claim(self, unit: Unit, targets: Iterable[str]) -> str:
        return next(iter(targets))

    def _unit(self, name: str, vm: Vm, node: str) -> Unit:
        needs = vm.needs[self.minute + 1 - _WINDOW : self.minute + 1]
        return Unit(
            vms=(name,),
            names=(name,),
            node=node,
            cpu=min(1000 * vm.vcpu, int(self._stretch[node] * max(needs[-1], sum(needs) / _WINDOW))),
            steady_cpu=min(1000 * vm.vcpu, int(self._stretch[node] * min(needs[-1], sum(needs) / _WINDOW))),
            resident_bytes=vm.memory_bytes,
            memory_bytes=vm.memory_bytes,
            cost_bytes=vm.cost_bytes,
            standby=self.standby.get(name, ""),
            reach=Reach(frozenset((node, self.standby[name]) if vm.storage == "replicated" else ())),
            obstacle=Message("moved today") if self.minute - self._moved_at.get(name, -DAY) < DAY else None,
        )

    def _free_bytes(self, node: str) -> int:
        return MEMORY_BYTES - sum(vm.memory_bytes for vm in self.on[node].values())

    def _start(self, name: str, target: str) -> None:
        source, cost_bytes = next(node for node in NODES if name in self.on[node]), self.week.vms[name].cost_bytes
        ends = max(self.minute, self._busy_until[source], self._busy_until[target]) + 1 + cost_bytes // _BYTES_A_MINUTE
        self._busy_until[source] = self._busy_until[target] = self._moved_at[name] = ends
        self._running.append((ends, name, source, target))
        self.moves.append((self.minute, name))
        self.moved_bytes += cost_bytes

    def _relocate(self, name: str, source: str, target: str) -> None:
        self.on[target][name] = self.on[source].pop(name)
        if name in self.standby:
            self.standby[name] = source

    def _fail_and_arrive(self) -> None:
        self.down = {node for node, minutes in self.week.outages if self.minute in minutes}
        for node in self.down:
            self._seen[node].clear()
            for name in [name for name in self.on[node] if name in self.standby]:
                self._relocate(name, node, self.standby[name])
        self._running = [each for each in self._running if each[0] >= self.minute and self.down.isdisjoint(each[2:])]
        for ends, name, source, target in self._running:
            if ends == self.minute:
                self._relocate(name, source, target)

    def _measure(self) -> None:
        minute = self.minute
        for node in (node for node in NODES if node not in self.down):
            vms, own = self.on[node].values(), 1000 * (minute <= self._busy_until[node])
            need = own + sum([vm.needs[minute] for vm in vms])
            stretch = self._stretch[node] = max(1, need / CPU)
            if need > CPU:
                self.overload += 1
                self.overload_in_outages += bool(self.down)
                need = own + int(sum(min(1000 * vm.vcpu, stretch * vm.needs[minute]) for vm in vms))
            self._seen[node].append(need)


Strategy = Callable[[Cluster], list[tuple[str, str]]]


def by_plan(cluster: Cluster) -> list[tuple[str, str]]:
    """The product's decision."""
    return [(move.vm_ids[0], move.target.id) for move in make_plan(cluster.hosts(), cluster, RuleBook()).moves]


def fullest_to_emptiest(size: Callable[[Unit], object]) -> Strategy:
    """Each short node, the fullest first, gives the emptiest one its largest VM that does not make that short.

    That repeats until it is below its limit. Unlike in a plan, a VM may move any number of times a day.
    """

    def strategy(cluster: Cluster) -> list[tuple[str, str]]:
        hosts, moves = sorted(cluster.hosts(), key=lambda host: host.cpu.used), []
        targets = [host for host in hosts if not host.cpu.is_short]
        for source in (host for host in reversed(hosts) if host.cpu.is_short):
            units = sorted(cluster.units_on(source.id).values(), key=size, reverse=True)
            while targets and source.cpu.used >= source.cpu.limit:
                target = min(targets, key=lambda host: host.cpu.used)
                fitting = (
                    unit
                    for unit in units
                    if unit.steady_cpu >= 100 and target.cpu.used + unit.cpu < target.cpu.limit
                    if unit.memory_bytes <= target.free_bytes - target.reserved_bytes
                    if target.id in unit.reach
                )
                if not (unit := next(fitting, None)):
                    break
                units.remove(unit)
                source.cpu, target.cpu = source.cpu.plus(-unit.steady_cpu), target.cpu.plus(unit.cpu)
                target.free_bytes -= unit.memory_bytes
                moves.append((unit.vms[0], target.id))
        return moves

    return strategy


STRATEGIES: dict[str, Strategy | None] = {
    "balancing": by_plan,
    "no balancing": None,
    "largest VM by memory": fullest_to_emptiest(lambda unit: (unit.memory_bytes, unit.cpu)),
    "largest VM by load": fullest_to_emptiest(lambda unit: unit.cpu),
}
