"""The driver ``Leases``: tells the guard which leases to request and to grant."""

from __future__ import annotations

import asyncio

from girginosvm.core.errors import disk_error
from girginosvm.core.host.leases import LeaseSpec, ObservedLease
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.hypervisor.lease.frame_filter import FrameFilter, enforced_subjects


class HostLeases:
    """The interface ``Leases``. The filter is changed before the file, so that an interrupted change is repeated."""

    def __init__(self, files: LeaseFiles, frame_filter: FrameFilter) -> None:
        self._files = files
        self._filter = frame_filter
        self._lock = asyncio.Lock()

    async def observe(self) -> dict[str, ObservedLease]:
        """See ``Leases``."""
        return {vm: self._files.observe(spec) for vm, spec in self._files.specs().items()}

    async def ensure(self, spec: LeaseSpec) -> None:
        """See ``Leases``."""
        async with self._lock:
            await self._filter.enforce(enforced_subjects((self._files.specs() | {spec.vm: spec}).values()))
            try:
                self._files.write_spec(spec)
            except OSError as error:
                raise disk_error("directory-refused", str(error.filename), error) from error

    async def remove(self, vm: str) -> None:
        """See ``Leases``."""
        async with self._lock:
            specs = self._files.specs()
            if specs.pop(vm, None) is not None:
                await self._filter.enforce(enforced_subjects(specs.values()))
                self._files.remove(vm)
