"""Starts this program again as a child process that ends with its parent."""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import sys
from pathlib import Path
from typing import Final

CHILD_FLAG: Final = "--child-of"
_PR_SET_PDEATHSIG: Final = 1
_PR_SET_CHILD_SUBREAPER: Final = 36
_LOW_NICENESS: Final = 10
_IOPRIO_SET: Final = {"x86_64": 251, "aarch64": 30}  # the numbers of the system call, which libc does not wrap
_IOPRIO_WHO_PROCESS: Final = 1
# The lowest level of the class "best effort". In the class "idle", a busy disk would never serve the process.
_LOW_IO_PRIORITY: Final = 2 << 13 | 7


def exit_with_parent(parent: int) -> None:
    """Let the kernel end this process when ``parent`` ends. Exits at once if it has ended already."""
    ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    if os.getppid() != parent:
        raise SystemExit("the supervisor has ended")


def own_command(*arguments: str) -> list[str]:
    """Return a command line that runs this program with other arguments. The executable has no interpreter."""
    if hasattr(sys.modules.get("girginosvm.__main__"), "__compiled__"):
        # The kernel adds this word when rpm has replaced the file.
        return [os.readlink("/proc/self/exe").removesuffix(" (deleted)"), *arguments]
    return [sys.executable, "-m", "girginosvm", *arguments]


def adopt_orphans() -> None:
    """Become the parent of every descendant whose own parent ends."""
    ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def descendants() -> list[int]:
    """Return the ids of this process's children, of their children, and so on."""
    children: dict[int, list[int]] = {}
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError, IndexError):  # it has ended meanwhile
            parent = Path("/proc", name, "stat").read_bytes().rpartition(b")")[2].split()[1]
            children.setdefault(int(parent), []).append(int(name))
    found = children.pop(os.getpid(), [])
    for process in found:
        found += children.pop(process, [])
    return found


def lower_priority() -> None:
    """Give this thread, and the threads and programs that it starts, a low priority for processor and disks."""
    os.nice(_LOW_NICENESS)
    if number := _IOPRIO_SET.get(os.uname().machine):
        ctypes.CDLL(None, use_errno=True).syscall(number, _IOPRIO_WHO_PROCESS, 0, _LOW_IO_PRIORITY)
