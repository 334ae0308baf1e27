"""What disks in shared pools add to the drivers ``Volumes`` and ``Snapshots`` of the fake host."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ObservedVolume, PoolFacts
from girginosvm.core.host.pool_paths import format_of
from girginosvm.core.host.vm_types import SnapshotSpec
from girginosvm.hypervisor.fake.shared_storage.driver import FakeSharedPools
from girginosvm.hypervisor.fake.shared_storage.link import no_answer
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_ceph, is_on_lun, shared_pool_of
from girginosvm.hypervisor.fake.state import FakeHostState


class SharedVolumes:
    """The storage's section ``snapshot_sizes`` has the size of each disk on Ceph, by its path and its snapshot."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state
        self.pools = FakeSharedPools(state)

    def facts(self, path: str, capacity_bytes: int) -> PoolFacts:
        """Return the space of a pool that answers."""
        used_bytes = sum(
            size for disk, size in self._state.section("allocated").items() if shared_pool_of(disk) == path
        )
        servers = self.pools.servers()
        free_bytes = 0 if servers.is_in(path, servers.full) else capacity_bytes - used_bytes
        return PoolFacts(path, capacity_bytes, free_bytes, filesystem=path)

    def observe(self, path: str, only: Collection[str] | None) -> tuple[ObservedVolume, ...]:
        """Return the disks of a pool that answers, also those that were created under another name of it."""
        pools, sizes = self.pools.servers().names_of(path), self._state.storage.section("volumes")
        allocated = self._state.storage.section("allocated")
        disks = {f"{path}/{disk.rpartition('/')[2]}": disk for disk in sizes if disk.rpartition("/")[0] in pools}
        return tuple(
            ObservedVolume(name, sizes[disk], allocated.get(disk, 0), format_of(disk))
            for name, disk in sorted(disks.items())
            if only is None or name in only
        )

    async def begin_change(self, paths: Iterable[str], *, needs_space: bool = True) -> None:
        """Wait until this host may change these disks. Ceph lets it do so also below a guest of another host."""
        disks = [path for path in paths if shared_pool_of(path) and not is_on_lun(path)]
        await self.pools.admit_own(*disks)
        for disk in disks:
            self.pools.require_writable(disk, needs_space=needs_space)
            if is_on_ceph(disk):
                with self.pools.edit() as servers:
                    if not servers.free_lock(disk):
                        raise no_answer(disk)

    def move_to(self, path: str) -> None:
        """Store the disk of a trial, which was created under another name of its pool, under this path."""
        stored = self.pools.stored_name(path)
        if stored == path:
            return
        for name in ("volumes", "allocated", "contents"):
            with self._state.storage.edit(name) as section:
                if stored in section:
                    section[path] = section.pop(stored)
        with self.pools.edit() as servers:
            if stored in servers.locks:
                servers.locks[path] = servers.locks.pop(stored)
            for client in servers.clients.values():
                if client.disk == stored:
                    client.disk = path

    async def begin_removal(self, path: str) -> None:
        """Raise HostError for a disk on Ceph that has a watcher, and for one on NFS that is locked."""
        await self.begin_change((path,), needs_space=False)
        self.require_unwatched(path)
        if self.pools.test_locks(path):
            raise HostError("disk-locked", f"cannot delete {path}: a host still has it open")
        with self.pools.edit() as servers:
            servers.locks.pop(path, None)
        for name in ("snapshot_sizes", "contents"):
            with self._state.storage.edit(name) as section:
                section.pop(path, None)
        with self._state.storage.edit("snapshots") as snapshots:
            for contents in snapshots.values():
                contents.pop(path, None)

    def require_unwatched(self, path: str) -> None:
        """Raise HostError for a disk on Ceph that has a watcher. An isolated client is none."""
        if is_on_ceph(path) and self.pools.servers().watchers(path):
            raise HostError("volume-failed", f"{path}: Device or resource busy")

    def save_sizes(self, spec: SnapshotSpec) -> None:
        """Add the sizes of the disks on Ceph to a new snapshot."""
        for path in (disk.path for disk in spec.disks if is_on_ceph(disk.path)):
            with self._state.storage.edit("snapshot_sizes") as sizes:
                sizes.setdefault(path, {})[spec.id] = self._state.section("volumes").get(path, 0)

    def revert_size(self, spec: SnapshotSpec, path: str) -> None:
        """Give a disk on Ceph the size that it had in the snapshot, unless ``spec`` asks for more."""
        if is_on_ceph(path) and (
            size_bytes := self._state.storage.section("snapshot_sizes").get(path, {}).get(spec.id)
        ):
            with self._state.edit("volumes") as volumes:
                volumes[path] = max(size_bytes, spec.sizes.get(path, 0))

    def holder_of(self, path: str) -> FakeHostState:
        """Return the state that has a file: that of the storage, or that of this host."""
        return self._state.storage if shared_pool_of(path) else self._state
