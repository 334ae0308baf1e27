"""Memory, CPU time and TCP connections of processes, from /proc."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

from tests.benchmarks.startup import cpu_ticks

IDLE_S = 5.0
_ESTABLISHED = "01"  # include/net/tcp_states.h


def resident_mib(pid: int, field: str = "VmRSS") -> float:
    """Return the resident memory of a process; with "RssAnon" without the pages of files, which processes share."""
    row = next(row for row in Path(f"/proc/{pid}/status").read_text().splitlines() if row.startswith(field))
    return int(row.split()[1]) / 1024


def cpu_percentages(pids: Sequence[int], seconds: float = IDLE_S) -> list[float]:
    """Return the CPU usage of each process during the next seconds, in % of a core."""
    before = [cpu_ticks(Path(f"/proc/{pid}/stat")) for pid in pids]
    time.sleep(seconds)
    return [
        (cpu_ticks(Path(f"/proc/{pid}/stat")) - ticks_before) / seconds
        for pid, ticks_before in zip(pids, before, strict=True)
    ]


class CpuTimeMeter:
    """Adds up the user and system time of processes, in ms, between each `begin` and `end`."""

    def __init__(self, pids: Sequence[int]) -> None:
        self._pids = pids
        self._began: list[int] = []
        self.ms = [0.0] * len(pids)

    def _now(self) -> list[int]:
        return [cpu_ticks(Path(f"/proc/{pid}/stat")) for pid in self._pids]

    def begin(self) -> None:
        self._began = self._now()

    def end(self) -> None:
        spans = zip(self.ms, self._now(), self._began, strict=True)
        self.ms = [total + 10.0 * (now - began) for total, now, began in spans]

    def ms_per_write(self, writes: int) -> list[float]:
        """Return the CPU time of each process for one of `writes` writes."""
        return [ms / writes for ms in self.ms]


def count_connections(pid: int) -> int:
    """Return the number of established TCP connections (IPv4)."""
    rows = (row.split() for row in Path("/proc/net/tcp").read_text().splitlines()[1:])
    up = {f"socket:[{row[9]}]" for row in rows if row[3] == _ESTABLISHED}
    return sum(target in up for target in _open_files(Path(f"/proc/{pid}/fd")))


def _open_files(folder: Path) -> Iterable[str]:
    for descriptor in folder.iterdir():
        with contextlib.suppress(FileNotFoundError):
            yield str(descriptor.readlink())
