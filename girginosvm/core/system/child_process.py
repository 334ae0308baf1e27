"""Starts this program again as a child process that ends with its parent."""

from __future__ import annotations

import ctypes
import os
import signal
import sys
from typing import Final

CHILD_FLAG: Final = "--child-of"
_PR_SET_PDEATHSIG: Final = 1


def exit_with_parent(parent: int) -> None:
    """Let the kernel end this process when ``parent`` ends. Exits at once if it has ended already."""
    ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    if os.getppid() != parent:
        raise SystemExit("the supervisor has ended")


def own_command(*arguments: str) -> list[str]:
    """Return a command line that runs this program with other arguments. The executable has no interpreter."""
    if hasattr(sys.modules.get("girginosvm.__main__"), "__compiled__"):
        return [os.readlink("/proc/self/exe"), *arguments]
    return [sys.executable, "-m", "girginosvm", *arguments]
