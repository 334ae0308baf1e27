"""Tells whether a job still does something, also if it reports no progress."""

from __future__ import annotations

import contextlib
import threading
from pathlib import Path

from girginosvm.core.system.child_process import descendants


def read_activity() -> bytes:
    """Return counters that change when another thread of this process, or one of its programs, reads or writes.

    They are empty if the kernel does not count that.
    """
    own = str(threading.get_native_id())
    threads = [thread for thread in Path("/proc/self/task").iterdir() if thread.name != own]
    counters = b""
    for directory in (*threads, *(Path(f"/proc/{process}") for process in descendants())):
        with contextlib.suppress(OSError):  # it has ended meanwhile
            counters += (directory / "io").read_bytes()
    return counters
