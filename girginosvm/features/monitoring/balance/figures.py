"""Turns the measurements of a node into the figures that balancing decides on. Pure.

Processor time is in thousandths of a processor. It includes the time that guests have waited, so it can exceed what the
node has. Dedicated cores and huge pages are left out, since no other VM can use them.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

if TYPE_CHECKING:
    from girginosvm.features.monitoring.metrics.recent import Interval

SHORT_PERCENT: Final = 90
GOAL_PERCENT: Final = 80
_BUSY_PERCENT: Final = 60
_MARGIN_PERCENT: Final = 10


class NodeGauge(msgspec.Struct, frozen=True, kw_only=True):
    """One resource of a node. ``used``: the mean of the last minutes, or the ``latest`` figure if that is higher.
    It is short when it has been at ``limit`` for most of that time, and still is. A node takes VMs up to ``goal``."""

    size: int
    limit: int
    goal: int
    used: int
    latest: int
    is_short: bool

    @property
    def percent(self) -> int:
        """The share that is needed."""
        return 100 * self.used // self.size

    def without_cpus(self, count: int) -> NodeGauge:
        """Return the gauge of processor time after a VM has got so many processors for itself."""
        if not count:
            return self
        size = max(1, self.size - 1000 * count)
        limit, goal = _usual_bounds(size)
        return msgspec.structs.replace(self, size=size, limit=limit, goal=goal)

    def plus(self, amount: int) -> NodeGauge:
        """Return it with a VM more, or with one less."""
        return msgspec.structs.replace(self, used=max(0, self.used + amount))


class NodeFigures(msgspec.Struct, frozen=True):
    """``cpu``: thousandths of a processor. ``memory``: bytes. ``vms``: both for each guest, by its ID, and the
    processor time that it needs steadily: the lower of its mean and its latest figure."""

    cpu: NodeGauge
    memory: NodeGauge
    vms: dict[str, tuple[int, int, int]]


class HostLayout(NamedTuple):
    """How a node divides its host. ``reserve_bytes`` is the memory that it keeps for the host itself."""

    reserve_bytes: int = 0
    is_overcommitted: bool = False
    dedicated_cpus: int = 0
    dedicated_vms: Collection[str] = ()
    huge_bytes: int = 0


def summarize(intervals: Sequence[Interval], layout: HostLayout) -> NodeFigures:
    """Return the figures for the last minutes. A guest has some if it has been measured for most of them."""
    last, vms = intervals[-1], {}
    for vm in filter(None, last.needs):
        needs = [need.running + need.waiting for each in intervals if (need := each.needs.get(vm))]
        if 2 * len(needs) > len(intervals):
            needs = [0] if vm in layout.dedicated_vms else needs
            vms[vm] = (_typical(needs), last.needs[vm].memory_bytes, min(needs[-1], sum(needs) // len(needs)))
    cpu_size = 1000 * max(1, last.host.cpus - layout.dedicated_cpus)
    cpu = gauge_of([_cpu_need(each, layout) for each in intervals], cpu_size, *_usual_bounds(cpu_size))
    return NodeFigures(cpu, _memory(intervals, layout), vms)


def busy_level(figures: NodeFigures, before: int) -> int:
    """Return 2 for a node that is short, 1 for a busy one, or else 0. It falls only well below where it has risen."""
    cpu, memory = figures.cpu, figures.memory
    if cpu.is_short or memory.is_short or (before == 2 and (cpu.used > cpu.goal or memory.used > memory.goal)):
        return 2
    return int(cpu.percent >= _BUSY_PERCENT - (_MARGIN_PERCENT if before else 0))


def _cpu_need(interval: Interval, layout: HostLayout) -> int:
    host, guests = interval.needs[""], {vm: need for vm, need in interval.needs.items() if vm}
    of_host = host.waiting + max(0, host.running - sum(need.running for need in guests.values()))
    return of_host + sum(need.running + need.waiting for vm, need in guests.items() if vm not in layout.dedicated_vms)


def _memory(intervals: Sequence[Interval], layout: HostLayout) -> NodeGauge:
    """Without overcommit, guests may fill a node. It is short only when the host itself runs out of its reserve."""
    size = max(1, intervals[-1].host.memory_bytes - layout.huge_bytes)
    used = [max(0, each.needs[""].memory_bytes - layout.huge_bytes) for each in intervals]
    if layout.is_overcommitted:
        return gauge_of(used, size, *_usual_bounds(size))
    reserve = min(size, layout.reserve_bytes)
    return gauge_of(used, size, size - reserve // 4, size - reserve // 2)


def _usual_bounds(size: int) -> tuple[int, int]:
    return size * SHORT_PERCENT // 100, size * GOAL_PERCENT // 100


def gauge_of(values: Sequence[int], size: int, limit: int, goal: int) -> NodeGauge:
    """Return the gauge for the needs of the last minutes, the oldest first."""
    is_short = values[-1] >= limit and 5 * sum(value >= limit for value in values) >= 4 * len(values)
    return NodeGauge(size=size, limit=limit, goal=goal, used=_typical(values), latest=values[-1], is_short=is_short)


def _typical(values: Sequence[int]) -> int:
    return max(values[-1], sum(values) // len(values))
