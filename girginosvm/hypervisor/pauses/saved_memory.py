"""Writes the memory of a guest to a file, and ends the guest. These functions run in threads of the connection.

The file gets its name only after QEMU has ended. So no guest has written to its disks since a file with that name was
saved. libvirt-python has no types, so domains are ``Any``.
"""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import Any, Final

import libvirt

from girginosvm.core.errors import HostError
from girginosvm.core.host.vm_types import UNFINISHED_MEMORY
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.hypervisor.libvirt.managed_domains import require_domain
from girginosvm.hypervisor.libvirt.processors import record_origin
from girginosvm.hypervisor.storage.growing_files import writing_behind

_POLL_S: Final = 0.2
_SAVING: Final = [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_SAVE]
_SAVED: Final = [libvirt.VIR_DOMAIN_SHUTOFF, libvirt.VIR_DOMAIN_SHUTOFF_SAVED]


def save(connection: Any, vm: str, path: Path) -> None:
    """Save the memory, or finish what an earlier process has begun."""
    domain, unfinished = require_domain(connection, vm), Path(f"{path}{UNFINISHED_MEMORY}")
    while domain.state() == _SAVING:  # libvirt continues when the process that asked has ended
        time.sleep(_POLL_S)
    if domain.isActive():
        record_origin(connection, domain)
        unfinished.unlink(missing_ok=True)
        with writing_behind(str(unfinished)):
            domain.save(str(unfinished))
    elif path_checks.exists(path):
        return
    elif domain.state() != _SAVED or not path_checks.exists(unfinished):
        raise HostError("domain-off", "cannot save the memory of the VM: it is not running")
    try:
        os.chmod(unfinished, 0o600)
        fsync_path(unfinished)
        unfinished.rename(path)
        fsync_path(path.parent)
    except OSError as error:
        raise HostError("volume-failed", f"{path}: {error.strerror}") from error


def use_up(path: Path) -> None:
    """Delete saved memory for good, so that not even a power failure lets it be loaded again."""
    try:
        path.unlink(missing_ok=True)
        fsync_path(path.parent)
    except OSError as error:
        raise HostError("volume-failed", f"{path}: {error.strerror}") from error
