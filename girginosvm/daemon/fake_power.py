"""Reboots the fake host of a node, or switches it off, in the steps of a real host.

The agent itself does the work of ``girginosvm-guests.service``. It then restarts together with the Raft process, and
the host boots between the two runs of the agent.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.host.host_shutdown import HostShutdown
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.daemon.shutdown_moves import moving_vms_away, wait_for_end_of_grants
from girginosvm.hypervisor.failpoints import with_failpoints
from girginosvm.hypervisor.fake.leases import LEASE_DIRECTORY
from girginosvm.hypervisor.fake.replicas import FakeReplicas
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.hypervisor.packages.fake import FakePackages
from girginosvm.hypervisor.packages.fake_boot import guests_of, shut_guest_down
from girginosvm.hypervisor.packages.interface import Packages

_POLL_S: Final = 0.5
_NEXT_BOOT: Final = "next_boot"
# The processes of the node go on, and keep these entries of /run open.
_IN_USE: Final = ("agent.", "raft.", "portal")


async def run_shutdown_service(
    state: FakeHostState, config: Settings, leases: LeaseFiles, clock: Clock, log: Logger
) -> None:
    """Move the VMs with high availability away, shut the other guests down, and wait for the end of granted leases."""
    record = HostShutdown(config.runtime_path())
    async with moving_vms_away(record, clock, log, migration_timeout_s=config.shutdown_migration_timeout):
        record.begin()
        for _ in range(2):  # the agent may have been about to start a guest
            for vm in guests_of(state):
                record.add_guest(vm)
                shut_guest_down(state, vm)
            await asyncio.sleep(_POLL_S)
    await wait_for_end_of_grants(leases, clock, config.shutdown_timeout)
    FakeReplicas(state).flush()


def empty_runtime_directory(config: Settings) -> None:
    """Delete what a node has written below /run."""
    for path in config.runtime_path().glob("*"):
        if not path.name.startswith(_IN_USE):
            _delete(path)


def boot_if_off(config: Settings) -> None:
    """Boot the fake host of a node if its last agent has begun a shutdown."""
    state = FakeHostState(config.path("fake-host.json"))
    if (kernel := state.section(_NEXT_BOOT).get("kernel")) is None:
        return
    empty_runtime_directory(config)
    _delete(config.path(LEASE_DIRECTORY))
    FakePackages(state).boot(kernel)
    with state.edit(_NEXT_BOOT) as next_boot:
        next_boot.clear()


def _delete(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path, ignore_errors=True)
    else:
        path.unlink(missing_ok=True)


def open_packages(config: Settings, clock: Clock, log: Logger, restart: Callable[[], None]) -> Packages:
    """Return the driver of a node with ``--fake-host``. ``restart`` restarts its agent and its Raft process."""
    return with_failpoints(_PackagesOfNode(config, clock, log, restart), "packages")


class _PackagesOfNode(FakePackages):
    def __init__(self, config: Settings, clock: Clock, log: Logger, restart: Callable[[], None]) -> None:
        super().__init__(FakeHostState(config.path("fake-host.json")))
        self._config, self._clock, self._log, self._restart = config, clock, log, restart

    async def _go_off(self, kernel: str, *, reboots: bool) -> None:
        config = self._config
        with self._state.edit(_NEXT_BOOT) as next_boot:
            next_boot["kernel"] = kernel
        if not config.witness:
            leases = LeaseFiles(config.path(LEASE_DIRECTORY))
            await run_shutdown_service(self._state, config, leases, self._clock, self._log)
        if reboots:
            self._restart()
        else:
            await super()._go_off(kernel, reboots=False)
