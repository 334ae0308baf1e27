"""Shows how far the migration of the only VM of a virtual host is, and keeps it there."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from girginosvm.core.host.warm_standbys import WARM_STANDBY_URI
from tests.support.lab.lab_host import LabHost


def power_on(host: LabHost) -> str:
    """Return the guest's state in libvirt, or an empty text if it is off."""
    return "".join(re.findall(r"<domstatus state='(\w+)'", _status(host)))


def is_all_sent(source: LabHost) -> bool:
    """Return whether the source has sent the last data, and waits for the answer of the target."""
    return "phase='perform3_done'" in _status(source)


def _status(host: LabHost) -> str:
    """Return libvirt's status file of the guest, which can be read while libvirtd is stopped."""
    for file in (host.state / "run/libvirt/qemu").glob("*-????????.xml"):
        with suppress(FileNotFoundError):
            text = file.read_text()
            return "" if WARM_STANDBY_URI in text else text
    return ""


@contextmanager
def stopped(pids: list[int]) -> Iterator[None]:
    """Keep processes from running during the block."""
    assert pids
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)
