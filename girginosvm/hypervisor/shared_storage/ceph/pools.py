"""The part of the driver ``SharedPools`` for Ceph."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Collection
from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.storage import ceph_access
from girginosvm.core.storage.ceph_access import CephAccess
from girginosvm.core.storage.shared import DiskClient, RecordClients, SharedPoolSpec, SharedPoolState, key_not_stored
from girginosvm.core.storage.sources import Rbd
from girginosvm.core.system.storage_threads import set_stalled, stalled_pool_of
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.shared_storage.ceph import fencing, guest_users, host_setup, status
from girginosvm.hypervisor.shared_storage.ceph.connection import PoolConnection
from girginosvm.hypervisor.shared_storage.ceph.disks import RbdDisks
from girginosvm.hypervisor.shared_storage.ceph.pool_process import Login
from girginosvm.hypervisor.shared_storage.ceph.volumes import RbdVolumes

_FENCE_S: Final = 60.0  # the failed host may have had an OSD, which Ceph has to replace first
_SECRET_S: Final = 3.0
_USERS_S: Final = 10.0


class CephPools:
    """See ``SharedPools`` for all methods. ``directory`` is empty after a boot."""

    def __init__(self, directory: Path, libvirt: LibvirtConnection, record: RecordClients) -> None:
        self._directory, self._libvirt, self._record = directory, libvirt, record
        self._pools: dict[str, tuple[CephAccess, PoolConnection]] = {}
        self._changing: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._storing: set[str] = set()  # the pools whose key libvirt is still busy with
        self.disks = RbdDisks(self._connection)
        self.volumes = RbdVolumes(self._connection, self.disks)
        for spec in host_setup.saved(directory):
            self._add(*self._prepare(spec))

    async def connect(self, spec: SharedPoolSpec) -> None:
        """New settings are tried with a process of their own. If they fail, the old ones stay."""
        access, new = self._prepare(spec)
        async with self._changing[spec.path]:
            old = self._pools[spec.path][1] if spec.path in self._pools else None
            if old is not None and (old.login, old.node) == (new.login, new.node):
                new = old
            try:
                await new.ask_now(status.require_suitable)
                if (error := await self._store_key(access, spec.key)) and error.code == "libvirt-refused":
                    raise key_not_stored(error.detail) from error
                host_setup.save(access, spec)
            except BaseException:
                if new is not old:
                    await new.close()
                raise
            new.note_answer()
            set_stalled(spec.path, False)
            self._add(access, new)
            if old is not None and old is not new:
                await old.close()

    async def disconnect(self, path: str) -> None:
        """The pool stays in the list until libvirt has given up its key."""
        async with self._changing[path]:
            if path in self._pools:
                access, connection = self._pools[path]
                remove = partial(host_setup.remove_secret, usage=access.secret_usage)
                await self._libvirt.call_separately("removing the key of Ceph", remove)
                del self._pools[path]
                set_stalled(path, False)
                ceph_access.remove(access)
                host_setup.remove_files(access)
                await connection.close()

    async def connected(self) -> tuple[str, ...]:
        """See ``SharedPools``."""
        return tuple(self._pools)

    async def probe(self, path: str) -> SharedPoolState:
        """This also gives libvirt the key again, which it forgets when it restarts."""
        connection = self._connection(path)
        try:
            await connection.ask_now(status.own_address)
        except HostError as error:
            set_stalled(path, error.code == "pool-unavailable" and path in self._pools)
            raise
        set_stalled(path, False)  # guests continue while only the monitors are silent
        connection.note_answer()
        state = await connection.ask_now(status.state)
        if path in self._pools and not self._changing[path].locked():
            async with self._changing[path]:
                if problem := await self._store_key(self._pools[path][0], self._connection(path).login.key):
                    return replace(state, key_problem=problem.detail)  # the storage itself works
        return state

    async def serves_data(self, path: str) -> bool:
        """Ask an OSD, unless it has left the last probe unanswered."""
        if stalled_pool_of(path):
            return False
        try:
            await self._connection(path).ask_now(status.own_address)
        except HostError:
            return False
        return True

    async def read_notes(self, path: str) -> dict[str, str]:
        """See ``SharedPools``."""
        return await self._connection(path).ask(status.read_notes)

    async def write_note(self, path: str, name: str, text: str | None) -> None:
        """See ``SharedPools``."""
        await self._connection(path).ask(status.write_note, name, text)

    async def admit(self, vm: str, disks: Collection[str]) -> None:
        """All ``disks`` are on Ceph."""
        found = {}
        for path in sorted({Rbd(disk).pool for disk in disks}):
            found[path] = tuple(await self._connection(path).ask_now(fencing.local_writers, _images_in(path, disks)))
        await self._record(vm, found)

    async def clients(self, disk: str) -> tuple[DiskClient, ...]:
        """See ``SharedPools``."""
        return await self._connection(disk).ask(fencing.clients, Rbd(disk).image)

    async def guest_users(self, path: str) -> dict[str, tuple[str, ...]]:
        """See ``SharedPools``."""
        read = partial(guest_users.read_users, path=path)
        return await self._libvirt.call_separately("listing the users of Ceph", read, timeout_s=_USERS_S)

    async def fence(self, path: str, addresses: Collection[str], disks: Collection[str]) -> None:
        """See ``SharedPools``."""
        names = _images_in(path, disks)
        await self._connection(path).ask_now(fencing.fence, sorted(set(addresses)), names, timeout_s=_FENCE_S)

    async def release(self, path: str, addresses: Collection[str]) -> None:
        """See ``SharedPools``."""
        await self._connection(path).ask(fencing.release, sorted(set(addresses)))

    async def open_trial(self, disk: str) -> str:
        """See ``SharedPools``."""
        return await self._connection(disk).ask(fencing.open_trial, Rbd(disk).image)

    async def write_trial(self, disk: str) -> bool:
        """See ``SharedPools``."""
        return await self._connection(disk).ask(fencing.write_trial, Rbd(disk).image)

    async def close_trial(self, disk: str) -> None:
        """See ``SharedPools``."""
        if Rbd(disk).pool in self._pools:
            await self._connection(disk).ask_now(fencing.close_trial, Rbd(disk).image)

    async def close(self) -> None:
        """End all processes. The next agent finds the pools connected."""
        await self.disks.close()
        for access, connection in list(self._pools.values()):
            ceph_access.remove(access)
            await connection.close()
            set_stalled(access.path, False)

    def _prepare(self, spec: SharedPoolSpec) -> tuple[CephAccess, PoolConnection]:
        access = host_setup.access_of(self._directory, spec)
        return access, PoolConnection(spec.path, spec.node, Login(access.settings, spec.key), self._record)

    def _add(self, access: CephAccess, connection: PoolConnection) -> None:
        self._pools[access.path] = access, connection
        ceph_access.add(access)

    def _connection(self, pool_or_disk: str) -> PoolConnection:
        path = Rbd(pool_or_disk).pool
        if path not in self._pools:
            raise ceph_access.not_connected(path)
        return self._pools[path][1]

    async def _store_key(self, access: CephAccess, key: str) -> HostError | None:
        """Return why libvirt has not taken the key. If libvirt does not run, the probe before the next start stores it.

        This needs a new connection: for an old one, virtqemud never reaches a virtsecretd that has restarted."""
        action, path = "storing the key of Ceph", access.path
        if path in self._storing:  # each further call would occupy another one of libvirt's few threads
            return HostError("libvirt-timeout", f"{action}: an earlier libvirt call has not finished")
        self._storing.add(path)
        define = partial(host_setup.define_secret, usage=access.secret_usage, key=key)
        try:
            await self._libvirt.call_separately(
                action, define, timeout_s=_SECRET_S, on_finished=partial(self._storing.discard, path)
            )
        except HostError as error:
            return None if error.code == "libvirt-unreachable" else error
        return None


def _images_in(path: str, disks: Collection[str]) -> list[str]:
    return sorted({disk.image for disk in map(Rbd, disks) if disk.pool == path})
