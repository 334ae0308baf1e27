"""Stores the past load of a host or VM in a file of fixed size, with a ring of averages for each range.

A record has the time of its step, so one from an earlier turn of the ring, or a damaged one, is a gap.
"""

from __future__ import annotations

import math
import os
import struct
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from girginosvm.features.metrics.requests import Load, LoadHistory, Range

MAX_AGE_S: Final = 31 * 86_400
_RECORD: Final = struct.Struct("<II6f")  # beginning of the step, number of samples, their averages


class _Ring(NamedTuple):
    step_s: int
    steps: int
    first_record: int

    def offset(self, time_s: int) -> int:
        return (self.first_record + time_s // self.step_s % self.steps) * _RECORD.size


_RINGS: Final[dict[Range, _Ring]] = {
    "hour": _Ring(60, 60, 0),
    "day": _Ring(600, 144, 60),
    "month": _Ring(3600, 720, 204),
}


def append(path: Path, time_s: int, load: Load) -> None:
    """Add a sample to the present step of each range. Nothing is flushed."""
    file = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        for ring in _RINGS.values():
            start_s, offset = time_s - time_s % ring.step_s, ring.offset(time_s)
            count, averages = _decode(os.pread(file, _RECORD.size, offset), start_s)
            pairs = zip(averages, msgspec.structs.astuple(load), strict=True)
            values = ((old * count + new) / (count + 1) for old, new in pairs)
            os.pwrite(file, _RECORD.pack(start_s, count + 1, *values), offset)
    finally:
        os.close(file)


def read(path: Path, time_s: int, span: Range) -> LoadHistory:
    """Return the averages of a range for the steps up to ``time_s``. Without a file all of them are gaps."""
    ring, data = _RINGS[span], path.read_bytes() if path.exists() else b""
    times = [(time_s // ring.step_s - age) * ring.step_s for age in reversed(range(ring.steps))]
    records = [_decode(data[ring.offset(each) : ring.offset(each) + _RECORD.size], each) for each in times]
    rows = ([round(value, 1) if count else None for value in values] for count, values in records)
    return LoadHistory(ring.step_s, times, *map(list, zip(*rows, strict=True)))


def _decode(record: bytes, start_s: int) -> tuple[int, list[float]]:
    stored_s, count, *values = _RECORD.unpack(record.ljust(_RECORD.size, b"\0"))
    is_valid = stored_s == start_s and count < 2**16 and all(map(math.isfinite, values))
    return (count, values) if is_valid else (0, [0.0] * len(values))
