"""The result table of `make bench`: what is measured, the result, and a comparison. Results are medians; they are
printed, not checked."""

from __future__ import annotations

import os
import platform
import statistics
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path


def print_row(label: str, result: str, comparison: str = "") -> None:
    """Print a row of the table."""
    print(f"{label:<64} {result:>22}   {comparison}", flush=True)


def ratio(value: float, reference: float) -> str:
    """Return how many times the reference a value is."""
    return f"{value / reference:.2f}x" if reference else "-"


def median_ms(action: Callable[[], object], runs: int = 20) -> float:
    """Return the median wall time of an action."""
    durations_ms = []
    for _ in range(runs):
        began = time.perf_counter()
        action()
        durations_ms.append((time.perf_counter() - began) * 1000)
    return statistics.median(durations_ms)


def format_range(values: Iterable[float], unit: str) -> str:
    """Return the median, the minimum and the maximum as text."""
    ordered = sorted(values)
    return f"{statistics.median(ordered):,.1f} {unit} ({ordered[0]:,.1f}-{ordered[-1]:,.1f})"


def percentile_99(values: Iterable[float]) -> float:
    ordered = sorted(values)
    return ordered[int(len(ordered) * 0.99)]


def format_latencies(durations_ms: Iterable[float]) -> str:
    """Return the median and the 99th percentile of latencies in ms as text."""
    ordered = sorted(durations_ms)
    return f"p50 {ordered[len(ordered) // 2]:.1f} ms, p99 {percentile_99(ordered):.1f} ms"


def file_system_of(path: Path) -> str:
    """Return type and device of the file system that contains `path` (proc(5), mountinfo)."""
    best_match, kind = "", "?"
    for row in Path("/proc/self/mountinfo").read_text().splitlines():
        before, _, after = row.partition(" - ")
        mount_point = before.split()[4]
        if os.path.commonpath([mount_point, path.resolve()]) == mount_point and len(mount_point) >= len(best_match):
            best_match, kind = mount_point, f"{after.split()[0]} on {after.split()[1]}"
    return kind


def print_header(folder: Path) -> None:
    """Print the properties of this host that influence the results, and the header of the table."""
    model = next(
        (
            row.partition(":")[2].strip()
            for row in Path("/proc/cpuinfo").read_text().splitlines()
            if "model name" in row
        ),
        platform.machine(),
    )
    print(
        f"{len(os.sched_getaffinity(0))} cores of {model}, load {os.getloadavg()[0]:.1f}; "
        f"{folder} is {file_system_of(folder)}"
    )
    print(f"kernel {platform.release()}, Python {sys.version.split()[0]}; clients and servers share the cores")
    print_row("measured", "result", "for comparison")
