"""The driver ``Leases``: tells the guard which leases to request and to grant."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator, Sequence

from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.host.leases import OFFER_MS, LeaseSpec, ObservedLease
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.hypervisor.lease.frame_filter import FrameFilter, restricted_subjects


class HostLeases:
    """The interface ``Leases``. The filter is changed before the files, so that an interrupted change is repeated.

    Changes that wait at the same time are one transaction. When a standby node fails, the leases of all its VMs have to
    be changed within the few seconds that are left of them.
    """

    def __init__(self, files: LeaseFiles, frame_filter: FrameFilter) -> None:
        self._files = files
        self._filter = frame_filter
        self._lock = asyncio.Lock()
        self._waiting: dict[object, tuple[str, LeaseSpec | None]] = {}  # by call; None removes the lease of the VM
        self._filter_may_differ = True  # a change may have been interrupted, also in the last process

    async def observe(self) -> dict[str, ObservedLease]:
        """See ``Leases``. After an interrupted change, the filter is first set to what the files say."""
        if self._filter_may_differ and not self._lock.locked() and self._files.has_directory():
            with contextlib.suppress(HostError):  # a guest may be waiting for a step that needs no filter
                async with self._lock:
                    await self._apply({})
        return {vm: self._files.observe(spec) for vm, spec in self._files.specs().items()}

    async def ensure(self, spec: LeaseSpec) -> None:
        """See ``Leases``."""
        await self._change(spec.vm, spec)

    async def remove(self, vm: str) -> None:
        """See ``Leases``."""
        if self._files.spec(vm) is not None:
            await self._change(vm, None)

    async def offer(self, vms: Sequence[str], now_ms: int) -> None:
        """See ``Leases``."""
        with _as_host_error():
            self._files.write_offers(dict.fromkeys(vms, now_ms + OFFER_MS))

    async def confirm_agent(self, now_ms: int) -> None:
        """See ``Leases``."""
        with contextlib.suppress(OSError):  # there is no directory before the first lease
            self._files.record_agent_alive(now_ms)

    async def _change(self, vm: str, spec: LeaseSpec | None) -> None:
        """Return when this or another call has made the change. If that one fails, the next one tries it again."""
        call = object()
        self._waiting[call] = vm, spec
        try:
            await asyncio.sleep(0)  # the other tasks of this round add their changes
            async with self._lock:
                if call in self._waiting:
                    calls = dict(self._waiting)
                    await self._apply(dict(calls.values()))
                    for done in calls:
                        self._waiting.pop(done, None)
        finally:
            self._waiting.pop(call, None)

    async def _apply(self, changes: dict[str, LeaseSpec | None]) -> None:
        self._filter_may_differ = True
        with _as_host_error():
            self._files.create_directory()  # it tells the next process that the filter may have been changed
        await self._filter.enforce(*restricted_subjects(filter(None, (self._files.specs() | changes).values())))
        with _as_host_error():
            for vm, spec in changes.items():
                if spec is None:
                    self._files.remove(vm)
                else:
                    self._files.write_spec(spec)
        self._filter_may_differ = False


@contextlib.contextmanager
def _as_host_error() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise disk_error("directory-refused", str(error.filename), error) from error
