"""Lists of IP addresses as ranges of numbers. For long lists this is about 20 times faster than ``ipaddress``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from socket import AF_INET, AF_INET6, inet_ntop, inet_pton
from typing import Final

Range = tuple[int, int]  # the first and the last number
VERSIONS: Final = (4, 6)
_FAMILY_AND_BITS: Final = {4: (AF_INET, 32), 6: (AF_INET6, 128)}


def ranges_of(prefixes: Iterable[str], version: int) -> list[Range]:
    """Return the merged ranges of those addresses and networks that have this IP version. Raises ValueError."""
    family, bits = _FAMILY_AND_BITS[version]
    ranges = []
    for text in prefixes:
        if (":" in text) == (version == 6):
            address, _, length = text.partition("/")
            try:
                number, host_mask = (
                    int.from_bytes(inet_pton(family, address), "big"),
                    (1 << bits - int(length or bits)) - 1,
                )
            except OSError:
                raise ValueError(f"{text[:60]!r} is not an IP address or network") from None
            ranges.append((number & ~host_mask, number | host_mask))
    return merge(ranges)


def merge(ranges: Iterable[Range]) -> list[Range]:
    """Return ranges with the same numbers, in order, which neither overlap nor touch."""
    merged: list[Range] = []
    for first, last in sorted(ranges):
        if merged and first <= merged[-1][1] + 1:
            merged[-1] = merged[-1][0], max(merged[-1][1], last)
        else:
            merged.append((first, last))
    return merged


def collapse(prefixes: Iterable[str], *, without: Iterable[str] = ()) -> tuple[str, ...]:
    """Return the fewest networks that have exactly these addresses, except those of ``without``. IPv4 comes first."""
    prefixes, without = tuple(prefixes), tuple(without)
    return tuple(
        text
        for version in VERSIONS
        for first, last in _subtract(ranges_of(prefixes, version), ranges_of(without, version))
        for text in _networks(first, last, version)
    )


def contains(prefixes: Iterable[str], address: str) -> bool:
    """Return whether one of these addresses and networks has an address, or a part of a network."""
    version = 6 if ":" in address else 4
    ((low, high),) = ranges_of([address], version)
    return any(first <= high and low <= last for first, last in ranges_of(prefixes, version))


def split_into_networks(first: int, last: int) -> Iterator[Range]:
    """Yield the fewest networks that a range consists of, each as a range."""
    while first <= last:
        size = 1 << (last - first + 1).bit_length() - 1
        size = min(size, first & -first or size)
        yield first, first + size - 1
        first += size


def _subtract(ranges: list[Range], holes: list[Range]) -> Iterator[Range]:
    for first, last in ranges:
        start = first
        for low, high in holes:
            if low <= last and start <= high:
                if start < low:
                    yield start, low - 1
                start = high + 1
        if start <= last:
            yield start, last


def _networks(first: int, last: int, version: int) -> Iterator[str]:
    family, bits = _FAMILY_AND_BITS[version]
    for low, high in split_into_networks(first, last):
        yield f"{inet_ntop(family, low.to_bytes(bits // 8, 'big'))}/{bits - (high - low).bit_length()}"
