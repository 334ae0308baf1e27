"""The DRBD resources of this host: their files, their state in the kernel, and the answers of DRBD's programs.

The files are in a directory that is empty after a boot: ``<vm>.res`` for drbdadm, ``<vm>.conf``, which includes it, and
``<vm>.json`` with the specification. ``<vm>.fencing`` exists while fencing may be on. ``<vm>.connected`` and
``<vm>.discards`` record ``was_connected`` and ``discards`` of ``ObservedReplica``.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import socket
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaSpec
from girginosvm.core.system import path_checks
from girginosvm.hypervisor.drbd import backing, config, kernel_module, status
from girginosvm.hypervisor.drbd.shared_read import SharedRead
from girginosvm.hypervisor.process import ProcessResult, run, run_checked

DRBDADM_TIMEOUT_S: Final = 300.0  # the metadata of a large disk is written in full
# Answers of the kernel.
_HELD_OPEN: Final = -12
_NOT_STANDALONE: Final = 151  # the data has a history, so it cannot be declared new


class Applied(msgspec.Struct, frozen=True):
    """What a resource was last changed to. ``complete``: all of it was done."""

    spec: ReplicaSpec
    complete: bool


class Resources:
    """What this host has of all resources. ``directory`` is created when it is needed."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        # Each read lists all resources, and the steps of all VMs begin together when the other node fails.
        self.status = SharedRead(self._read_status)
        # One for each VM: a smaller size that came second would cut a disk off.
        self.resizes: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.extensions: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        # The VMs whose connection was dropped only to change its options. After a restart the agent connects all.
        self.owed_connections: set[str] = set()
        # For each VM, how often such a renewal has begun or ended. The number is odd while one runs.
        self.renewals: Counter[str] = Counter()

    async def _read_status(self) -> dict[str, status.ResourceStatus]:
        """Return all resources of this host by name, also those of others."""
        if not kernel_module.loaded_version():
            return {}
        return status.parse_status(await run_checked("drbdsetup", "events2", "--now", "--statistics"))

    async def require(self, vm: str) -> tuple[ReplicaSpec, status.ResourceStatus]:
        """Return a resource that is up. Raises HostError ``replica-missing``."""
        applied, resource = self.applied(vm), (await self.status()).get(vm)
        if applied is None or resource is None:
            raise HostError("replica-missing", f"DRBD on this host has no resource {vm}")
        return applied.spec, resource

    @contextlib.contextmanager
    def renewal(self, vm: str) -> Iterator[None]:
        """Keep the connection from being observed as `off`, which the cluster takes for copies that differ."""
        self.renewals[vm] += 1
        try:
            yield
        finally:
            self.renewals[vm] += 1

    def has_fencing(self, vm: str) -> bool:
        """Return whether fencing may be on."""
        return path_checks.exists(self.path(vm, "fencing"))

    def applied(self, vm: str) -> Applied | None:
        """Return what a resource was last changed to, or None if this driver has not set it up."""
        try:
            return msgspec.json.decode(self.path(vm, "json").read_bytes(), type=Applied)
        except FileNotFoundError:
            return None

    async def write_config(self, spec: ReplicaSpec, version: int, *, fencing: bool) -> dict[int, str]:
        """Write the files for drbdadm. Returns the block device of each disk, by number."""
        devices = {disk.number: await backing.attach(disk) for disk in spec.disks}
        resource = config.resource_text(spec, socket.gethostname(), devices, major=version, fencing=fencing)
        self.replace(spec.vm, "res", resource.encode())
        self.replace(spec.vm, "conf", config.main_text(str(self.path(spec.vm, "res"))).encode())
        return devices

    def write(self, spec: ReplicaSpec, *, complete: bool) -> None:
        """Record what a resource is changed to."""
        self.replace(spec.vm, "json", msgspec.json.encode(Applied(spec, complete)))

    def replace(self, vm: str, suffix: str, data: bytes) -> None:
        """Write a file that only root can read. After a power failure the directory is empty, so nothing is flushed."""
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        partial = self.path(vm, "new")
        with open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
            file.write(data)
        os.replace(partial, self.path(vm, suffix))

    def path(self, vm: str, suffix: str) -> Path:
        """Return the path of one of the files of a resource."""
        return self._directory / f"{vm}.{suffix}"

    async def drbdadm(self, vm: str, *arguments: str) -> ProcessResult:
        """Run drbdadm(8) with the configuration of one resource."""
        return await run(
            "drbdadm", "--config-file", str(self.path(vm, "conf")), *arguments, timeout_s=DRBDADM_TIMEOUT_S
        )


def check(spec: ReplicaSpec, result: ProcessResult) -> None:
    """Raise HostError for an exit code other than 0."""
    if not result.code:
        return
    # The message may contain a command line with the secret.
    message = (result.err or result.out).strip().replace(f"={spec.secret}", "=***")
    # The kernel's answer, such as "State change failed: (-2) Need access to UpToDate data".
    answer = re.search(r"[Ff]ail(?:ed|ure): \((-?\d+)\) .*", message)
    number = int(answer[1]) if answer else 0
    detail = f"DRBD: {answer[0] if answer else message[-1000:]}"
    if number == _HELD_OPEN:
        raise HostError("replica-in-use", detail)
    if number < 0 or number == _NOT_STANDALONE:
        raise HostError("replica-refused", detail)
    raise HostError("replica-failed", detail)


def get_disk(spec: ReplicaSpec, number: int) -> ReplicaDisk:
    """Return a disk of a resource. Raises HostError ``replica-missing``."""
    disk = next((disk for disk in spec.disks if disk.number == number), None)
    if disk is None:
        raise HostError("replica-missing", f"the DRBD resource {spec.vm} has no volume {number} on this host")
    return disk
