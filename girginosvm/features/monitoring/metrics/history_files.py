"""Stores the past load of a host or VM in a file of fixed size, with a ring of averages for each range.

A record has the time of its step, so one from an earlier turn of the ring, or a damaged one, is a gap. The waits follow
in rings of their own. So a file of an earlier release lacks only them, and that release can still use a new file.
"""

from __future__ import annotations

import math
import operator
import os
import struct
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from girginosvm.core.system import path_checks
from girginosvm.features.monitoring.metrics.requests import Load, LoadHistory, Range, Use

MAX_AGE_S: Final = 366 * 86_400
_RECORD: Final = struct.Struct("<II6f")  # beginning of the step, number of samples, their averages
_WAIT_RECORD: Final = struct.Struct("<IHfHf")  # beginning of the step; for each wait, number of samples and average
_WAITS: Final = ("io_wait_percent", "steal_percent")
_MAX_SAMPLES: Final = 2**16 - 1


class _Ring(NamedTuple):
    step_s: int
    steps: int
    first_record: int

    def offset(self, time_s: int) -> int:
        return (self.first_record + time_s // self.step_s % self.steps) * _RECORD.size

    def wait_offset(self, time_s: int) -> int:
        return _WAITS_OFFSET + self.offset(time_s) // _RECORD.size * _WAIT_RECORD.size


_RINGS: Final[dict[Range, _Ring]] = {
    "hour": _Ring(60, 60, 0),
    "day": _Ring(600, 144, 60),
    "month": _Ring(3600, 720, 204),
    "year": _Ring(86_400, 365, 924),
}
_YEAR_OFFSET: Final = _RINGS["year"].first_record * _RECORD.size  # files of earlier releases end before it
_WAITS_OFFSET: Final = _YEAR_OFFSET + _RINGS["year"].steps * _RECORD.size


def span_s(span: Range) -> int:
    """Return how far a range reaches back."""
    return _RINGS[span].step_s * _RINGS[span].steps


def append(path: Path, time_s: int, load: Load) -> None:
    """Add a sample to the present step of each range. Nothing is flushed."""
    file = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        if 0 < os.fstat(file).st_size <= _YEAR_OFFSET:
            os.pwrite(file, _year_from_month(os.pread(file, _YEAR_OFFSET, 0)), _YEAR_OFFSET)
        for ring in _RINGS.values():
            start_s, offset = time_s - time_s % ring.step_s, ring.offset(time_s)
            count, averages = _decode(os.pread(file, _RECORD.size, offset), start_s)
            pairs = zip(averages, (getattr(load, name) for name in Use.__struct_fields__), strict=True)
            values = ((old * count + new) / (count + 1) for old, new in pairs)
            os.pwrite(file, _RECORD.pack(start_s, count + 1, *values), offset)
            _append_waits(file, ring.wait_offset(time_s), start_s, load)
    finally:
        os.close(file)


def _append_waits(file: int, offset: int, start_s: int, load: Load) -> None:
    stored = _decode_waits(os.pread(file, _WAIT_RECORD.size, offset), start_s)
    values: list[float] = []
    for name, (count, old) in zip(_WAITS, stored, strict=True):
        new = getattr(load, name)
        values += (count, old) if new is None else (count + 1, (old * count + new) / (count + 1))
    os.pwrite(file, _WAIT_RECORD.pack(start_s, *values), offset)


def read(path: Path, time_s: int, span: Range) -> LoadHistory:
    """Return the averages of a range for the steps up to ``time_s``. Without a file all of them are gaps."""
    ring, data = _RINGS[span], path.read_bytes() if path_checks.exists(path) else b""
    if span == "year" and len(data) <= _YEAR_OFFSET:
        data = data.ljust(_YEAR_OFFSET, b"\0") + _year_from_month(data)
    times = [(time_s // ring.step_s - age) * ring.step_s for age in reversed(range(ring.steps))]
    records = [_decode(data[ring.offset(each) : ring.offset(each) + _RECORD.size], each) for each in times]
    rows = ([round(value, 1) if count else None for value in values] for count, values in records)
    waits = (_decode_waits(data[(at := ring.wait_offset(each)) : at + _WAIT_RECORD.size], each) for each in times)
    wait_rows = ([round(value, 1) if count else None for count, value in record] for record in waits)
    return LoadHistory(ring.step_s, times, *map(list, (*zip(*rows, strict=True), *zip(*wait_rows, strict=True))))


def with_all_series(history: LoadHistory) -> LoadHistory:
    """Return the answer of another node, with gaps for the series that its release does not measure."""
    gaps = {name: [None] * len(history.times) for name in _WAITS if not getattr(history, name)}
    return msgspec.structs.replace(history, **gaps)


def merge(own: LoadHistory, others: list[LoadHistory]) -> LoadHistory:
    """Return the steps of ``own`` with what other nodes have for them. A step that several have gets their mean."""

    def series(name: str) -> list[float | None]:
        parts = [dict(zip(part.times, getattr(part, name), strict=True)) for part in (own, *others)]
        steps = ([value for part in parts if (value := part.get(time_s)) is not None] for time_s in own.times)
        return [round(math.fsum(values) / len(values), 1) if values else None for values in steps]

    return LoadHistory(own.step_s, own.times, *map(series, Load.__struct_fields__))


def _year_from_month(data: bytes) -> bytes:
    """Return the ring of the year for a file that has none, with the days that its ring of the month has."""
    month, year = _RINGS["month"], _RINGS["year"]
    days: dict[int, list[tuple[int, list[float]]]] = {}
    for offset in range(month.first_record * _RECORD.size, len(data), _RECORD.size):
        record = data[offset : offset + _RECORD.size]
        start_s = int.from_bytes(record[:4], "little")
        count, values = _decode(record, start_s)
        if count and month.offset(start_s) == offset:
            days.setdefault(start_s - start_s % year.step_s, []).append((count, values))
    ring = bytearray(year.steps * _RECORD.size)
    for start_s, hours in sorted(days.items()):
        counts, rows = zip(*hours, strict=True)
        averages = (
            math.fsum(map(operator.mul, column, counts, strict=True)) / sum(counts)
            for column in zip(*rows, strict=True)
        )
        _RECORD.pack_into(ring, year.offset(start_s) - _YEAR_OFFSET, start_s, sum(counts), *averages)
    return bytes(ring)


def _decode(record: bytes, start_s: int) -> tuple[int, list[float]]:
    stored_s, count, *values = _RECORD.unpack(record.ljust(_RECORD.size, b"\0"))
    is_valid = stored_s == start_s and count < 2**16 and all(map(math.isfinite, values))
    return (count, values) if is_valid else (0, [0.0] * len(values))


def _decode_waits(record: bytes, start_s: int) -> list[tuple[int, float]]:
    stored_s, *values = _WAIT_RECORD.unpack(record.ljust(_WAIT_RECORD.size, b"\0"))
    return [
        (count, average) if stored_s == start_s and count < _MAX_SAMPLES and 0 <= average <= 100 else (0, 0.0)
        for count, average in zip(values[::2], values[1::2], strict=True)
    ]
