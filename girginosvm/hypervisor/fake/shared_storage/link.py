"""The way from the processes of one fake host to the storage."""

from __future__ import annotations

import asyncio
import errno
import itertools
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.storage.lun import wwid_of
from girginosvm.core.storage.shared import CephSettings, cannot_open_in_full_pool
from girginosvm.hypervisor.fake.lun.link import LunLink
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_ceph, is_on_lun, shared_pool_of
from girginosvm.hypervisor.fake.shared_storage.servers import Servers
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.shared_storage.ceph import causes

_TIME_LIMIT_S: Final = 5


def no_answer(path: str) -> HostError:
    """Return the error of a call that has reached its time limit."""
    return HostError("pool-unavailable", f"{shared_pool_of(path)}: Connection timed out")


def require_right(servers: Servers, settings: CephSettings, pool: str) -> None:
    """Raise the error of the real driver unless the user may write to a pool of Ceph."""
    if pool not in (present := servers.rights.get(settings.user, [pool])):
        needed = (settings.pool, servers.data_pools.get(settings.pool, settings.pool))
        error = PermissionError(errno.EPERM, "Operation not permitted")
        raise causes.missing_right(error, settings, needed, dict.fromkeys(present, causes.WRITE_PROFILE))


class StorageLink:
    """The host's section ``storage_link`` has its address, and ``shared_pools`` where each connected pool is."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state
        self.lun = LunLink(state)

    @property
    def address(self) -> str:
        """Return the address from which the storage sees this host. It gets one when it first needs it."""
        if not self._state.section("storage_link"):
            self._state.join_storage()
        return str(self._state.section("storage_link")["address"])

    def servers(self) -> Servers:
        """Return the present state of the storage."""
        servers = msgspec.convert(self._state.storage.section("servers"), Servers)
        servers.advance(self._state.storage.now_s())
        return servers

    @contextmanager
    def edit(self) -> Iterator[Servers]:
        """Change the storage, for all hosts. Nothing is saved after an exception."""
        _ = self.address
        with self._state.storage.edit("servers") as section:
            servers = self.servers()
            yield servers
            servers.advance(servers.now_s)
            section.update(msgspec.to_builtins(servers))

    def is_connected(self, pool: str) -> bool:
        """Return whether a pool is set up. That outlives the agent, but not a boot."""
        return pool in self._state.section("lun_pools" if is_on_lun(pool) else "shared_pools")

    def require_now(self, *paths: str) -> None:
        """Raise HostError ``pool-unavailable`` unless the shared pools among those of these paths answer."""
        for pool in filter(None, map(shared_pool_of, paths)):
            if not self.is_connected(pool):
                raise HostError("pool-unavailable", f"{pool}: Transport endpoint is not connected")
            if not self._answers(pool):
                raise no_answer(pool)

    async def require(self, *paths: str) -> None:
        """Wait for the pools of these paths until the time limit, and raise as ``require_now`` does."""
        if any(
            self.is_connected(pool) and not self._answers(pool) for pool in filter(None, map(shared_pool_of, paths))
        ):
            await self.take_time(_TIME_LIMIT_S)
        self.require_now(*paths)

    async def take_time(self, seconds: float) -> None:
        """Wait as long as the real storage would, if the time is virtual."""
        await asyncio.sleep(seconds if self._state.storage.has_virtual_time else 0)

    def _answers(self, pool: str) -> bool:
        if is_on_lun(pool):
            return self.lun.has_path(wwid_of(pool))
        servers = self.servers()
        return servers.serves(self.address, pool) and not (is_on_ceph(pool) and servers.monitors_are_down)

    def stored_name(self, disk: str) -> str:
        """Return the path under which a disk was created."""
        volumes = self._state.storage.section("volumes")
        return next((name for name in self.servers().names_of(disk) if name in volumes), disk)

    def require_writable(self, path: str, *, needs_space: bool = True) -> None:
        """Raise HostError without the right to write, and in a full pool, where Ceph lets a write wait."""
        servers = self.servers()
        if "write" in servers.denied:
            raise HostError("pool-access-denied", f"{path}: Permission denied")
        if needs_space and (user := self._user_of(path)):
            place = servers.places[shared_pool_of(path)]
            require_right(
                servers, CephSettings(monitors=(), pool=place, user=user), servers.data_pools.get(place, place)
            )
        if needs_space and servers.is_in(path, servers.full):
            raise no_answer(path) if is_on_ceph(path) else HostError("disk-full", "No space left on device")

    def _user_of(self, path: str) -> str:
        return str(self._state.section("shared_pools").get(shared_pool_of(path), {}).get("user", ""))

    def test_locks(self, disk: str) -> bool:
        """Return whether a disk on NFS has any lock. The question can end the locks of a silent host."""
        with self.edit() as servers:
            return servers.is_locked(self.address, disk)

    def require_unlocked(self, *paths: str) -> None:
        """Fail as ``qemu-img`` does for a disk on NFS that a QEMU has locked."""
        for path in paths:
            if (
                shared_pool_of(path)
                and not is_on_ceph(path)
                and not is_on_lun(path)
                and self.test_locks(path)
                and path in self.servers().locks
            ):
                raise HostError("program-failed", f'Could not open {path}: Failed to get "write" lock')

    def open_clients(self, owner: str, paths: Iterable[str], *, locks: bool = True) -> None:
        """Give a process a client for each shared disk that it has not opened. An arriving guest ``locks`` later."""
        disks = [path for path in paths if shared_pool_of(path)]
        if not disks:
            return
        self.require_now(*disks)
        self.lun.open_disks(owner, disks)
        with self.edit() as servers:
            opened = servers.opened_by(self.address, owner)
            for disk in itertools.filterfalse(is_on_lun, disks):
                if disk not in opened and disk not in self._state.section("volumes"):
                    raise HostError("libvirt-refused", f"Could not open '{disk}': No such file or directory")
                if disk not in opened and is_on_ceph(disk) and servers.is_in(disk, servers.full):
                    raise cannot_open_in_full_pool(shared_pool_of(disk))
                address = opened.get(disk) or servers.open(self.address, owner, disk, self._user_of(disk))
                if locks and not is_on_ceph(disk) and not servers.lock_file(address):
                    raise HostError("disk-locked", f'Could not open {disk}: Failed to get "write" lock')

    def stalled_disks(self, owner: str) -> list[str]:
        """Return the open disks of a process that do not answer."""
        if not self._state.section("storage_link"):
            return []
        servers = self.servers()
        stalled = [disk for disk in servers.opened_by(self.address, owner) if not servers.serves(self.address, disk)]
        return stalled + self.lun.stalled_disks(owner)

    def close_disks(self, owner: str, *, keep: Iterable[str] = (), is_clean: bool = True) -> None:
        """End the clients of a process."""
        if self._state.section("storage_link"):
            kept = set(keep)
            self.lun.close_disks(owner, keep=kept)
            with self.edit() as servers:
                opened = servers.opened_by(self.address, owner)
                for disk in sorted(opened.keys() - kept):
                    servers.close(opened[disk], is_clean=is_clean)

    def write(self, owner: str, disk: str, content: str) -> None:
        """Write as a guest does. Raises BlockingIOError while it waits, and another OSError if it is refused."""
        if is_on_lun(disk):
            if self._state.section("domains").get(owner, {}).get("is_hung"):
                raise BlockingIOError
            self.lun.write(owner, disk, content)
            return
        with self.edit() as servers:
            servers.accept_write(servers.opened_by(self.address, owner)[disk])
        with self._state.edit("contents") as contents:
            contents[disk] = content

    def write_as_program(self, disk: str, content: str) -> None:
        """Write to any disk as a copy does. Raises HostError if a LUN does not take that."""
        if is_on_lun(disk):
            self.lun.write_once(disk, content)
            return
        with self._state.edit("contents") as contents:
            contents[disk] = content

    # For tests: changes from outside.

    def set_stopped(self, owner: str, *, is_stopped: bool) -> None:
        """Stop a process, or let it continue. Its watches end, but the kernel renews its locks on NFS."""
        if self._state.section("storage_link"):
            with self.edit() as servers:
                for address in servers.opened_by(self.address, owner).values():
                    servers.clients[address].silent_since_s = servers.now_s if is_stopped else None

    def cut(self, *, is_cut: bool = True) -> None:
        """Isolate this host from the storage, or end that."""
        with self.edit() as servers:
            if is_cut:
                servers.cut_since_s.setdefault(self.address, servers.now_s)
            else:
                servers.cut_since_s.pop(self.address, None)
        self.lun.advance()

    def lose_power(self) -> None:
        """End all clients and mounts without a word to the storage. Call it before the guests are killed."""
        if not self._state.section("storage_link"):
            return
        with self.edit() as servers:
            servers.off_since_s.setdefault(self.address, servers.now_s)
            for address in [address for address, client in servers.clients.items() if client.host == self.address]:
                servers.close(address, is_clean=False)
        self.lun.lose_power()
        for name in ("shared_pools", "lun_pools"):
            with self._state.edit(name) as pools:
                pools.clear()
        self._state.agent.ceph_clients.clear()
