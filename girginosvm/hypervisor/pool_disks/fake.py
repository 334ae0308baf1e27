"""The driver ``PoolDisks`` of the fake host."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.storage import pool_disks
from girginosvm.core.storage.pool_disks import DiskOrder, DiskSurvey, HostDisk, group_of
from girginosvm.core.storage.pool_keys import ClusterKeys, Encryption
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.fake.pools import FakePlaces
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.pool_disks.fake_encryption import FakeHostKeys, FakeLuks
from girginosvm.hypervisor.pool_disks.unlocking import Unlocker, keyless

_DISKS: Final = tuple(
    HostDisk(id=serial, name=name, size_bytes=1 << 40, model="Imaginary SSD", serial=serial, reason=reason)
    for name, serial, reason in (
        ("sda", "FAKE0001", phrase("it has partitions: {names}", names="sda1, sda2")),
        ("sdb", "FAKE0002", None),
        ("sdc", "FAKE0003", None),
    )
)


class FakePoolDisks:
    """The section ``pool_disks`` has each ``HostDisk`` by its ID. A new host has a system disk and two empty ones."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state
        self._places = FakePlaces(state)
        self.luks, self.keys = FakeLuks(state), FakeHostKeys(state)
        self._unlocker = Unlocker(self.luks, self.keys)

    async def survey(self, vm_disks: Mapping[str, str]) -> DiskSurvey:
        """See ``PoolDisks``."""
        await self._state.apply_faults("pool_disks.survey")
        return self._survey(vm_disks)

    async def build(self, order: DiskOrder, vm_disks: Mapping[str, str]) -> None:
        """See ``PoolDisks``."""
        await self._state.apply_faults("pool_disks.build")
        survey = self._survey(vm_disks)
        if obstacle := pool_disks.find_obstacle(survey, order.pool, order.disks):
            raise HostError("disk-not-empty", obstacle)
        present = {disk.id for disk in survey.disks if disk.pool == order.pool}
        is_encrypted = bool(present & self.luks.headers(order.pool).keys())
        if is_encrypted and order.encryption is None:
            raise keyless(order.pool)
        if order.encryption and (is_encrypted or not present):
            host_key = await self._unlocker.key_for_new_disks(order.encryption)
            for new in (disk for disk in survey.disks if disk.id in order.disks and disk.id not in present):
                self.luks.format(new, order.pool, host_key, order.encryption.keys[0])
            if is_encrypted:
                await self.luks.activate(order.pool, ())
        for disk in order.disks:
            self.change(disk, pool=order.pool, reason=pool_disks.given_to(order.pool))
        if group_of(order.pool) not in self._places.volume_groups():
            self._places.create_group(group_of(order.pool), pool_disks.THIN_POOL)

    async def release(self, pool: str, vm_disks: Mapping[str, str], keys: Sequence[str] = ()) -> None:
        """See ``PoolDisks``."""
        await self._state.apply_faults("pool_disks.release")
        await self._unlocker.open_for_release(pool, keys)
        survey = self._survey(vm_disks)
        if pool in survey.needed:
            raise HostError("disk-not-empty", survey.needed[pool])
        for disk in survey.disks:
            if disk.pool == pool:
                self._places.remove_group(group_of(pool))
                self.luks.erase(disk.id)
                self.change(disk.id, pool="", reason=None)
        self._unlocker.erase(pool)

    def pools_with_keys(self) -> list[str]:
        """See ``PoolDisks``."""
        return self.keys.pools()

    async def unlock(self, cluster: ClusterKeys) -> Encryption:
        """See ``PoolDisks``."""
        await self._state.apply_faults("pool_disks.unlock")
        return await self._unlocker.unlock(cluster)

    async def enrol(self, cluster: ClusterKeys) -> None:
        """See ``PoolDisks``."""
        await self._state.apply_faults("pool_disks.enrol")
        await self._unlocker.enrol(cluster)

    async def add_cluster_key(self, cluster: ClusterKeys) -> None:
        """See ``PoolDisks``."""
        await self._state.apply_faults("pool_disks.add_cluster_key")
        await self._unlocker.add_cluster_key(cluster)

    def _survey(self, vm_disks: Mapping[str, str]) -> DiskSurvey:
        disks, needed = [], {}
        for disk in self.stored():
            header = self._state.section("luks").get(disk.id)
            if header and not header["is_there"]:
                continue
            if header and header["host"] != self.luks.host_id():
                reason = phrase("another host has given it to storage pool {pool}", pool=disk.pool)
                disks.append(replace(disk, pool="", reason=reason))
                continue
            vm = vm_disks.get(f"/dev/{disk.name}")
            disks.append(replace(disk, pool="", reason=phrase("it is a disk of VM {name}", name=vm)) if vm else disk)
            volumes = map(os.path.split, self._state.section("volumes"))
            names = [name for place, name in volumes if place == f"/dev/{group_of(disk.pool)}"]
            if names and (not header or header["is_open"]):
                needed[disk.pool] = pool_disks.has_volumes(disk.pool, names)
        return DiskSurvey(disks=tuple(disks), volume_groups=tuple(self._places.volume_groups()), needed=needed)

    def stored(self) -> list[HostDisk]:
        """Return the disks in the order of their names."""
        disks = msgspec.convert(list(self._state.section("pool_disks").values()), list[HostDisk])
        return sorted(disks or _DISKS, key=lambda disk: disk.name)

    def change(self, disk: str, /, **fields: object) -> None:
        """Replace fields of the disk with this ID. Tests use it to fill, rename or exchange a disk."""
        disks = [replace(each, **fields) if each.id == disk else each for each in self.stored()]
        with self._state.edit("pool_disks") as section:
            section.clear()
            section.update({each.id: msgspec.to_builtins(each) for each in disks})
