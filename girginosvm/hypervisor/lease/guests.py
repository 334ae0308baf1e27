"""Tells the guard which guests still work on this host. That needs neither libvirt's daemon nor the system disk."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Final

# Returns the IDs of the VMs whose QEMU exists, and is not stuck in a pause. None: that is not known.
WorkingGuests = Callable[[], Collection[str] | None]

# libvirt keeps the state of each running domain here, so that it can continue after its own restart.
STATUS_DIRECTORY: Final = Path("/run/libvirt/qemu")
# Only the agent ends these pauses once they have lasted: after an error of the disks, and after a broken migration.
STUCK_REASONS: Final = frozenset(("ioerror", "migration"))
_STATUS: Final = re.compile(rb"<domstatus state='[^']*' reason='([^']*)' pid='(\d+)'")
_UUID: Final = re.compile(rb"<domain type=.*?<uuid>([^<]+)</uuid>", re.DOTALL)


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
        if status[1].decode() not in STUCK_REASONS and _exists(int(status[2])):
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
