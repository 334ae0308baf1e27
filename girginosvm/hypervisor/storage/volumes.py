"""The driver ``Volumes`` of a real host: the path of a pool or disk decides whether it is on LVM or in a directory."""

from __future__ import annotations

from pathlib import Path

from girginosvm.core.host.host_types import ObservedVolume, PoolFacts, VolumeSpec
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.hypervisor.storage.directory_pool import DirectoryVolumes
from girginosvm.hypervisor.storage.lvm_pool import LvmVolumes


class HostVolumes:
    """The interface ``Volumes``. Directories are below ``root``."""

    def __init__(self, root: Path) -> None:
        self._directories = DirectoryVolumes(root)
        self._lvm = LvmVolumes()

    def _driver(self, path: str) -> DirectoryVolumes | LvmVolumes:
        return self._lvm if lvm_names(path)[0] else self._directories

    async def ensure_pool(self, path: str) -> None:
        """See ``Volumes``."""
        await self._driver(path).ensure_pool(path)

    async def facts(self, path: str) -> PoolFacts:
        """See ``Volumes``."""
        return await self._driver(path).facts(path)

    async def observe(self, path: str) -> tuple[ObservedVolume, ...]:
        """See ``Volumes``."""
        return await self._driver(path).observe(path)

    async def ensure(self, spec: VolumeSpec) -> None:
        """See ``Volumes``."""
        await self._driver(spec.path).ensure(spec)

    async def remove(self, path: str) -> None:
        """See ``Volumes``."""
        await self._driver(path).remove(path)

    async def remove_leftovers(self, path: str) -> tuple[str, ...]:
        """See ``Volumes``."""
        return await self._driver(path).remove_leftovers(path)
