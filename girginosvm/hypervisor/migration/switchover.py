"""Keeps the pause at the end of a live migration short (docs/adr/0078-short-migration-pause.md)."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from functools import partial
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

from girginosvm.core.errors import HostError
from girginosvm.core.system import linux_calls
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.hung_qemu import read_status, status_path
from girginosvm.hypervisor.libvirt.managed_domains import find_running

# QEMU pauses the guest when it expects to send the rest of its memory in this time.
FIRST_DOWNTIME_MS: Final = 30
_LATER_DOWNTIME_MS: Final = 300  # QEMU's default
_PASSES_WITH_FIRST_DOWNTIME: Final = 3
# QEMU takes 20 % of the processor time of a guest that changes its memory too fast, and this much more after every
# second pass. With its default of 10, the guest stays slowed down for longer.
THROTTLE_STEP_PERCENT: Final = 15
_CHECK_INTERVAL_S: Final = 0.5
_EXIT_INTERVAL_S: Final = 0.02
_LAST_INTERVAL_S: Final = 0.002  # when all is sent, and the paused guest waits
_LAST_PHASES: Final = re.compile(rb"phase='(perform3_done|confirm3)'")
# libvirt is in this phase when the target has the whole guest. It then only ends QEMU, also after its own restart.
_CONFIRMED: Final = "job[@async='migration out'][@phase='confirm3']"


async def allow_longer_downtime(connection: LibvirtConnection, vm: str) -> None:
    """Raise the limit of the pause when a guest changes its memory too fast for the first one, and return then."""
    while True:
        await asyncio.sleep(_CHECK_INTERVAL_S)
        with contextlib.suppress(HostError):  # the migration meets the same error, and reports it
            if await connection.call(f"watching the migration of {vm}", partial(_raise_downtime, vm=vm)):
                return


def _raise_downtime(connection: Any, vm: str) -> bool:
    domain = find_running(connection, vm)
    if domain is None or domain.jobStats().get("memory_iteration", 0) <= _PASSES_WITH_FIRST_DOWNTIME:
        return False
    domain.migrateSetMaxDowntime(_LATER_DOWNTIME_MS)
    return True


async def wait_for_confirmed_exit(name: str, vm: str) -> bool:
    """Wait for the end of the QEMU of a domain, and return whether libvirt has ended it because the target has the
    whole guest. False also means that this is not known.

    libvirt itself notices that end only after 0.2 s, during which the guest would run nowhere.
    """
    try:
        status = read_status(name, vm)
        if status is None:
            return False
        await _wait_for_exit(int(status.get("pid", "")), status_path(name))
    except OSError, ValueError:
        return False
    return _is_confirmed(read_status(name, vm))


def _is_confirmed(status: ET.Element | None) -> bool:
    return status is not None and status.find(_CONFIRMED) is not None


async def _wait_for_exit(pid: int, status: Path) -> None:
    """Return when a process has exited (pidfd_open(2)), or the kernel has begun to free its memory.

    That takes seconds for a large guest. QEMU has closed its disks before, and can run nothing any more.
    """
    loop, has_ended = asyncio.get_running_loop(), asyncio.Event()
    process = linux_calls.pidfd_open(pid)
    try:
        loop.add_reader(process, has_ended.set)
        while not has_ended.is_set() and _has_memory(pid):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_LAST_INTERVAL_S if _is_all_sent(status) else _EXIT_INTERVAL_S):
                    await has_ended.wait()
    finally:
        loop.remove_reader(process)
        os.close(process)


def _is_all_sent(status: Path) -> bool:
    try:
        return _LAST_PHASES.search(status.read_bytes()) is not None
    except OSError:
        return False


def _has_memory(pid: int) -> bool:
    """Return False only if the main thread of a process is known to have left its address space."""
    try:
        return not Path(f"/proc/{pid}/statm").read_bytes().startswith(b"0 ")
    except OSError:
        return True
