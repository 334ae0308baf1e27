"""Calls of Linux that our Python lacks, because it was built for an old C library (ADR 0161).

They behave like those of ``os`` and ``signal``, and raise OSError.
"""

from __future__ import annotations

import ctypes
import os
from typing import Final

MFD_CLOEXEC: Final = 1
TCP_NOTSENT_LOWAT: Final = 25
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


def memfd_create(name: str, flags: int = MFD_CLOEXEC) -> int:
    """Return the descriptor of a new file that exists only in memory."""
    return _checked(_LIBC.memfd_create(name.encode(), flags))


def pidfd_open(pid: int, flags: int = 0) -> int:
    """Return a descriptor that stands for a process, and becomes readable when the process ends."""
    return _checked(_LIBC.pidfd_open(pid, flags))


def pidfd_send_signal(process: int, number: int) -> None:
    """Send a signal to the process of a descriptor, and never to a later one with the same ID."""
    _checked(_LIBC.pidfd_send_signal(process, number, None, 0))


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(code := ctypes.get_errno(), os.strerror(code))
    return result
