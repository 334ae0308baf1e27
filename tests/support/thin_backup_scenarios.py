"""Backs disks up on real thin LVM. ``tests/drivers/test_thin_backup_snapshots.py`` runs this in a ``ThinHost``.

The arguments are a file and the names of scenarios. It gets a line of JSON for each: its name, and how it has failed.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import sys
import traceback
from collections.abc import AsyncIterator
from pathlib import Path
from unittest import mock

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.backup.snapshots.store import POOL_IS_FULL, SNAPSHOT_IS_GONE
from girginosvm.hypervisor.backup.snapshots.thin import ThinSnapshots
from girginosvm.hypervisor.backup.snapshots.thin_delta import PoolMetadata
from girginosvm.hypervisor.libvirt.host import LibvirtHost
from girginosvm.hypervisor.process import run_checked
from girginosvm.hypervisor.storage import lvm, lvm_growth
from girginosvm.hypervisor.storage.snapshot_volumes import revert_disk
from tests.support.backed_up_disk import (
    DISK_BYTES,
    WITH_GUEST,
    WITHOUT_GUEST,
    BackedUpDisk,
    mib,
    random_changes,
    removed_afterwards,
)

POOL, POOL_MIB = "/dev/vg-0/tp0", 256
SCENARIO_S = (
    200  # a start of QEMU takes 30 s and more here: it reads its monitor byte by byte, and system calls are slow
)
ROOT = Path("/run/node")
RECORDS = ROOT / "var/lib/girginosvm/backup-snapshots"
WITH_QEMU, WITHOUT_QEMU = "qemu:///system", "test:///default"


class ThinDisk(BackedUpDisk):
    async def snapshots(self) -> list[str]:
        return [each.path for each in await lvm.list_volumes("vg-0") if each.path.startswith(f"{self.path}-backup")]

    async def delete_by_hand(self, snapshot: str) -> None:
        await run_checked("lvremove", "--yes", snapshot)

    async def save_state(self, name: str) -> None:
        await self.drivers.volumes.ensure(self._state(name))

    async def revert(self, name: str) -> None:
        await revert_disk(self._state(name), name, self.spec, DISK_BYTES)

    async def content(self) -> bytes:
        return await asyncio.to_thread(Path(self.path).read_bytes)

    def address(self) -> str:
        """Like ``dd``, the program ignores the locks of QEMU."""
        return "json:" + json.dumps({"file": {"driver": "host_device", "filename": self.path, "locking": "off"}})

    async def grow(self, size_bytes: int) -> None:
        await lvm_growth.grow(self.path, size_bytes)

    def _state(self, name: str) -> VolumeSpec:
        return VolumeSpec(path=f"{self.path}-{name}", format="raw", size_bytes=DISK_BYTES, pool=POOL, origin=self.path)


@contextlib.asynccontextmanager
async def agent(uri: str, root: Path = ROOT) -> AsyncIterator[LibvirtHost]:
    root.mkdir(exist_ok=True)
    drivers = LibvirtHost(uri, ROOT / "run", root=str(root))
    try:
        await drivers.volumes.ensure_pool(POOL)
        yield drivers
    finally:
        await drivers.close()


async def message(text: str) -> None:
    await run_checked("dmsetup", "message", "vg--0-tp0-tpool", "0", text)


async def holds_metadata() -> bool:
    return (await run_checked("dmsetup", "status", "vg--0-tp0-tpool")).split()[6] != "-"


async def write_in_the_page_cache_is_in_the_snapshot(disk: ThinDisk) -> None:
    store = ThinSnapshots(RECORDS)
    first = await store.take(disk.path, "first", None)
    descriptor = os.open(disk.path, os.O_WRONLY)
    try:
        os.pwrite(descriptor, b"x" * 4096, 2 * MIB)
        assert (await store.take(disk.path, "second", first.snapshot)).changed == ((2 * MIB, 256 * 1024),)
    finally:
        os.close(descriptor)


async def metadata_snapshot_of_another_program_is_left_alone(disk: ThinDisk) -> None:
    await disk.back_up()
    await message("reserve_metadata_snap")
    try:
        await disk.as_program("write -P 1 0 4k")
        assert (await disk.back_up(), "another program holds" in disk.problem) == (None, True), disk.problem
        await disk.trim("near")
        assert await holds_metadata()
    finally:
        await message("release_metadata_snap")
    assert (await disk.back_up(), await holds_metadata()) == ([], False), disk.problem


async def next_agent_clears_away_what_a_crash_has_left(disk: ThinDisk) -> None:
    await disk.back_up()
    release = PoolMetadata._release_own

    async def end_before_release(metadata: PoolMetadata) -> None:
        if not await holds_metadata():
            await release(metadata)

    with mock.patch.object(PoolMetadata, "_release_own", end_before_release):
        await disk.back_up(succeeds=False)
    assert await holds_metadata()
    await disk.as_program("write -P 1 0 4k")
    first = disk.drivers
    async with agent(WITHOUT_QEMU) as disk.drivers:
        await disk.trim("near")
        assert (len(await disk.snapshots()), await holds_metadata()) == (1, False)
        assert await disk.back_up() == mib(0), disk.problem
        await run_checked("lvremove", "--yes", disk.path)
        assert not await disk.drivers.disk_exports.trim_snapshots(POOL, {})
        assert (await disk.snapshots(), list(RECORDS.rglob("*.*"))) == ([], [])
    disk.drivers = first


async def snapshot_with_the_name_of_ours_is_not_believed(disk: ThinDisk) -> None:
    await disk.back_up()
    (path,) = await disk.snapshots()
    await disk.delete_by_hand(path)
    await disk.as_program("write -P 1 0 4k")
    await lvm.create_backup_snapshot(disk.path, path.rpartition("-")[2])
    assert (await disk.back_up(), disk.problem) == (None, SNAPSHOT_IS_GONE)


async def pool_that_gets_full_gives_its_snapshots_up(disk: ThinDisk) -> None:
    await disk.back_up()
    assert await disk.trim("near")
    async with removed_afterwards(other := ThinDisk(disk.drivers, POOL, ROOT)):
        await other.create(POOL_MIB * MIB)
        await other.as_program(f"write -P 1 0 {POOL_MIB * 76 // 100}M")
        assert not await disk.trim("near")
        assert (await disk.back_up(), disk.problem, await disk.snapshots()) == (None, POOL_IS_FULL, [])


async def pool_that_was_away_is_asked_again(disk: ThinDisk) -> None:
    """An encrypted pool is so after a boot, until it is unlocked."""
    await disk.back_up()
    first = disk.drivers
    async with agent(WITHOUT_QEMU) as disk.drivers:
        with mock.patch.object(lvm, "list_volumes", return_value=()), contextlib.suppress(HostError):
            await disk.trim("near")
        assert await disk.trim("near")
    disk.drivers = first


async def random_changes_are_listed(disk: ThinDisk) -> None:
    await random_changes(disk, 1, 8)


SCENARIOS = (
    *WITHOUT_GUEST,
    write_in_the_page_cache_is_in_the_snapshot,
    *WITH_GUEST,
    metadata_snapshot_of_another_program_is_left_alone,
    next_agent_clears_away_what_a_crash_has_left,
    snapshot_with_the_name_of_ours_is_not_believed,
    pool_that_gets_full_gives_its_snapshots_up,
    pool_that_was_away_is_asked_again,
    random_changes_are_listed,
)


async def failure_of(scenario) -> str:
    try:
        async with (
            asyncio.timeout(SCENARIO_S),
            agent(WITH_QEMU if scenario in WITH_GUEST else WITHOUT_QEMU) as drivers,
            removed_afterwards(disk := ThinDisk(drivers, POOL, ROOT)),
        ):
            await disk.create()
            await scenario(disk)
    except Exception:
        return traceback.format_exc() + Path("/run/libvirtd.log").read_text()[-2000:]
    return ""


if __name__ == "__main__":
    for each in (each for each in SCENARIOS if each.__name__ in sys.argv[2:]):
        line = json.dumps([each.__name__, asyncio.run(failure_of(each))])
        with open(sys.argv[1], "a") as results:
            print(line, file=results)
