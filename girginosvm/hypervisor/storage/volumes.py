"""The driver ``Volumes`` of a real host, which passes each call on to the driver of its kind of pool."""

from __future__ import annotations

import contextlib
import os
from collections.abc import AsyncIterator, Collection
from pathlib import Path
from typing import TYPE_CHECKING

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec, ObservedVolume, PoolFacts, VolumeSpec
from girginosvm.core.host.pool_types import PoolHistory
from girginosvm.core.storage.ceph_access import not_connected
from girginosvm.core.storage.kinds import RBD, kind_of
from girginosvm.core.system.storage_threads import in_storage_thread
from girginosvm.hypervisor.storage import disk_reuse
from girginosvm.hypervisor.storage.backing_chain import read_chain
from girginosvm.hypervisor.storage.known_pools import KnownPools
from girginosvm.hypervisor.storage.pool_drivers import DRIVERS, PoolDriver, PoolDrivers
from girginosvm.hypervisor.storage.pool_places import HostPlaces

if TYPE_CHECKING:
    from girginosvm.hypervisor.shared_storage.driver import HostSharedPools


def _has_marker(path: str) -> bool:
    return kind_of(path).name in DRIVERS


class HostVolumes:
    """The interface ``Volumes``. Directories are below ``root``.

    A pool can be unmounted during a call. So it is checked before a change, and again before a result is trusted.
    The drivers of shared pools do that themselves, and need no marker: their settings say which storage it is.
    """

    def __init__(self, root: Path, shared: HostSharedPools | None = None) -> None:
        self._local, self._shared = PoolDrivers(root), shared
        self._known = KnownPools(HostPlaces(root, self._driver))

    def _shared_pools(self, path: str) -> HostSharedPools:
        if self._shared is None:
            raise not_connected(path)
        return self._shared

    def _driver(self, path: str) -> PoolDriver:
        return self._local.for_path(path) if _has_marker(path) else self._shared_pools(path).pool_driver(path)

    async def _require(self, path: str) -> None:
        if _has_marker(path):
            await self._known.require(path)

    async def _open(self, *disks: DiskSpec) -> None:
        if paths := [disk.path for disk in disks if not _has_marker(disk.path)]:
            await self._shared_pools(paths[0]).open_disks(paths)

    async def ensure_pool(self, path: str, history: PoolHistory | None = None) -> None:
        """See ``Volumes``."""
        if _has_marker(path):
            await self._known.recognize(path, history)
        await self._driver(path).require_pool(path)

    async def facts(self, path: str) -> PoolFacts:
        """See ``Volumes``."""
        facts = await self._driver(path).facts(path)
        try:
            await self._require(path)
        except HostError as error:
            return PoolFacts(path, 0, 0, error.detail)
        return facts

    async def observe(self, path: str, only: Collection[str] | None = None) -> tuple[ObservedVolume, ...]:
        """See ``Volumes``."""
        await self._require(path)
        volumes = await self._driver(path).observe(path, only)
        if not volumes:
            await self._require(path)
        return volumes

    async def ensure(self, spec: VolumeSpec) -> None:
        """See ``Volumes``."""
        await self._require(os.path.dirname(spec.path))
        await self._driver(spec.path).ensure(spec)
        await self._require(os.path.dirname(spec.path))

    @contextlib.asynccontextmanager
    async def fill(self, disk: DiskSpec) -> AsyncIterator[DiskSpec]:
        """See ``Volumes``."""
        await self._require(os.path.dirname(disk.path))
        await self._open(disk)
        yield disk
        await self._require(os.path.dirname(disk.path))

    async def remove(self, path: str) -> None:
        """See ``Volumes``."""
        await self._require(os.path.dirname(path))
        await self._driver(path).remove(path)
        await self._require(os.path.dirname(path))

    async def copy(self, source: DiskSpec, target: DiskSpec, size_bytes: int) -> None:
        """See ``Volumes``. qemu-img creates no file, so it fails by itself while a pool is not mounted."""
        await self._open(source, target)
        if kind_of(target.path) is RBD:
            async with self._shared_pools(target.path).rbd.replacing(target.path) as scratch:
                await disk_reuse.copy(source, DiskSpec(scratch, target.format, ""), size_bytes)
        else:
            await disk_reuse.copy(source, target, size_bytes)

    async def remove_snapshots(self, path: str) -> None:
        """See ``Volumes``."""
        if kind_of(path) is RBD:
            await self._shared_pools(path).rbd.remove_snapshots(path)
        else:
            await disk_reuse.remove_snapshots(path)

    async def backing_chain(self, path: str, disk_format: str = "qcow2") -> tuple[str, ...]:
        """See ``Volumes``."""
        if disk_format != "qcow2" or kind_of(path) is RBD:
            return ()
        chain = await in_storage_thread(path, read_chain, path)
        for file in (path, *chain):
            if kind_of(file).has_linked_clones:
                await self._require(os.path.dirname(file))
        return chain

    async def remove_leftovers(self, path: str, vms: Collection[str] | None = None) -> tuple[str, ...]:
        """See ``Volumes``."""
        await self._require(path)
        return await self._driver(path).remove_leftovers(path, vms)
