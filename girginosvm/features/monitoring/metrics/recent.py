"""Keeps in memory what this host and its VMs have needed in the last minutes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec

from girginosvm.core.host.vm_types import Counters
from girginosvm.features.shared.context import NodeContext, once_per_agent

MAX_MINUTES: Final = 10
# Two samples are half a minute apart. A longer time than this is a gap, after which the minutes begin anew.
_MAX_GAP_MS: Final = 75_000


class Need(msgspec.Struct, frozen=True, gc=False):
    """Thousandths of a processor that were used and that were waited for, and the bytes of the host's memory in use."""

    running: int
    waiting: int
    memory_bytes: int


class Interval(NamedTuple):
    """The time between two samples, with the needs by VM ID. That of the whole host has an empty key."""

    began_ms: int
    ended_ms: int
    needs: Mapping[str, Need]
    host: Counters


def _need(old: Counters, new: Counters, ms: int) -> Need:
    waited_ns = 0 if old.steal_ns is None or new.steal_ns is None else max(0, new.steal_ns - old.steal_ns)
    memory_bytes = new.resident_bytes or new.memory_used_bytes
    return Need((new.cpu_ns - old.cpu_ns) // (1000 * ms), waited_ns // (1000 * ms), memory_bytes)


class RecentNeeds:
    """The intervals since the last gap. Times are those of the monotonic clock."""

    def __init__(self) -> None:
        self._intervals: tuple[Interval, ...] = ()  # replaced at once, since another thread reads it

    def add(self, old: Mapping[str, Counters], new: Mapping[str, Counters], began_ms: int, ended_ms: int) -> None:
        """Add the time between two readings of the counters. A guest that has restarted in it is left out."""
        ms = ended_ms - began_ms
        needs = {key: _need(old[key], new[key], ms) for key in new if key in old and new[key].cpu_ns >= old[key].cpu_ns}
        kept = (each for each in self._intervals if ended_ms - each.ended_ms < MAX_MINUTES * 60_000)
        is_gap = ms > _MAX_GAP_MS or "" not in needs
        self._intervals = () if is_gap else (*kept, Interval(began_ms, ended_ms, needs, new[""]))

    def last(self, minutes: int, now_ms: int) -> list[Interval]:
        """Return the intervals of the last minutes, or none unless they cover all that time."""
        intervals = self._intervals
        if not intervals or now_ms - intervals[-1].ended_ms > _MAX_GAP_MS:
            return []
        since_ms = intervals[-1].ended_ms - minutes * 60_000
        return [each for each in intervals if each.ended_ms > since_ms] if intervals[0].began_ms <= since_ms else []


@once_per_agent
def recent_needs(_: NodeContext) -> RecentNeeds:
    """Return what the sampler of this agent has measured."""
    return RecentNeeds()
