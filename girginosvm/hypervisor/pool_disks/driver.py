"""The driver ``PoolDisks`` of a real host."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.storage.pool_disks import DiskOrder, DiskSurvey, find_obstacle, group_of, has_volumes, unusable
from girginosvm.core.storage.pool_keys import ClusterKeys, Encryption
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.pool_disks import inventory, luks, thin_pool, writes
from girginosvm.hypervisor.pool_disks.contents import Stamp
from girginosvm.hypervisor.pool_disks.examination import HAS_DATA, Examined, examine_all, mapping_of
from girginosvm.hypervisor.pool_disks.host_keys import KeyFiles
from girginosvm.hypervisor.pool_disks.unlocking import EncryptedDisk, Unlocker, keyless
from girginosvm.hypervisor.process import is_installed, run
from girginosvm.hypervisor.storage import lvm

# In place of the name of a volume group: the disk says that it is in one, but has no readable metadata.
_UNREADABLE = "[unknown]"


class HostPoolDisks:
    """One call runs at a time, because each opens disks exclusively."""

    def __init__(self, root: Path = Path("/")) -> None:
        self._lock = asyncio.Lock()
        self._luks, self._keys = luks.HostLuks(root), KeyFiles(root)
        self._unlocker = Unlocker(self._luks, self._keys)

    async def survey(self, vm_disks: Mapping[str, str]) -> DiskSurvey:
        """See ``PoolDisks``."""
        async with self._lock:
            found, needed = await examine_all(vm_disks), {}
            locked = {each.disk.pool for each in found if each.is_locked}  # their release unlocks and checks them
            for pool in sorted({each.disk.pool for each in found if each.stamp} - locked):
                try:
                    await _require_unused(pool, _disks_of(pool, found))
                except HostError as error:
                    needed[pool] = phrase("{text}", text=error)
            return replace(await _describe(found), needed=needed)

    async def build(self, order: DiskOrder, vm_disks: Mapping[str, str]) -> None:
        """See ``PoolDisks``."""
        async with self._lock:
            found = await examine_all(vm_disks)
            order = _for_this_host(order, _disks_of(order.pool, found))
            if obstacle := find_obstacle(
                await _describe(found), order.pool, order.disks, encrypts=bool(order.encryption)
            ):
                raise _refusal(obstacle)
            host_key = await self._unlocker.key_for_new_disks(order.encryption) if order.encryption else ""
            if any(each.is_locked for each in _disks_of(order.pool, found)):
                found = await examine_all(vm_disks)
            _require_unlocked(_disks_of(order.pool, found))
            groups = await _groups_of(_disks_of(order.pool, found))
            if new := _still_to_add(order, found, groups):
                try:
                    await self._add(order, new, host_key, exists=group_of(order.pool) in groups.values())
                except HostError:
                    with contextlib.suppress(HostError):
                        await _take_back(order, await examine_all(vm_disks), new)
                    raise
            await thin_pool.fill_group(group_of(order.pool))

    async def _add(self, order: DiskOrder, disks: Sequence[Examined], host_key: str, *, exists: bool) -> None:
        stamps, headers = [_stamp_for(order, each) for each in disks], {}
        stamped = [Examined(each.disk, stamp) for each, stamp in zip(disks, stamps, strict=True)]
        for each, stamp in zip(disks, stamps, strict=True):
            if order.encryption:
                await luks.close(stamp.uuid)  # an interrupted run may have unlocked it
                cluster_key = order.encryption.keys[0]
                headers[stamp.uuid] = await luks.make_header(stamp, each.disk.sector_bytes, host_key, cluster_key)
        await asyncio.to_thread(writes.stamp_all, disks, stamps, headers)
        await _try("udevadm", "settle", "--timeout", "10")
        for each, stamp in zip(disks, stamps, strict=True):
            if order.encryption:
                await self._luks.open(EncryptedDisk(each.disk.name, stamp.uuid, stamp.host), host_key)
                await asyncio.to_thread(writes.zero_ends, mapping_of(stamp.uuid))
        uuids = {each.data_path: stamp.uuid for each, stamp in zip(stamped, stamps, strict=True)}
        await thin_pool.add_disks(group_of(order.pool), uuids, exists=exists)

    async def release(self, pool: str, vm_disks: Mapping[str, str], keys: Sequence[str] = ()) -> None:
        """See ``PoolDisks``."""
        async with self._lock, lvm.free_extents_lock(group_of(pool)):
            await self._unlocker.open_for_release(pool, keys)
            disks = _disks_of(pool, await examine_all(vm_disks))
            if members := await _require_unused(pool, disks):
                await lvm.change("vgchange", *thin_pool.only_on(members), "--activate", "n", group_of(pool))
            await _erase(disks)
            self._unlocker.erase(pool)

    def pools_with_keys(self) -> list[str]:
        """See ``PoolDisks``."""
        return self._keys.pools()

    async def unlock(self, cluster: ClusterKeys) -> Encryption:
        """See ``PoolDisks``."""
        async with self._lock:
            return await self._unlocker.unlock(cluster)

    async def enrol(self, cluster: ClusterKeys) -> None:
        """See ``PoolDisks``."""
        async with self._lock:
            await self._unlocker.enrol(cluster)

    async def add_cluster_key(self, cluster: ClusterKeys) -> None:
        """See ``PoolDisks``."""
        async with self._lock:
            await self._unlocker.add_cluster_key(cluster)


def _refusal(reason: Message) -> HostError:
    return HostError("disk-not-empty", reason)


def _disks_of(pool: str, found: Sequence[Examined]) -> list[Examined]:
    return [each for each in found if each.stamp and each.stamp.pool == pool]


def _for_this_host(order: DiskOrder, present: Sequence[Examined]) -> DiskOrder:
    """Return the order so that all disks of a volume group are encrypted, or none."""
    if not present:
        return order
    if not any(each.stamp and each.stamp.is_encrypted for each in present):
        return replace(order, encryption=None)
    if order.encryption is None:
        raise keyless(order.pool)
    return order


def _require_unlocked(disks: Sequence[Examined]) -> None:
    """The keys were tried before, so a disk that is still locked has a damaged header."""
    for each in disks:
        if each.is_locked:
            raise _refusal(unusable(each.disk.name, HAS_DATA))


def _stamp_for(order: DiskOrder, found: Examined) -> Stamp:
    uuid = hashlib.sha256(f"{order.request} {found.disk.id}".encode()).hexdigest()[:32]
    return Stamp(order.pool, found.disk.id, uuid, inventory.host_id(), is_encrypted=bool(order.encryption))


async def _describe(found: Sequence[Examined]) -> DiskSurvey:
    disks = tuple(each.disk for each in found)
    try:
        groups = await thin_pool.report("vgs", "vg_name")
    except HostError as error:
        if error.code != "program-missing":
            raise
        return DiskSurvey(disks=disks, has_lvm=False)
    names = tuple(row["vg_name"] for row in groups)
    return DiskSurvey(disks=disks, volume_groups=names, has_cryptsetup=is_installed("cryptsetup"))


async def _groups_of(disks: Sequence[Examined]) -> dict[str, str]:
    """Return the volume group of each of our disks in one, by ``data_path``. Raises HostError if LVM omits one."""
    paths = {each.stamp.uuid: each.data_path for each in disks if each.stamp and each.is_labelled}
    if not paths:
        return {}
    rows = await thin_pool.report("pvs", "pv_uuid,vg_name,pv_in_use", *thin_pool.only_on(list(paths.values())))
    groups = {row["pv_uuid"].replace("-", ""): row["vg_name"] or (row["pv_in_use"] and _UNREADABLE) for row in rows}
    if omitted := paths.keys() - groups.keys():
        raise _refusal(unusable(paths[min(omitted)], HAS_DATA))
    return {path: groups[uuid] for uuid, path in paths.items() if groups[uuid]}


def _is_half_added(order: DiskOrder, found: Examined, groups: Mapping[str, str]) -> bool:
    """Return whether this very order has found a disk empty and stamped it, but has put it into no volume group."""
    is_of_order = found.stamp is not None and found.stamp.uuid == _stamp_for(order, found).uuid
    return is_of_order and not found.is_locked and groups.get(found.data_path) in (None, _UNREADABLE)


def _still_to_add(order: DiskOrder, found: Sequence[Examined], groups: Mapping[str, str]) -> list[Examined]:
    """Return the disks of an order that its volume group lacks. Raises HostError for a damaged one of the pool."""
    new = [each for each in found if each.disk.id in order.disks and groups.get(each.data_path) != group_of(order.pool)]
    for each in new:
        if each.stamp and not _is_half_added(order, each, groups):
            raise _refusal(unusable(each.disk.name, HAS_DATA))
    return new


async def _take_back(order: DiskOrder, found: Sequence[Examined], new: Sequence[Examined]) -> None:
    """Empty the disks that a failed order has left outside the volume group. A ``new`` one that is locked is there."""
    groups, ids = await _groups_of(_disks_of(order.pool, found)), {each.disk.id for each in new}
    known = [each._replace(is_locked=False) if each.disk.id in ids else each for each in found]
    await _erase([each for each in known if _is_half_added(order, each, groups)])


async def _require_unused(pool: str, disks: Sequence[Examined]) -> list[str]:
    """Raise HostError unless LVM shows that the disks of a pool hold no volume. Returns those in its volume group."""
    for each in disks:
        is_blank = each.stamp is None or each.stamp.is_erasing or each.stamp.is_formatting
        if not (each.is_labelled or is_blank):  # its label is lost or locked away, but not its volumes
            raise _refusal(unusable(each.disk.name, HAS_DATA))
    groups = await _groups_of(disks)
    for path, group in groups.items():
        if group != group_of(pool):
            raise _refusal(unusable(path, phrase("it is a part of {name}", name=group)))
    if groups and (volumes := await thin_pool.volumes_with_data(group_of(pool), list(groups))):
        raise _refusal(has_volumes(pool, volumes))
    return list(groups)


async def _erase(disks: Sequence[Examined]) -> None:
    for each in disks:
        if each.stamp and each.stamp.is_encrypted:
            await _try("lvm", "lvmdevices", "--deldev", each.data_path)
            await luks.close(each.stamp.uuid)
    await asyncio.to_thread(writes.erase_all, disks)
    for each in disks:
        await _try("lvm", "lvmdevices", "--deldev", each.path)


async def _try(*command: str) -> None:
    """Run a program that fails on a host without udev, or without a devices file of LVM."""
    with contextlib.suppress(HostError):
        await run(*command)
