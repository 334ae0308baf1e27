"""The driver ``SharedPools`` of the fake host. Every monitor, key and export works, unless a test says otherwise."""

from __future__ import annotations

import zlib
from collections.abc import Collection
from typing import Final

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.storage.lun import LunLog
from girginosvm.core.storage.shared import (
    CephSettings,
    DiskClient,
    LunSettings,
    RecordClients,
    SharedPoolSpec,
    SharedPoolState,
    key_not_stored,
)
from girginosvm.hypervisor.fake.lun.pools import lun_pools_of
from girginosvm.hypervisor.fake.shared_storage.link import StorageLink, no_answer, require_right
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_ceph, is_on_lun, shared_pool_of
from girginosvm.hypervisor.fake.shared_storage.servers import FENCE_S, Servers
from girginosvm.hypervisor.fake.state import AgentMemory
from girginosvm.hypervisor.lun.pools import LunPools
from girginosvm.hypervisor.shared_storage.ceph import causes

_MONITOR_COMMIT_S: Final = 0.7
_TRIAL: Final = "trial"


class FakeSharedPools(StorageLink):
    """The interface ``SharedPools``. The storage's section ``notes`` has the notes by Ceph's pool or by the export."""

    @property
    def lun_pools(self) -> LunPools:
        """The driver for pools on LUNs, which is that of a real host."""
        return lun_pools_of(self._state)

    async def connect(self, spec: SharedPoolSpec) -> None:
        """See ``SharedPools``."""
        await self._state.apply_faults("shared_pools.connect")
        if isinstance(spec.settings, LunSettings):
            await self.lun_pools.connect(spec)
            return
        place = spec.settings.pool if isinstance(spec.settings, CephSettings) else spec.settings.export
        with self.edit() as servers:
            servers.places[spec.path] = place
            if self.address not in servers.cut_since_s:
                servers.off_since_s.pop(self.address, None)  # the NFS server drops the locks from before the boot
        if not servers.serves(self.address, spec.path):
            await self.take_time(5)
            raise no_answer(spec.path)
        _require_access(servers, spec)
        if is_on_ceph(spec.path) and (problem := self.key_problem()):
            raise key_not_stored(problem)
        with self._state.edit("shared_pools") as pools:
            pools[spec.path] = {"place": place, "key_checksum": zlib.crc32(spec.key.encode())}
            if isinstance(spec.settings, CephSettings):
                pools[spec.path]["user"] = spec.settings.user

    async def disconnect(self, path: str) -> None:
        """See ``SharedPools``."""
        await self._state.apply_faults("shared_pools.disconnect")
        if is_on_lun(path):
            await self.lun_pools.disconnect(path)
        if path not in self._state.section("shared_pools"):
            return
        own = (each for each in self.servers().clients.values() if each.host == self.address and not each.has_ended)
        if not is_on_ceph(path) and any(shared_pool_of(each.disk) == path and each.owner != _TRIAL for each in own):
            raise HostError("program-failed", f"{path}: Device or resource busy")
        trials = self.servers().opened_by(self.address, _TRIAL)
        self.close_disks(_TRIAL, keep=[disk for disk in trials if shared_pool_of(disk) != path], is_clean=False)
        self._state.agent.ceph_clients.pop(path, None)
        with self._state.edit("shared_pools") as pools:
            pools.pop(path, None)

    async def connected(self) -> tuple[str, ...]:
        """See ``SharedPools``."""
        return tuple(sorted((*self._state.section("shared_pools"), *self._state.section("lun_pools"))))

    async def probe(self, path: str) -> SharedPoolState:
        """See ``SharedPools``."""
        if is_on_lun(path):
            await self._state.apply_faults("shared_pools.probe")
            return await self.lun_pools.probe(path)
        servers = await self._ask("probe", path)
        is_full = servers.is_in(path, servers.full)
        if not is_on_ceph(path):
            return SharedPoolState(identity="", health="ok", is_full=is_full, lease_s=servers.lease_s)
        _require_key(servers, path, self._state.section("shared_pools")[path]["key_checksum"])
        return SharedPoolState(
            identity=servers.fsid,
            health=servers.health,
            health_detail=servers.health_detail,
            redundancy=servers.redundancy(self.address),
            is_full=is_full,
            is_delaying=servers.is_in(path, servers.delaying),
            key_problem=self.key_problem(),
        )

    def key_problem(self) -> str:
        """Return why libvirt takes no key of Ceph. A test sets ``problem`` in the section ``secrets``."""
        return str(self._state.section("secrets").get("problem", ""))

    async def serves_data(self, path: str) -> bool:
        """See ``SharedPools``."""
        if is_on_lun(path):
            return await self.lun_pools.serves_data(path)
        return self.is_connected(path) and self.servers().serves(self.address, path)

    async def read_notes(self, path: str) -> dict[str, str]:
        """See ``SharedPools``."""
        if is_on_lun(path):
            await self._state.apply_faults("shared_pools.read_notes")
            return await self.lun_pools.read_notes(path)
        await self._ask("read_notes", path)
        return dict(self._state.storage.section("notes").get(self._state.section("shared_pools")[path]["place"], {}))

    async def write_note(self, path: str, name: str, text: str | None) -> None:
        """See ``SharedPools``."""
        if is_on_lun(path):
            await self._state.apply_faults("shared_pools.write_note")
            await self.lun_pools.write_note(path, name, text)
            return
        await self._ask("write_note", path)
        if not name.replace("-", "").isalnum():
            raise ValueError(f"{name!r} cannot be the name of a note")
        self.require_writable(path, needs_space=text is not None)
        with self._state.storage.edit("notes") as places:
            notes = places.setdefault(self._state.section("shared_pools")[path]["place"], {})
            notes.pop(name, None)
            notes.update({} if text is None else {name: text})

    def set_recorder(self, record: RecordClients) -> None:
        """See ``SharedPools``."""
        self._state.agent.recorder = record

    def set_lun_log(self, log: LunLog) -> None:
        """See ``SharedPools``."""
        self.lun_pools.set_log(log)

    async def open_disks(self, paths: Collection[str]) -> None:
        """See ``SharedPools``."""
        if any(map(is_on_lun, paths)):
            await self.lun_pools.open_disks(paths)

    async def grow_volume(self, path: str, size_bytes: int) -> None:
        """See ``HostSharedPools``."""
        await self.lun_pools.volumes.grow(path, size_bytes)

    async def grow_pool(self, path: str) -> None:
        """See ``SharedPools``."""
        await self.lun_pools.volumes.grow_pool(path)

    async def admit(self, vm: str, disks: Collection[str]) -> None:
        """See ``SharedPools``. As on a real host, a client is known only by its disk and by the address of its host."""
        found: dict[str, tuple[str, ...]] = {}
        for disk in filter(is_on_ceph, disks):
            servers = await self._ask("admit", disk)
            own = tuple(filter(self._is_local, servers.watchers(disk)))
            if not own:
                raise HostError("pool-unavailable", f"{disk}: Transport endpoint is not connected")
            found[shared_pool_of(disk)] = found.get(shared_pool_of(disk), ()) + own
        if found:
            await self._record(vm, found)

    async def admit_own(self, *disks: str) -> None:
        """Record the process of a pool on Ceph before it changes a disk. One that was fenced is replaced."""
        await self.require(*disks)
        recorded = self._state.agent.ceph_clients
        for pool in sorted({shared_pool_of(disk) for disk in disks if is_on_ceph(disk) and "/trial-" not in disk}):
            if not recorded.get(pool) or recorded[pool] in self.servers().blocked_until_s:
                with self.edit() as servers:
                    address = servers.new_address(self.address)
                await self._record("", {pool: (address,)})
                recorded[pool] = address

    async def _record(self, vm: str, addresses: dict[str, tuple[str, ...]]) -> None:
        if self._state.agent.recorder is None:
            raise HostError("pool-unavailable", f"{min(addresses)}: Operation not permitted")
        try:
            await self._state.agent.recorder(vm, addresses)
        except HostError:
            raise
        except Problem as problem:
            raise HostError("pool-unavailable", problem.detail) from problem

    async def clients(self, disk: str) -> tuple[DiskClient, ...]:
        """See ``SharedPools``."""
        if is_on_lun(disk):
            return ()
        servers = await self._ask("clients", disk)
        disk = self.stored_name(disk)
        owner = servers.locks.get(disk, "")
        return tuple(
            DiskClient(
                address=address,
                is_local=self._is_local(address),
                has_lock=address == owner,
                is_connected=address in servers.watchers(disk),
            )
            for address in sorted({*servers.watchers(disk), owner} - {""})
            if is_on_ceph(disk)
        )

    async def guest_users(self, path: str) -> dict[str, tuple[str, ...]]:
        """See ``SharedPools``."""
        await self._state.apply_faults("shared_pools.guest_users")
        found: dict[str, tuple[str, ...]] = {}
        for client in self.servers().clients.values():
            is_of_guest = client.host == self.address and client.owner != _TRIAL and not client.has_ended
            if is_of_guest and client.user and shared_pool_of(client.disk) == path:
                found[client.owner] = tuple(sorted({*found.get(client.owner, ()), client.user}))
        return found

    async def fence(self, path: str, addresses: Collection[str], disks: Collection[str]) -> None:
        """See ``SharedPools``. A request that has left this host takes effect, even after its time limit."""
        await self._state.apply_faults("shared_pools.fence")
        await self.take_time(_MONITOR_COMMIT_S / 2)
        with self.edit() as servers:
            if "fence" in servers.denied:
                raise _denied(path)
            if self.is_connected(path) and self.address not in servers.cut_since_s:
                servers.late_fences += addresses
        await self.take_time(_MONITOR_COMMIT_S / 2)
        await self.require(path)
        with self.edit() as servers:
            for address in addresses:
                if 0 < servers.blocked_until_s.get(address, 0) < servers.now_s + FENCE_S / 2:
                    if "release" in servers.denied:
                        raise _denied(path)
                    del servers.blocked_until_s[address]
            servers.block(addresses, FENCE_S)
            for disk in map(self.stored_name, disks):
                if servers.locks.get(disk, "") in addresses:
                    del servers.locks[disk]

    async def release(self, path: str, addresses: Collection[str]) -> None:
        """See ``SharedPools``."""
        await self.take_time(_MONITOR_COMMIT_S)
        if "release" in (await self._ask("release", path)).denied:
            raise _denied(path)
        with self.edit() as servers:
            for address in addresses:
                servers.blocked_until_s.pop(address, None)

    async def is_locked(self, disk: str) -> bool:
        """See ``SharedPools``."""
        if is_on_lun(disk):
            return False
        await self._ask("is_locked", disk)
        return self.test_locks(self.stored_name(disk))

    async def open_trial(self, disk: str) -> str:
        """See ``SharedPools``."""
        await self._ask("open_trial", disk)
        self.open_clients(_TRIAL, (disk,))
        return self.servers().opened_by(self.address, _TRIAL)[disk] if is_on_ceph(disk) else ""

    async def write_trial(self, disk: str) -> bool:
        """See ``SharedPools``."""
        if disk not in (await self._ask("write_trial", disk)).opened_by(self.address, _TRIAL):
            raise HostError("volume-failed", f"{disk}: Bad file descriptor")
        self.require_writable(disk)
        try:
            self.write(_TRIAL, disk, self.address)
        except BlockingIOError:
            raise no_answer(disk) from None
        except OSError:
            return False
        return True

    async def close_trial(self, disk: str) -> None:
        """See ``SharedPools``."""
        await self._state.apply_faults("shared_pools.close_trial")
        self.close_disks(_TRIAL, keep=self.servers().opened_by(self.address, _TRIAL).keys() - {disk})

    def restart_agent(self) -> None:
        """Forget what ends with the agent and its child processes."""
        self._state.agent = AgentMemory()
        self.lun.kill_closing()
        self.close_disks(_TRIAL, is_clean=False)

    async def _ask(self, method: str, path: str) -> Servers:
        await self._state.apply_faults(f"shared_pools.{method}")
        await self.require(path)
        return self.servers()

    def _is_local(self, address: str) -> bool:
        return address.startswith(f"{self.address}:")


