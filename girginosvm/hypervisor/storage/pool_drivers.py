"""What the host has to do for a kind of storage pool, and which driver does that for each kind."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path
from typing import Final, Protocol

from girginosvm.core.host.host_types import ObservedVolume, PoolFacts, VolumeSpec
from girginosvm.core.storage.kinds import DIRECTORY, LVM, LVM_THIN, kind_of
from girginosvm.hypervisor.storage.directory_pool import DirectoryVolumes
from girginosvm.hypervisor.storage.lvm_pool import LvmVolumes


class PoolDriver(Protocol):
    """The pools of one kind. ``HostVolumes`` makes sure that a pool is the one that the host has used before."""

    async def read_marker(self, place: str) -> str | None:
        """See ``Places``."""
        ...

    async def write_marker(self, place: str) -> str:
        """See ``Places``."""
        ...

    async def list_disks(self, place: str) -> frozenset[str]:
        """See ``Places``."""
        ...

    async def require_pool(self, path: str) -> None:
        """Raise HostError if the place of a pool exists, but the pool in it does not."""
        ...

    async def facts(self, path: str) -> PoolFacts:
        """See ``Volumes``."""
        ...

    async def observe(self, path: str, only: Collection[str] | None = None) -> tuple[ObservedVolume, ...]:
        """See ``Volumes``."""
        ...

    async def ensure(self, spec: VolumeSpec) -> None:
        """See ``Volumes``."""
        ...

    async def remove(self, path: str) -> None:
        """See ``Volumes``."""
        ...

    async def remove_leftovers(self, path: str, vms: Collection[str] | None = None) -> tuple[str, ...]:
        """See ``Volumes``."""
        ...


def _lvm_driver(root: Path) -> PoolDriver:
    return LvmVolumes()


# By the name of each kind, what makes its driver from the root directory of the node. The drivers of shared pools
# come from ``HostSharedPools``.
DRIVERS: Final[dict[str, Callable[[Path], PoolDriver]]] = {
    DIRECTORY.name: DirectoryVolumes,
    LVM.name: _lvm_driver,
    LVM_THIN.name: _lvm_driver,
}


class PoolDrivers:
    """The drivers of one host. Kinds with the same entry in ``DRIVERS`` share a driver, and so its work in progress."""

    def __init__(self, root: Path) -> None:
        self._drivers = {create: create(root) for create in set(DRIVERS.values())}

    def for_path(self, path: str) -> PoolDriver:
        """Return the driver of a pool or disk."""
        return self._drivers[DRIVERS[kind_of(path).name]]
