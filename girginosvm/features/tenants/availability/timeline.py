"""Combines the intervals of a VM with the gaps of its nodes into spans that do not overlap. Pure."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from girginosvm.features.tenants.availability.records import CAUSE_OF, DELETING, NEW, OUR_CAUSES, UP, Gap, Interval


class Span(NamedTuple):
    """A time in which a VM ran, or had one reason not to."""

    from_ms: int
    until_ms: int
    reason: str
    node: str = ""


def timeline(
    intervals: Sequence[Interval], existence: Iterable[tuple[int, int]], gaps: Mapping[str, Sequence[Gap]]
) -> list[Span]:
    """Return the spans of a VM, the oldest first. Those that follow each other with the same cause are one.

    ``existence`` has the times in which the VM is known to have existed; what no interval covers of them is unknown.
    ``gaps`` are by node. All arguments are in the order of time.
    """
    spans = [span for interval in intervals for span in _with_gaps(interval, gaps)]
    return _merge(sorted([*spans, *_not_recorded(intervals, existence)]))


def _with_gaps(interval: Interval, gaps: Mapping[str, Sequence[Gap]]) -> Iterator[Span]:
    """Split an interval where a gap begins or ends. A VM that is off stays so, whatever its node does."""
    if interval.reason in (NEW, DELETING):
        return
    needs_node = interval.reason in (UP, "changed") or interval.is_starting
    candidates = (*gaps.get("", ()), *(gaps.get(interval.node, ()) if needs_node else ()))
    during = [gap for gap in candidates if gap.from_ms < interval.until_ms and gap.until_ms > interval.from_ms]
    inner = {at_ms for gap in during for at_ms in (gap.from_ms, gap.until_ms)}
    inner = {at_ms for at_ms in inner if interval.from_ms < at_ms < interval.until_ms}
    for from_ms, until_ms in itertools.pairwise(sorted({interval.from_ms, interval.until_ms, *inner})):
        found = [gap.reason for gap in during if gap.from_ms <= from_ms < gap.until_ms]
        reason = max(found, key=lambda each: CAUSE_OF[each] in OUR_CAUSES, default=interval.reason)
        yield Span(from_ms, until_ms, reason, interval.node)


def _not_recorded(intervals: Sequence[Interval], existence: Iterable[tuple[int, int]]) -> Iterator[Span]:
    position = 0
    for from_ms, until_ms in existence:
        at_ms = from_ms
        while at_ms < until_ms:
            while position < len(intervals) and intervals[position].until_ms <= at_ms:
                position += 1
            if position == len(intervals) or intervals[position].from_ms >= until_ms:
                yield Span(at_ms, until_ms, "not-recorded")
                break
            if intervals[position].from_ms > at_ms:
                yield Span(at_ms, intervals[position].from_ms, "not-recorded")
            at_ms = intervals[position].until_ms


def _merge(spans: Iterable[Span]) -> list[Span]:
    """A span that is made of several has the node of the first, and the reason of the longest."""
    merged: list[Span] = []
    longest_ms = 0
    for span in spans:
        length_ms, last = span.until_ms - span.from_ms, merged[-1] if merged else None
        if last is None or last.until_ms != span.from_ms or CAUSE_OF.get(last.reason) != CAUSE_OF.get(span.reason):
            merged.append(span)
            longest_ms = length_ms
            continue
        merged[-1] = last._replace(
            until_ms=span.until_ms, reason=span.reason if length_ms > longest_ms else last.reason
        )
        longest_ms = max(longest_ms, length_ms)
    return merged