def _require_access(servers: Servers, spec: SharedPoolSpec) -> None:
    settings, place = spec.settings, servers.places[spec.path]
    if isinstance(settings, CephSettings):
        if causes.newer_key_type(spec.key):  # the libraries are those of AlmaLinux 10.2
            raise causes.unreadable_key(settings, spec.key)
        if servers.monitors_are_down or set(settings.monitors) <= set(servers.unreachable):
            raise no_answer(spec.path)
        _require_key(servers, spec.path, zlib.crc32(spec.key.encode()))
        if {"write", "fence"} & set(servers.denied):
            raise _denied(spec.path)
        require_right(servers, settings, settings.pool)
        if settings.fsid not in ("", servers.fsid):
            raise HostError("pool-unsuitable", f"the monitors belong to another Ceph cluster, {servers.fsid}")
    elif not isinstance(settings, LunSettings) and settings.server in servers.unreachable:
        raise no_answer(spec.path)
    if place in servers.missing:
        raise HostError("pool-unsuitable", f"{place}: No such file or directory")


def _require_key(servers: Servers, path: str, checksum: int) -> None:
    if not checksum or (servers.key and zlib.crc32(servers.key.encode()) != checksum):
        raise _denied(path)


def _denied(path: str) -> HostError:
    return HostError("pool-access-denied", f"{path}: Permission denied")
