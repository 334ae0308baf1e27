"""Keeps a guest paused until its clients of Ceph are in the log, since a failover fences only those.

QEMU has a client for each disk, which takes no lock and writes nothing while the guest is paused. libvirt never
replaces a QEMU by itself: reboots, the watchdog and a failed migration keep the process, and so its clients. A client
that was fenced cannot be recorded again, so its guest stays paused.

The methods that take a domain run in threads of the connection. libvirt-python has no types, so domains are ``Any``.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, Final

import libvirt

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.storage.shared import SharedPoolState, cannot_open_in_full_pool
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.domain_xml import parse_domain
from girginosvm.hypervisor.shared_storage.interface import SharedPools

# This metadata element tells the next process that a pause is ours, and not a user's.
HOLD_URI: Final = "urn:girginosvm:hold:1"
_HOLD_KEY: Final = "girginosvm-hold"
_LIVE: Final = libvirt.VIR_DOMAIN_AFFECT_LIVE
_CONFIG: Final = libvirt.VIR_DOMAIN_AFFECT_CONFIG


def shared(paths: Iterable[str]) -> tuple[str, ...]:
    """Return the disks that are in shared pools with a fence."""
    return tuple(path for path in paths if kind_of(path).fence != "none")


def with_clients(paths: Iterable[str]) -> tuple[str, ...]:
    """Return the disks whose clients have to be recorded."""
    return tuple(path for path in paths if kind_of(path).fence == "blocklist")


def disks_of(domain: Any) -> tuple[str, ...]:
    """Return the paths of the disks that a domain has open, or opens at its start."""
    return tuple(disk.path for disk in parse_domain(domain.XMLDesc(0)).disks)


class WriteGate:
    """Without ``pools``, no guest gets a disk in a shared pool."""

    def __init__(self, connection: LibvirtConnection, pools: SharedPools | None = None) -> None:
        self._connection, self._pools = connection, pools
        # A cancelled call continues in its thread, and must not attach a disk between a record and a resumption.
        self._turns: defaultdict[str, threading.RLock] = defaultdict(threading.RLock)
        self._probes: dict[str, asyncio.Task[SharedPoolState]] = {}
        self._is_full: dict[str, bool] = {}  # what each pool has said at its last probe
        self._expected: dict[str, tuple[str, ...]] = {}  # the disks of VMs that migrate to this host
        self._arrivals: dict[str, tuple[int, frozenset[str]]] = {}  # libvirt's number of the QEMU, and recorded disks
        self._recording: set[asyncio.Task[None]] = set()

    async def probe(self, paths: Iterable[str]) -> None:
        """Raise HostError unless the shared pools of these disks answer. QEMU would wait for them for minutes.

        The VMs of a failover come together, and share one question."""
        for pool in sorted({os.path.dirname(path) for path in shared(paths)}):
            if pool not in self._probes or self._probes[pool].done():
                self._probes[pool] = asyncio.create_task(self._require_pools().probe(pool))
            self._is_full[pool] = (await asyncio.shield(self._probes[pool])).is_full

    async def open(self, paths: Iterable[str]) -> None:
        """Make disks ready for a guest or a program of this host. Raises HostError as ``SharedPools.open_disks``."""
        if disks := shared(paths):
            await self._require_pools().open_disks(disks)

    def require_room(self, paths: Iterable[str]) -> None:
        """Raise HostError if ``probe`` has found one of these disks in a full pool on Ceph.

        To open such a disk is a write, for which QEMU would wait until the pool has room."""
        for pool in sorted({os.path.dirname(path) for path in with_clients(paths)}):
            if self._is_full.get(pool):
                raise cannot_open_in_full_pool(pool)

    def admit(self, domain: Any, paths: Iterable[str] | None = None) -> None:
        """Record the clients of some disks that QEMU has open, by default of all. Raises a Problem."""
        if disks := with_clients(disks_of(domain) if paths is None else paths):
            process = domain.connect().lookupByUUIDString(domain.UUIDString()).ID()
            self._connection.wait_for(self._require_pools().admit(domain.UUIDString(), disks))
            if domain.connect().lookupByUUIDString(domain.UUIDString()).ID() != process:
                raise HostError("domain-off", "the VM is not running")  # a later QEMU has other clients

    def resume(self, domain: Any) -> None:
        """Let a paused guest continue. After a Problem it stays paused, until ``Domains.start`` succeeds."""
        with self._turns[domain.UUIDString()]:
            self._resume(domain)

    def _resume(self, domain: Any) -> None:
        definition = domain.XMLDesc(0)
        disks = [disk.path for disk in parse_domain(definition).disks]
        is_recorded = self.is_recorded_arrival(domain, disks)
        self._arrivals.pop(domain.UUIDString(), None)
        try:
            self.admit(domain, () if is_recorded else disks)
        except Problem:
            with contextlib.suppress(libvirt.libvirtError):  # it has ended
                _set_hold(domain, _LIVE, is_held=True)
            raise
        domain.resume()
        if HOLD_URI in definition:
            _set_hold(domain, _LIVE, is_held=False)

    def boot(self, domain: Any) -> None:
        """Start a domain. It is off again if its clients cannot be recorded."""
        if not with_clients(disks_of(domain)):
            domain.create()
            return
        self.require_room(disks_of(domain))
        _set_hold(domain, _CONFIG, is_held=True)  # so that QEMU has it from its first moment
        try:
            domain.createWithFlags(libvirt.VIR_DOMAIN_START_PAUSED)
        finally:
            _set_hold(domain, _CONFIG, is_held=False)
        self.release_or_end(domain)

    def release_or_end(self, domain: Any) -> None:
        """Resume a guest that has never run in this QEMU, or end it and raise the reason."""
        try:
            self.resume(domain)
        except Problem:
            with contextlib.suppress(libvirt.libvirtError):
                domain.destroy()
            raise

    @contextlib.contextmanager
    def attaching(self, domain: Any, path: str) -> Iterator[None]:
        """Keep a guest from a disk that it gets in this block, until the client of that disk is recorded."""
        if shared([path]):
            self._connection.wait_for(self.probe([path]))
            self.require_room([path])
            self._connection.wait_for(self.open([path]))
        if not with_clients([path]):
            yield
            return
        with self._turns[domain.UUIDString()]:
            is_running = domain.state()[0] == libvirt.VIR_DOMAIN_RUNNING
            if is_running:
                _set_hold(domain, _LIVE, is_held=True)
                domain.suspend()
            try:
                yield
            finally:
                (self.resume if is_running else self.admit)(domain)

    def expect(self, vm: str, paths: Iterable[str]) -> None:
        """Record the clients of a VM that migrates to this host while its memory is copied, and not in its pause."""
        self._arrivals.pop(vm, None)
        self._expected.pop(vm, None)
        if disks := with_clients(paths):
            self._expected[vm] = disks

    def is_recorded_arrival(self, domain: Any, paths: Iterable[str]) -> bool:
        """Return whether this QEMU has just arrived, and the clients of these disks were recorded meanwhile."""
        return self._arrivals.get(domain.UUIDString()) == (domain.ID(), frozenset(with_clients(paths)))

    def on_lifecycle(self, vm: str, event: int, detail: int) -> None:
        """Notice that the QEMU of an expected VM has opened its disks, or has ended."""
        if event == libvirt.VIR_DOMAIN_EVENT_STOPPED:
            self._arrivals.pop(vm, None)
        has_arrived = (event, detail) == (libvirt.VIR_DOMAIN_EVENT_STARTED, libvirt.VIR_DOMAIN_EVENT_STARTED_MIGRATED)
        if has_arrived and (disks := self._expected.pop(vm, ())):
            task = asyncio.create_task(self._record_arrival(vm, disks))
            self._recording.add(task)
            task.add_done_callback(self._recording.discard)

    async def _record_arrival(self, vm: str, disks: tuple[str, ...]) -> None:
        def record(connection: Any) -> None:
            domain = connection.lookupByUUIDString(vm)
            self.admit(domain, disks)
            self._arrivals[vm] = (domain.ID(), frozenset(disks))

        with contextlib.suppress(Problem):  # ``resume`` then records them
            await self._connection.call_separately(f"receiving {vm}", record)

    def _require_pools(self) -> SharedPools:
        if self._pools is None:
            raise HostError("pool-unavailable", "this process has no connection to shared storage pools")
        return self._pools


def _set_hold(domain: Any, flags: int, *, is_held: bool) -> None:
    element, key = ("<hold/>", _HOLD_KEY) if is_held else (None, None)
    domain.setMetadata(libvirt.VIR_DOMAIN_METADATA_ELEMENT, element, key, HOLD_URI, flags)
