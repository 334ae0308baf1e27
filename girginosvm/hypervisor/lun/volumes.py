"""The driver of the disks in a pool on a LUN: logical volumes of one volume group that all nodes see.

A node records a volume in the log before it creates, activates, enlarges or deletes it, and changes LVM's metadata only
in its turn. It fills a volume without the turn. Until then the volume is unfinished, and nothing but its deletion can
follow. So no guest sees the data of a deleted disk, wherever a crash or a fence interrupts the work.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator, Collection
from functools import partial
from typing import Final, Protocol
from weakref import WeakValueDictionary

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ObservedVolume, PoolFacts, VolumeSpec
from girginosvm.core.parsing.units import format_size
from girginosvm.core.storage.lun import LunGroup, LunLog, LunVolume, lun_pool_path, wwid_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.lun.interface import Luns
from girginosvm.hypervisor.lun.volumes_batches import Batches

_SECTOR_BYTES: Final = 512
_SCRATCH_SUFFIX: Final = "-growth"
# Work that has failed waits so long for the turn to delete its unfinished volume. That is a leftover afterwards.
_CLEAN_UP_TIMEOUT_S: Final = 20.0


class Access(Protocol):
    """What the driver needs from the connections of this host."""

    @property
    def log(self) -> LunLog:
        """The log of the cluster."""

    async def require_open(self, path: str) -> str:
        """Return the ID of this node. Raises HostError ``pool-unavailable`` unless it can use this pool now."""


class LunVolumes:
    """The interface ``PoolDriver``, on a real or a fake host."""

    def __init__(self, luns: Luns, access: Access) -> None:
        self._luns, self._access = luns, access
        self._changes: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by the path of a disk
        self._reads: dict[str, Batches[LunGroup]] = {}  # by WWID
        self._activations: defaultdict[str, Batches[None]] = defaultdict(partial(Batches, self._activate_batch))
        self._activating: set[str] = set()  # such a volume has its device a moment before udev has made its link

    async def read_marker(self, place: str) -> str | None:
        """Return the WWID, which tells a LUN from all others."""
        return wwid_of(place)

    async def write_marker(self, place: str) -> str:
        """Return the WWID."""
        return wwid_of(place)

    async def list_disks(self, place: str) -> frozenset[str]:
        """Return the paths of the finished volumes."""
        return frozenset(volume.path for volume in await self.observe(place))

    async def require_pool(self, path: str) -> None:
        """Raise HostError ``pool-unavailable`` unless this node can use the pool now."""
        await self._access.require_open(path)

    async def facts(self, path: str) -> PoolFacts:
        """Return free space and capacity of the volume group. A thin LUN may have less."""
        try:
            group = await self._read(path)
        except HostError as error:
            return PoolFacts(path, 0, 0, error.detail)
        return PoolFacts(path, group.capacity_bytes, group.free_bytes, filesystem=path)

    async def observe(self, path: str, only: Collection[str] | None = None) -> tuple[ObservedVolume, ...]:
        """Return the finished volumes, also those that are not active here."""
        return tuple(
            ObservedVolume(volume.path, volume.size_bytes, volume.size_bytes, "raw")
            for volume in (await self._read(path)).volumes
            if not volume.unfinished_on and (only is None or volume.path in only)
        )

    async def open(self, pool: str, paths: Collection[str]) -> None:
        """Give volumes of one pool their devices on this host, if the log allows that."""
        await self._access.require_open(pool)
        async with self._access.log.use_volumes(paths):
            await self._activate(pool, paths)

    async def ensure(self, spec: VolumeSpec) -> None:
        """Create the volume unless it exists. It stays active on this node."""
        pool = _pool_of(spec.path)
        if spec.pool != pool or spec.format != "raw":
            raise HostError("volume-failed", f"{spec.path} cannot be a {spec.format} disk in the pool {spec.pool!r}")
        if spec.origin:
            raise HostError("snapshot-unsupported", f"{spec.origin} cannot have snapshots: it is not in a thin pool")
        async with self._change_of(spec.path):
            if _exists(await self._find(spec.path), spec):
                return
            async with self._alone(spec.path):
                if _exists(await self._find(spec.path), spec):  # the node that had it may have finished it
                    return
                async with self._filled(spec):
                    await self._luns.finish_volume(spec.path)

    async def grow(self, path: str, size_bytes: int) -> None:
        """Enlarge a volume to at least this size, also below a guest of this node.

        The new space is first a scratch volume, which is filled with zeros. The disk then gets exactly those extents,
        in one turn, since they are free in between."""
        scratch = f"{path}{_SCRATCH_SUFFIX}"
        async with self._change_of(path):
            if not await self._lacking_bytes(path, size_bytes):
                return
            async with self._alone(path, scratch):
                if lacking_bytes := await self._lacking_bytes(path, size_bytes):
                    spec = VolumeSpec(path=scratch, format="raw", size_bytes=lacking_bytes, pool=_pool_of(path))
                    async with self._filled(spec):
                        await self._deactivate(scratch)
                        await self._luns.absorb_volume(path, scratch, size_bytes)
            await self._access.log.give_up([scratch])

    async def grow_pool(self, path: str) -> None:
        """See ``SharedPools``."""
        wwid = wwid_of(path)
        if (await self._read(path)).device_bytes < (await self._luns.gate(wwid)).size_bytes:
            async with self._access.log.turn(path):
                await self._luns.grow_group(wwid)

    async def remove(self, path: str) -> None:
        """Delete the volume if it exists, with what its growth has left. No other node has it active by then."""
        async with self._change_of(path):
            volumes = (await self._read(path)).volumes
            paths = [volume.path for volume in volumes if volume.path in (path, f"{path}{_SCRATCH_SUFFIX}")]
            if not paths:
                return
            async with self._alone(*paths):
                for each in reversed(paths):
                    if volume := await self._find(each):
                        await self._delete(volume)
            await self._access.log.give_up(paths)

    async def remove_leftovers(self, path: str, vms: Collection[str] | None = None) -> tuple[str, ...]:
        """Delete the unfinished volumes on which no node works.

        A node keeps its row of a volume while it fills that. So once this node has the only row, the other one has
        given the volume up, or it is fenced."""
        removed = []
        for found in (await self._read(path)).volumes:
            change = self._change_of(found.path.removesuffix(_SCRATCH_SUFFIX))
            if not found.unfinished_on or change.locked():
                continue
            async with change, contextlib.AsyncExitStack() as use:
                try:
                    await use.enter_async_context(self._alone(found.path, wait=False))
                except HostError:
                    continue
                if (volume := await self._find(found.path)) and volume.unfinished_on:
                    await self._delete(volume)
                    removed.append(volume.path)
            await self._access.log.give_up([found.path])
        return tuple(removed)

    def _change_of(self, path: str) -> asyncio.Lock:
        return self._changes.setdefault(path, asyncio.Lock())

    def _alone(self, *paths: str, wait: bool = True) -> contextlib.AbstractAsyncContextManager[None]:
        return self._access.log.use_volumes(paths, alone=True, wait=wait)

    async def _read(self, path: str) -> LunGroup:
        await self._access.require_open(_pool_of(path))
        if (wwid := wwid_of(path)) not in self._reads:
            self._reads[wwid] = Batches(lambda _: self._luns.read_group(wwid))
        return await asyncio.shield(self._reads[wwid].add())

    async def _find(self, path: str) -> LunVolume | None:
        return next((volume for volume in (await self._read(path)).volumes if volume.path == path), None)

    async def _lacking_bytes(self, path: str, size_bytes: int) -> int:
        volume = await self._find(path)
        if volume is None or volume.unfinished_on:
            raise HostError("volume-lost", f"cannot enlarge the disk {path}: it does not exist on this node")
        return max(0, size_bytes - volume.size_bytes)

    async def _activate(self, pool: str, paths: Collection[str]) -> None:
        """No command outlasts this call, since the rows of its volumes may end afterwards."""
        active = await self._luns.active_volumes(wwid_of(pool))
        if not (inactive := [path for path in paths if path not in active or path in self._activating]):
            return
        command = self._activations[pool].add(inactive)
        try:
            await _to_its_end(command)
        except HostError as error:
            if error.code != "volume-lost":
                raise
            await self._luns.activate(inactive)  # the lost one may be that of another VM

    async def _activate_batch(self, paths: Collection[str]) -> None:
        """The command before this one may have had the same volumes, as after each fence."""
        active = await self._luns.active_volumes(wwid_of(min(paths)))
        if inactive := [path for path in paths if path not in active]:
            self._activating.update(inactive)
            try:
                await self._luns.activate(inactive)
            finally:
                self._activating.difference_update(inactive)

    @contextlib.asynccontextmanager
    async def _filled(self, spec: VolumeSpec) -> AsyncIterator[None]:
        """Create and fill an unfinished volume, and run the block in the turn. After an error the volume is deleted."""
        pool, log = _pool_of(spec.path), self._access.log
        node = await self._access.require_open(pool)
        await self._delete_unfinished(spec.path)
        try:
            async with log.turn(pool):
                await self._luns.create_volume(spec.path, -(-spec.size_bytes // _SECTOR_BYTES) * _SECTOR_BYTES, node)
            await self._activate(pool, [spec.path])
            await self._luns.fill(spec)
            async with log.turn(pool):
                # After a fence of this node, another one may have made a volume of this name, which has old data.
                if (volume := await self._find(spec.path)) is None or volume.unfinished_on != node:
                    detail = phrase("another node has taken {path} while this one filled it; try again", path=spec.path)
                    raise HostError("pool-unavailable", detail)
                yield
        except BaseException:
            with contextlib.suppress(HostError, TimeoutError):
                async with asyncio.timeout(_CLEAN_UP_TIMEOUT_S):
                    await self._delete_unfinished(spec.path, only_on=node)
            raise

    async def _delete_unfinished(self, path: str, *, only_on: str = "") -> None:
        volume = await self._find(path)
        if volume and volume.unfinished_on and only_on in ("", volume.unfinished_on):
            await self._delete(volume)

    async def _delete(self, volume: LunVolume) -> None:
        if volume.unfinished_on and (await self._luns.active_volumes(wwid_of(volume.path))).get(volume.path):
            await self._luns.end_users(volume.path)  # the copy of an earlier agent
        await self._deactivate(volume.path)
        async with self._access.log.turn(_pool_of(volume.path)):
            await self._luns.remove_volume(volume.path)

    async def _deactivate(self, path: str) -> None:
        if not await self._luns.deactivate(path):
            raise HostError("disk-locked", phrase("cannot delete {path}: a host still has it open", path=path))


def _pool_of(path: str) -> str:
    return lun_pool_path(wwid_of(path))


def _exists(volume: LunVolume | None, spec: VolumeSpec) -> bool:
    """A finished volume is kept, since it may hold data."""
    if volume is None or volume.unfinished_on:
        return False
    if volume.size_bytes < spec.size_bytes:
        raise HostError(
            "volume-smaller",
            f"the existing disk {volume.path} has {format_size(volume.size_bytes)}, but "
            f"{format_size(spec.size_bytes)} are needed",
        )
    return True


async def _to_its_end(command: asyncio.Task[None]) -> None:
    """Wait for a command, even if the caller is cancelled."""
    try:
        await asyncio.shield(command)
    except asyncio.CancelledError:
        while not command.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait({command})
        raise
