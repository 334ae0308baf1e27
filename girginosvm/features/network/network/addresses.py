"""Finds the lowest free address of a range. Pure."""

from __future__ import annotations

from collections.abc import Callable

import msgspec


class LeaseCount(msgspec.Struct, frozen=True):
    """The number of leases in a range, and the highest leased address (``top``) or None."""

    count: int
    top: int | None


def lowest_free(first: int, last: int, count_leases: Callable[[int, int], LeaseCount]) -> int | None:
    """The lowest address from ``first`` to ``last`` without a lease, or None.

    A range with as many leases as addresses has no gap. Usually there is none below the highest lease; otherwise a
    binary search finds the lowest one. SQLite counts leases several times faster than it finds the first one without a
    neighbour.
    """
    leases = count_leases(first, last)
    top = leases.top
    if top is None:
        return first
    if leases.count == top - first + 1:
        return top + 1 if top < last else None
    low, high = first, top  # there is a gap between these
    while low < high:
        middle = (low + high) // 2
        if count_leases(low, middle).count == middle - low + 1:
            low = middle + 1
        else:
            high = middle
    return low
