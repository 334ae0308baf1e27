"""Finds out whether other nodes use the directory of a pool, as they do when all of them mount one share there.

Each node keeps a file with its name in the directory, and renews it every hour. So the file of a node that has given
the directory up, or of a disk's former host, ceases to count by itself.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from girginosvm.core.system import path_checks
from girginosvm.hypervisor.storage.pool_directory import MARKER, USER_PREFIX

_RENEWAL_S: Final = 3600
_VALID_S: Final = 24 * 3600
_MAX_NAME_BYTES: Final = 255


def announce(directory: Path, node: str, name: str) -> None:
    """Record that a node uses a pool. A mount point without its pool gets no file, and neither does a full pool."""
    file = directory / f"{USER_PREFIX}{node}"
    with contextlib.suppress(OSError):
        if _user_of(file, _RENEWAL_S) != name and path_checks.exists(directory / MARKER):
            descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o644)
            with open(descriptor, "w", encoding="utf-8") as opened:
                opened.write(name)


def other_users(directory: Path, node: str, name: str) -> tuple[str, ...]:
    """Return the names of the other nodes that have used a pool within a day, also of nodes in other clusters.

    A host gets a new ID when it leaves a cluster, so its own name is left out, too.
    """
    files = set(path_checks.glob(directory, f"{USER_PREFIX}*")) - {directory / f"{USER_PREFIX}{node}"}
    return tuple(sorted({_user_of(file, _VALID_S) for file in files} - {"", name}))


def users_among(directory: Path, nodes: Iterable[str]) -> tuple[str, ...]:
    """Return the names of those nodes, given by their IDs, that have used a pool within a day."""
    return tuple(sorted({_user_of(directory / f"{USER_PREFIX}{node}", _VALID_S) for node in nodes} - {""}))


def _user_of(file: Path, max_age_s: int) -> str:
    """Return the name in a file; an empty text if it is missing or too old."""
    try:
        with open(file, "rb") as opened:
            is_recent = time.time() - os.fstat(opened.fileno()).st_mtime < max_age_s
            return opened.read(_MAX_NAME_BYTES).decode("utf-8", "replace") if is_recent else ""
    except OSError:
        return ""
