"""Decides which key unlocks an encrypted pool, and replaces keys. The real and the fake host share this class."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Final, NamedTuple, Protocol

from girginosvm.core.errors import HostError
from girginosvm.core.storage.pool_keys import ClusterKeys, Encryption, KeyPlace, new_key
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

HOST_SLOT: Final = 0
CLUSTER_SLOT: Final = 1
KEY_MISSING: Final = phrase("this host's key is missing")


class EncryptedDisk(NamedTuple):
    """A disk with a complete LUKS header. ``host``: the ID of the host that it belongs to."""

    name: str
    uuid: str
    host: str


class Luks(Protocol):
    """The single steps on the encrypted disks of a host."""

    def host_id(self) -> str:
        """Return the ID of this host. A new installation has another one."""
        ...

    async def list_disks(self, pool: str) -> list[EncryptedDisk]:
        """Return the encrypted disks of pools with this name, whichever host they belong to."""
        ...

    def is_open(self, disk: EncryptedDisk) -> bool:
        """Return whether a disk is unlocked."""
        ...

    async def fits(self, disk: EncryptedDisk, key: str) -> bool:
        """Return whether a key would unlock a disk."""
        ...

    async def open(self, disk: EncryptedDisk, key: str) -> None:
        """Unlock a disk."""
        ...

    async def set_key(self, disk: EncryptedDisk, slot: int, key: str, other_key: str) -> None:
        """Replace the key in a slot. ``other_key`` is that of the other slot."""
        ...

    async def take_over(self, disk: EncryptedDisk) -> None:
        """Let a disk belong to this host."""
        ...

    async def activate(self, pool: str, disks: Sequence[EncryptedDisk]) -> None:
        """Activate the volumes on the unlocked disks of a pool. Raises HostError if a disk is missing."""
        ...

    def record_lock(self, pool: str, error: Message | None) -> None:
        """Tell the driver ``Volumes`` until the next boot why a pool is locked, or that it is not."""
        ...


class HostKeys(Protocol):
    """The keys that a host keeps for its pools, sealed by its TPM or in files."""

    def pools(self) -> list[str]:
        """Return the names of the pools that have a key."""
        ...

    def has_tpm(self) -> bool:
        """Return whether the host has a TPM 2.0."""
        ...

    def place(self, pool: str) -> KeyPlace:
        """Return where the key of a pool is, without reading it."""
        ...

    async def read(self, pool: str) -> str:
        """Return a key. Raises HostError if it is missing, or if the TPM does not release it."""
        ...

    async def store(self, pool: str, key: str) -> None:
        """Keep a key durably: sealed if the host has a TPM that works, and otherwise in a file."""
        ...

    def delete(self, pool: str) -> None:
        """Delete a key, if there is one."""
        ...


class _Known(NamedTuple):
    """The result of the last look at a pool, and what it depends on."""

    cluster: ClusterKeys
    place: KeyPlace
    disks: list[EncryptedDisk]
    state: Encryption


def locked(why: Message | HostError, command: str) -> Message:
    """Return the description of the error ``pool-locked``."""
    return phrase("the encrypted pool is locked: {why}; to unlock it, run: {command}", why=why, command=command)


def keyless(pool: str) -> HostError:
    """Return the error for new disks of an encrypted pool for which the cluster has no key."""
    detail = phrase(
        "the disks of storage pool {name} on this node are encrypted, but the cluster has no key", name=pool
    )
    return HostError("pool-locked", detail)


class Unlocker:
    """Its caller runs one method at a time. No step takes away the last key that opens a disk."""

    def __init__(self, luks: Luks, keys: HostKeys) -> None:
        self._luks, self._keys = luks, keys
        self._known: dict[str, _Known] = {}

    def forget(self, pool: str) -> None:
        """Let the next ``unlock`` look at the disks again."""
        self._known.pop(pool, None)

    async def unlock(self, cluster: ClusterKeys) -> Encryption:
        """See ``PoolDisks``."""
        place, known = self._keys.place(cluster.pool), self._known.get(cluster.pool)
        if known and (known.cluster, known.place) == (cluster, place) and all(map(self._luks.is_open, known.disks)):
            return known.state
        self.forget(cluster.pool)
        disks = await self._find(cluster)
        if disks:
            state = await self._unlock(cluster, disks)
        else:
            state = Encryption(host=self._luks.host_id())
            self._luks.record_lock(cluster.pool, None)
        if state.is_ready or (not disks and place == "missing"):
            self._known[cluster.pool] = _Known(cluster, place, disks, state)
        return state

    async def _unlock(self, cluster: ClusterKeys, disks: Sequence[EncryptedDisk]) -> Encryption:
        pool, host = cluster.pool, self._luks.host_id()
        closed = [disk for disk in disks if not self._luks.is_open(disk)]
        try:
            key = await self._host_key(pool, disks)
        except HostError as error:
            self._luks.record_lock(pool, locked(error, cluster.command) if closed else None)
            is_ready = not closed and await self._activate(pool, disks)
            return Encryption(host=host, host_key="missing", is_ready=is_ready, problem=phrase("{text}", text=error))
        place = self._keys.place(pool)
        try:
            for disk in closed:
                await self._luks.open(disk, key)
        except HostError as error:
            self._luks.record_lock(pool, locked(error, cluster.command))
            return Encryption(host=host, host_key=place)
        is_ready = await self._activate(pool, disks)
        self._luks.record_lock(pool, None)
        is_unsealed = place == "file" and self._keys.has_tpm()
        return Encryption(
            host=host,
            host_key=place,
            is_ready=is_ready,
            lacks_cluster_key=not all([await self._fitting(disk, cluster.keys) for disk in disks]),
            problem=phrase("this host has a TPM, but its key is not sealed by it") if is_unsealed else None,
        )

    async def enrol(self, cluster: ClusterKeys) -> None:
        """See ``PoolDisks``."""
        pool = cluster.pool
        self.forget(pool)
        disks = await self._find(cluster)
        if not disks:
            detail = phrase("this node has no encrypted disks of storage pool {name}; connect them", name=pool)
            raise HostError("pool-unavailable", detail)
        try:
            key = await self._keys.read(pool)
        except HostError:  # perhaps only for now, so it is replaced only if the cluster's keys open all disks
            key = new_key()
        other_keys = {disk: await self._cluster_key(disk, cluster) for disk in disks if not await self._fits(disk, key)}
        for disk in disks:  # before the key is stored: a host with a key and a disk takes over no further disks
            if disk.host != self._luks.host_id():
                await self._luks.take_over(disk)
        await self._keys.store(pool, key)
        for disk, other_key in other_keys.items():
            await self._luks.set_key(disk, HOST_SLOT, key, other_key)
        for disk in disks:
            if not self._luks.is_open(disk):
                await self._luks.open(disk, key)
        await self.unlock(cluster)

    async def add_cluster_key(self, cluster: ClusterKeys) -> None:
        """See ``PoolDisks``."""
        self.forget(cluster.pool)
        disks = await self._find(cluster)
        key = await self._host_key(cluster.pool, disks)
        for disk in disks:
            if not await self._fitting(disk, cluster.keys):
                await self._luks.set_key(disk, CLUSTER_SLOT, cluster.keys[0], key)

    async def open_for_release(self, pool: str, cluster_keys: Sequence[str]) -> None:
        """Unlock this host's disks of a pool with any key. Raises HostError ``pool-locked`` if one stays locked."""
        self.forget(pool)
        closed = [disk for disk in await self._own_disks(pool) if not self._luks.is_open(disk)]
        keys = list(cluster_keys)
        if closed:
            with contextlib.suppress(HostError):
                keys.append(await self._keys.read(pool))
        for disk in closed:
            await self._luks.open(disk, await self._cluster_key(disk, ClusterKeys(pool=pool, keys=tuple(keys))))

    async def key_for_new_disks(self, cluster: ClusterKeys) -> str:
        """Return this host's key, and unlock with it. A host without disks and key stores a new one."""
        self.forget(pool := cluster.pool)
        if not (disks := await self._find(cluster)):
            with contextlib.suppress(HostError):  # it may be that of disks which are not connected
                return await self._keys.read(pool)
            await self._keys.store(pool, key := new_key())
            return key
        try:
            key = await self._host_key(pool, disks)
        except HostError as error:
            raise HostError("pool-locked", locked(error, cluster.command)) from error
        for disk in disks:
            if not self._luks.is_open(disk):
                await self._luks.open(disk, key)
        return key

    def erase(self, pool: str) -> None:
        """Delete this host's key of a pool whose disks were erased."""
        self.forget(pool)
        self._keys.delete(pool)
        self._luks.record_lock(pool, None)

    async def _own_disks(self, pool: str) -> list[EncryptedDisk]:
        return [disk for disk in await self._luks.list_disks(pool) if disk.host == self._luks.host_id()]

    async def _find(self, cluster: ClusterKeys) -> list[EncryptedDisk]:
        """Return this host's disks. After a new installation: those of no other node that the cluster's keys open."""
        found, host = await self._luks.list_disks(cluster.pool), self._luks.host_id()
        own = [disk for disk in found if disk.host == host]
        if own and self._keys.place(cluster.pool) != "missing":
            return own
        others = [disk for disk in found if disk.host not in (host, *cluster.other_hosts)]
        return own + [disk for disk in others if await self._fitting(disk, cluster.keys)]

    async def _host_key(self, pool: str, disks: Sequence[EncryptedDisk]) -> str:
        """Return this host's key. Raises HostError unless it opens all these disks."""
        key = await self._keys.read(pool)
        for disk in disks:
            if not await self._fits(disk, key):
                raise HostError("pool-locked", phrase("this host's key does not open the disk {disk}", disk=disk.name))
        return key

    async def _fits(self, disk: EncryptedDisk, key: str) -> bool:
        return disk.host == self._luks.host_id() and await self._luks.fits(disk, key)

    async def _fitting(self, disk: EncryptedDisk, keys: Sequence[str]) -> str:
        for key in keys:
            if await self._luks.fits(disk, key):
                return key
        return ""

    async def _cluster_key(self, disk: EncryptedDisk, cluster: ClusterKeys) -> str:
        if key := await self._fitting(disk, cluster.keys):
            return key
        detail = phrase("no key of this host or of this cluster opens the encrypted disk {disk}", disk=disk.name)
        raise HostError("pool-locked", detail)

    async def _activate(self, pool: str, disks: Sequence[EncryptedDisk]) -> bool:
        try:
            await self._luks.activate(pool, disks)
        except HostError:  # the report on the pool says what it lacks
            return False
        return True
