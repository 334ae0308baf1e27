"""Slow motion for clusters of emulated hosts, on a processor that is too slow for the time limits of girginosvm.

With ``LAB_SLOW_MOTION=3``, a second in such a cluster lasts three real ones. The clocks of the kernels are slowed, and
with them DRBD, libvirt and the guests. So the time limits keep their relations, and the processor seems faster.
"""

from __future__ import annotations

import os
import re
import time
from pathlib import Path

_FACTOR = "LAB_SLOW_MOTION"
_ORIGIN = "LAB_SLOW_MOTION_ORIGIN"
FACTOR = int(os.environ.get(_FACTOR, "1"))
_ORIGIN_S = float(os.environ.get(_ORIGIN) or time.time())  # when the slow clocks showed the real time


def kernel_option() -> str:
    """Make a kernel take its time stamp counter, which QEMU passes through, for faster than it is."""
    found = re.search(r"^cpu MHz\s*: ([\d.]+)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    assert found, "/proc/cpuinfo has no frequency"
    return f"tsc_early_khz={round(float(found[1]) * 1000 * FACTOR)}"


def wall_s(real_s: float) -> float:
    """What the slow clocks show at a real time. Both are seconds since 1970."""
    return _ORIGIN_S + (real_s - _ORIGIN_S) / FACTOR


def variables() -> tuple[str, ...]:
    """Arguments of env(1) for a process outside the emulated hosts that calls ``slow_down_if_asked``."""
    return f"{_FACTOR}={FACTOR}", f"{_ORIGIN}={_ORIGIN_S}"


def slow_down_if_asked() -> None:
    """Slow the clocks of this process if it has the ``variables``. Its event loop follows these clocks."""
    if _ORIGIN not in os.environ:
        return
    real_wall_s, real_clock_ns = time.time, time.clock_gettime_ns
    time.time = lambda: wall_s(real_wall_s())
    time.time_ns = lambda: int(time.time() * 1e9)
    time.clock_gettime_ns = lambda clock: real_clock_ns(clock) // FACTOR  # girginosvm asks only for CLOCK_BOOTTIME
    time.monotonic_ns = lambda: time.clock_gettime_ns(time.CLOCK_MONOTONIC)
    time.monotonic = lambda: time.monotonic_ns() / 1e9
