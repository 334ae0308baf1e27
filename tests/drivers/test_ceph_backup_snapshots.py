"""Backups of stopped VMs that learn their changes from real Ceph. Each is compared with its disk."""

from __future__ import annotations

import asyncio
import random
from ctypes import c_uint8, c_uint64

import pytest

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.hypervisor.backup.snapshots import ceph as ceph_store
from girginosvm.hypervisor.backup.snapshots import store
from girginosvm.hypervisor.backup.snapshots.store import POOL_IS_FULL, SNAPSHOT_IS_GONE
from girginosvm.hypervisor.shared_storage.ceph import images
from tests.drivers.ceph_hosts import CephDisk, image_file
from tests.drivers.domain_drivers import wait_until
from tests.support.backed_up_disk import DISK_BYTES, WITHOUT_GUEST, mib, random_changes, removed_afterwards
from tests.support.lab.ceph import POOL
from tests.support.lab.ceph_guests import connected

pytestmark = [pytest.mark.host, pytest.mark.soak]


@pytest.fixture
async def missing(ceph, host):
    """A disk that is not created yet."""
    async with (
        connected(ceph, host, is_on_switch=False) as drivers,
        removed_afterwards(disk := CephDisk(drivers, ceph, host.root)),
    ):
        yield disk


@pytest.fixture
async def disk(missing):
    await missing.create()
    return missing


@pytest.mark.parametrize("scenario", WITHOUT_GUEST)
async def test_stopped_vm(disk, scenario):
    """Fails if the scenario does."""
    await scenario(disk)


@pytest.mark.parametrize("seed", range(4))
async def test_random_changes_of_empty_disks_and_linked_clones_are_listed(missing, tmp_path, seed):
    """Fails if a backup differs from its disk."""
    await missing.create(**image_file(tmp_path, random.Random(seed).randbytes(10 * MIB)) if seed % 2 else {})
    await random_changes(missing, seed, 25)


async def test_discard_of_data_that_only_the_parent_has_is_listed(missing, tmp_path):
    await missing.create(**image_file(tmp_path, b"x" * 12 * MIB))
    await missing.back_up()
    await missing.as_program("discard 4M 4M")
    assert await missing.back_up() == [(4 * MIB, 4 * MIB)]
    with missing.opened(is_writable=True) as image:
        image.call("rbd_resize", c_uint64(8 * MIB))
        image.grow(DISK_BYTES)
    assert await missing.back_up() is None
    with missing.opened(is_writable=True) as image:
        image.call("rbd_flatten")
    assert await missing.back_up() is not None


async def test_large_disk_is_compared_in_parts(disk, monkeypatch):
    monkeypatch.setattr(ceph_store, "_PART_BYTES", 6 * MIB)
    await disk.back_up()
    await disk.as_program("write -P 1 5M 2M", "write -P 1 15M 1M")
    assert await disk.back_up() == [(4 * MIB, 3 * MIB), (12 * MIB, 4 * MIB)]


async def test_clone_has_no_notes_and_its_origin_keeps_its_snapshot(disk, ceph, host):
    await disk.back_up()
    async with removed_afterwards(clone := CephDisk(disk.drivers, ceph, host.root)):
        await clone.create(origin=disk.path)
        with clone.opened() as image:
            assert (image.metadata(images.BACKUP_NOTES), image.snapshots()) == ("", [])
        assert await disk.back_up() == []
        await disk.back_up()
        await asyncio.gather(disk.trim("near"), disk.drivers.volumes.remove(disk.path))
        assert not await disk.drivers.disk_exports.trim_snapshots(disk.pool, {})


async def test_snapshot_with_the_name_of_ours_is_not_believed(disk):
    await disk.back_up()
    (name,) = await disk.snapshots()
    await disk.delete_by_hand(name)
    await disk.as_program("write -P 1 0 4k")
    await disk.save_state(name)
    assert (await disk.back_up(), disk.problem) == (None, SNAPSHOT_IS_GONE)


async def test_image_without_exclusive_lock_gets_no_snapshot(disk):
    with disk.opened(is_writable=True) as image:
        image.call("rbd_update_features", c_uint64(4 | 8 | 16), c_uint8(0))
    await disk.back_up()
    assert (await disk.snapshots(), "exclusive-lock" in disk.problem) == ([], True)


async def test_next_agent_uses_the_snapshot_and_deletes_that_of_an_interrupted_backup(disk, ceph, host):
    await disk.back_up()
    await disk.begin("interrupted", None)
    await disk.trim("near")
    assert len(await disk.snapshots()) == 2
    await (first := disk.drivers)._exports.close()
    async with connected(ceph, host, is_on_switch=False) as disk.drivers:
        await disk.trim("near")
        assert len(await disk.snapshots()) == 1
        await disk.as_program("write -P 1 0 4k")
        assert await disk.back_up() == mib(0)
    disk.drivers = first


async def test_pool_that_gets_full_gives_its_snapshots_up(disk, ceph, monkeypatch):
    async def is_full() -> bool:
        return not await disk.trim("near")

    monkeypatch.setattr(store, "MAX_USED_PERCENT", 1)  # Ceph's statistics are too late for a quota that nearly fits
    await disk.as_program("write -P 1 0 16M")
    await disk.back_up()
    assert await disk.trim("near")
    ceph.command("osd pool set-quota", pool=POOL, field="max_bytes", val=str(GIB))
    try:
        await wait_until(is_full, "the end of the snapshot", seconds=60)
        assert (await disk.back_up(), disk.problem, await disk.snapshots()) == (None, POOL_IS_FULL, [])
    finally:
        ceph.command("osd pool set-quota", pool=POOL, field="max_bytes", val="0")
