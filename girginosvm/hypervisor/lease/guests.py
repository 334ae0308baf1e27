"""Tells the guard which guests still work on this host. That needs neither libvirt's daemon nor the system disk."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Final

from girginosvm.core.guests.pauses import is_harmless

# Returns the IDs of the VMs whose QEMU exists, and is not stuck in a pause. None: that is not known.
WorkingGuests = Callable[[], Collection[str] | None]

# libvirt keeps the state of each running domain here, so that it can continue after its own restart.
STATUS_DIRECTORY: Final = Path("/run/libvirt/qemu")
# The harmless reasons of a pause that have other names in these files than in libvirt's API.
_API_NAMES: Final = {"shutdown": "shutting down", "post-copy": "postcopy"}
_STATUS: Final = re.compile(rb"<domstatus state='([^']*)' reason='([^']*)' pid='(\d+)'")
_UUID: Final = re.compile(rb"<domain type=.*?<uuid>([^<]+)</uuid>", re.DOTALL)


def is_stuck(reason: str) -> bool:
    """Return whether only the agent ends a pause that has lasted. No migration ends without the agent."""
    return reason == "migration" or not is_harmless(reason)


def working_guests(directory: Path = STATUS_DIRECTORY) -> set[str] | None:
    """The interface ``WorkingGuests`` with the files of libvirt. A file outlasts its QEMU if the daemon has ended."""
    try:
        texts = [_read(directory / name) for name in os.listdir(directory) if name.endswith(".xml")]
    except OSError:
        return None
    working = set()
    for text in filter(None, texts):
        status, uuid = _STATUS.search(text), _UUID.search(text)
        if status is None or uuid is None:
            return None
        state, reason = status[1].decode(), status[2].decode()
        has_stopped = state in ("paused", "crashed") and is_stuck(_API_NAMES.get(reason, reason))
        if not has_stopped and _exists(int(status[3])):
            working.add(uuid[1].decode())
    return working


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:  # its guest has just ended
        return b""


def _exists(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:  # QEMU runs as another user
        pass
    return True
