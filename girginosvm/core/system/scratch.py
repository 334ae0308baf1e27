"""Temporary directories in ``/var/tmp``, whose paths are short enough for sockets.

A job that is killed cannot delete its directories, and they can hold parts of a guest's disk. So their names have a
mark of the worker, which deletes them after the job's end.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
from pathlib import Path
from typing import Final

_PARENT: Final = Path("/var/tmp")
_MARK: Final = os.urandom(4).hex()  # a forked process has the same one


def scratch_directory(purpose: str) -> tempfile.TemporaryDirectory[str]:
    """Create a directory that only our user can enter. ``purpose`` is a word for its name."""
    return tempfile.TemporaryDirectory(prefix=f"girginosvm-{purpose}-{_MARK}", dir=_PARENT, ignore_cleanup_errors=True)


def remove_scratch_directories() -> None:
    """Delete the directories of this process, and of those that it has forked."""
    for directory in _PARENT.glob(f"girginosvm-*-{_MARK}*"):
        with contextlib.suppress(OSError):
            if directory.lstat().st_uid == os.geteuid():  # every user can create such a name
                shutil.rmtree(directory, ignore_errors=True)
