"""The driver ``SharedPools`` of a real host. The code for a kind is imported when the host has such a pool."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path
from typing import TYPE_CHECKING

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.storage.kinds import LUN, RBD, kind_of
from girginosvm.core.storage.lun import LunLog
from girginosvm.core.storage.shared import DiskClient, RecordClients, SharedPoolSpec, SharedPoolState
from girginosvm.core.system import path_checks
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.shared_storage.lun_connections import LunConnections
from girginosvm.hypervisor.shared_storage.nfs.mount_table import MOUNT_POINTS
from girginosvm.hypervisor.storage.pool_drivers import PoolDriver

if TYPE_CHECKING:
    from girginosvm.hypervisor.lun.interface import Luns
    from girginosvm.hypervisor.lun.pools import LunPools
    from girginosvm.hypervisor.shared_storage.ceph.disks import RbdDisks
    from girginosvm.hypervisor.shared_storage.ceph.pools import CephPools
    from girginosvm.hypervisor.shared_storage.nfs.pools import NfsPools


class HostSharedPools:
    """The interface ``SharedPools``. ``runtime_dir`` is empty after a boot."""

    def __init__(
        self, root: Path, runtime_dir: Path, libvirt: LibvirtConnection, luns: Callable[[], Luns] | None = None
    ) -> None:
        self._root, self._ceph_directory, self._libvirt = root, runtime_dir / "ceph", libvirt
        self._find_luns, self._lun_connections = luns, LunConnections(runtime_dir / "lun-pools.json")
        self._lun_log: LunLog | None = None
        self._lun_pools: LunPools | None = None
        self._recorder: RecordClients | None = None
        self._ceph_pools: CephPools | None = None
        self._nfs_pools: NfsPools | None = None
        self._nfs_volumes: PoolDriver | None = None
        if path_checks.is_dir(self._ceph_directory):
            self._ceph()  # the definitions of running guests need the settings of their pools at once

    @property
    def rbd(self) -> RbdDisks:
        """What other drivers change disks on Ceph with."""
        return self._ceph().disks

    def pool_driver(self, path: str) -> PoolDriver:
        """Return the driver of the disks in a shared pool."""
        if kind_of(path) is RBD:
            return self._ceph().volumes
        if kind_of(path) is LUN:
            return self._lun().volumes
        if self._nfs_volumes is None:
            from girginosvm.hypervisor.shared_storage.nfs.volumes import NfsVolumes

            self._nfs_volumes = NfsVolumes(self._root)
        return self._nfs_volumes

    async def connect(self, spec: SharedPoolSpec) -> None:
        """See ``SharedPools``."""
        await self._pools(spec.path).connect(spec)

    async def disconnect(self, path: str) -> None:
        """See ``SharedPools``."""
        await self._pools(path).disconnect(path)

    async def connected(self) -> tuple[str, ...]:
        """See ``SharedPools``."""
        on_ceph = await self._ceph_pools.connected() if self._ceph_pools else ()
        on_nfs = await self._nfs().connected() if self._nfs_pools or path_checks.is_dir(MOUNT_POINTS) else ()
        return tuple(sorted((*on_ceph, *on_nfs, *self._lun_connections.load())))

    async def probe(self, path: str) -> SharedPoolState:
        """See ``SharedPools``."""
        return await self._pools(path).probe(path)

    async def serves_data(self, path: str) -> bool:
        """See ``SharedPools``."""
        return await self._pools(path).serves_data(path)

    async def read_notes(self, path: str) -> dict[str, str]:
        """See ``SharedPools``."""
        return await self._pools(path).read_notes(path)

    async def write_note(self, path: str, name: str, text: str | None) -> None:
        """See ``SharedPools``."""
        await self._pools(path).write_note(path, name, text)

    def set_recorder(self, record: RecordClients) -> None:
        """See ``SharedPools``."""
        self._recorder = record

    def set_lun_log(self, log: LunLog) -> None:
        """See ``SharedPools``."""
        self._lun_log = log
        if self._lun_pools is not None:
            self._lun_pools.set_log(log)

    async def open_disks(self, paths: Collection[str]) -> None:
        """See ``SharedPools``."""
        if any(kind_of(path) is LUN for path in paths):
            await self._lun().open_disks(paths)

    async def grow_volume(self, path: str, size_bytes: int) -> None:
        """Enlarge a volume on a LUN to at least this size, with zeros. Its guest is not told."""
        await self._lun().volumes.grow(path, size_bytes)

    async def grow_pool(self, path: str) -> None:
        """See ``SharedPools``."""
        await self._lun().volumes.grow_pool(path)

    async def admit(self, vm: str, disks: Collection[str]) -> None:
        """See ``SharedPools``."""
        if on_ceph := [disk for disk in disks if kind_of(disk) is RBD]:
            await self._ceph().admit(vm, on_ceph)

    async def clients(self, disk: str) -> tuple[DiskClient, ...]:
        """See ``SharedPools``."""
        return await self._ceph().clients(disk) if kind_of(disk) is RBD else ()

    async def guest_users(self, path: str) -> dict[str, tuple[str, ...]]:
        """See ``SharedPools``."""
        return await self._ceph().guest_users(path) if kind_of(path) is RBD else {}

    async def fence(self, path: str, addresses: Collection[str], disks: Collection[str]) -> None:
        """See ``SharedPools``."""
        await self._ceph().fence(path, addresses, disks)

    async def release(self, path: str, addresses: Collection[str]) -> None:
        """See ``SharedPools``."""
        await self._ceph().release(path, addresses)

    async def is_locked(self, disk: str) -> bool:
        """See ``SharedPools``."""
        return kind_of(disk).fence == "lock" and await self._nfs().is_locked(disk)

    async def open_trial(self, disk: str) -> str:
        """See ``SharedPools``."""
        return await self._with_trials(disk).open_trial(disk)

    async def write_trial(self, disk: str) -> bool:
        """See ``SharedPools``."""
        return await self._with_trials(disk).write_trial(disk)

    async def close_trial(self, disk: str) -> None:
        """See ``SharedPools``."""
        await self._with_trials(disk).close_trial(disk)

    async def close(self) -> None:
        """End all processes and tasks. The pools stay usable for guests."""
        for pools in (self._ceph_pools, self._nfs_pools):
            if pools is not None:
                await pools.close()

    async def _record(self, vm: str, addresses: dict[str, tuple[str, ...]]) -> None:
        if self._recorder is None:
            raise HostError("pool-unavailable", phrase("this node cannot record its clients of Ceph yet; try again"))
        try:
            await self._recorder(vm, addresses)
        except HostError:
            raise
        except Problem as problem:
            raise HostError("pool-unavailable", problem.detail_message or problem.detail) from problem

    def _pools(self, path: str) -> CephPools | NfsPools | LunPools:
        return self._lun() if kind_of(path) is LUN else self._with_trials(path)

    def _lun(self) -> LunPools:
        if self._lun_pools is None:
            from girginosvm.hypervisor.lun.pools import LunPools

            if self._find_luns is None:
                raise HostError("pool-unavailable", "this process has no connection to shared storage pools")
            self._lun_pools = LunPools(self._find_luns(), self._lun_connections)
            if self._lun_log is not None:
                self._lun_pools.set_log(self._lun_log)
        return self._lun_pools

    def _with_trials(self, path: str) -> CephPools | NfsPools:
        return self._ceph() if kind_of(path) is RBD else self._nfs()

    def _ceph(self) -> CephPools:
        if self._ceph_pools is None:
            from girginosvm.hypervisor.shared_storage.ceph.pools import CephPools

            self._ceph_pools = CephPools(self._ceph_directory, self._libvirt, self._record)
        return self._ceph_pools

    def _nfs(self) -> NfsPools:
        if self._nfs_pools is None:
            from girginosvm.hypervisor.shared_storage.nfs.pools import NfsPools

            self._nfs_pools = NfsPools(self._root)
        return self._nfs_pools
