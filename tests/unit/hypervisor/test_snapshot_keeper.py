"""What counts as changed between two backups, and which snapshots stay. The storage is that of a fake host."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from girginosvm.core.backup.exports import ExportedDisk, ExportSpec, FileExport
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec, VolumeSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.backup.snapshots.fake import FakeSnapshotStore
from girginosvm.hypervisor.backup.snapshots.keeper import SnapshotKeeper
from girginosvm.hypervisor.fake.devices import FakeVolumes
from girginosvm.hypervisor.fake.state import FakeHostState

POOL, PATH, SIZE = "/dev/vg0/tp0", "/dev/vg0/web-0", 16 * MIB
OTHER = "/dev/vg0/web-1"
WANTED = {PATH: frozenset({"nas"})}


@pytest.fixture
async def store(tmp_path):
    state = FakeHostState(tmp_path / "host.json")
    await FakeVolumes(state).ensure_pool(POOL)
    for path in (PATH, OTHER):
        await FakeVolumes(state).ensure(VolumeSpec(path=path, format="raw", size_bytes=SIZE, pool=POOL))
    return FakeSnapshotStore(state)


@pytest.fixture
def keeper(store):
    return SnapshotKeeper(lambda _path: store)


async def begin(keeper, number, gap=(), disk="disk0", bitmap=None, path=PATH):
    names = {"vm": "web", "backup": str(number), "destination": "nas", "previous_backup": str(number - 1)}
    spec = ExportSpec(**names, disks={disk: DiskSpec(path, "raw", "vda")}, scratch_directory="/")
    exported = ExportedDisk(name=disk, size_bytes=SIZE, source=FileExport(path="", changed=bitmap))
    return keeper.with_changes(spec, exported, await keeper.take(spec, disk), gap).source.changed


async def back_up(keeper, *arguments, **options):
    changed = await begin(keeper, *arguments, **options)
    await keeper.finish("web", "nas", succeeded=True)
    return changed


async def count(store, path=PATH):
    return len((await store.survey(POOL, ())).get(path, ()))


async def test_gaps_of_both_backups_are_changes_although_the_snapshots_are_equal(keeper):
    assert await back_up(keeper, 1, [(MIB, 512)]) is None
    assert await back_up(keeper, 2, [(4 * MIB, 512)]) == ((MIB, MIB), (4 * MIB, MIB))
    assert await back_up(keeper, 3) == ((4 * MIB, MIB),)


async def test_note_counts_only_for_its_backup_and_the_name_of_its_disk(keeper, store):
    await back_up(keeper, 1)
    assert await back_up(keeper, 3) is None
    assert await back_up(keeper, 4, disk="disk1") is None
    await store.write_notes(PATH, b'{"nas": {"backup": "4"')
    assert await back_up(keeper, 5, disk="disk1") is None


async def test_snapshot_of_a_running_backup_stays_until_that_has_failed(keeper, store):
    await begin(keeper, 1)
    assert (await keeper.trim(POOL, {PATH: frozenset()}), await count(store)) == (True, 1)
    await keeper.finish("web", "nas", succeeded=False)
    assert (await keeper.trim(POOL, WANTED), await count(store)) == (False, 0)


async def test_deletion_that_has_failed_is_repeated(keeper, store, monkeypatch):
    async def fail(*_):
        raise HostError("program-failed", "lvremove has failed")

    await back_up(keeper, 1)
    await keeper.trim(POOL, WANTED)
    await back_up(keeper, 2)
    with monkeypatch.context() as patch:
        patch.setattr(store, "remove", fail)
        with pytest.raises(HostError):
            await keeper.trim(POOL, WANTED)
    assert (await keeper.trim(POOL, WANTED), await count(store), await back_up(keeper, 3)) == (True, 1, ())


async def test_backup_from_a_bitmap_leaves_no_snapshot_to_build_on(keeper, store):
    await back_up(keeper, 1)
    await store.remove(PATH, *(await store.survey(POOL, ()))[PATH])
    assert await back_up(keeper, 2, bitmap=((0, MIB),)) == ((0, MIB),)
    assert (await keeper.trim(POOL, WANTED), await back_up(keeper, 3)) == (False, None)
    assert await back_up(keeper, 4, bitmap=((0, MIB),)) == ()
    assert await back_up(keeper, 5) == ()


async def test_old_snapshot_is_deleted_after_a_backup_that_has_got_no_new_one(keeper, store, monkeypatch):
    async def fail(*_):
        raise HostError("program-failed", "lvcreate has failed")

    await back_up(keeper, 1)
    monkeypatch.setattr(store, "take", fail)
    await back_up(keeper, 2)
    await keeper.trim(POOL, WANTED)
    assert await count(store) == 0


@pytest.mark.parametrize("end", [asyncio.CancelledError(), HostError("pool-unreachable", "Ceph does not answer")])
async def test_snapshot_that_appears_after_its_request_was_given_up_is_deleted(keeper, store, monkeypatch, end):
    take, requests, loop = store.take, [], asyncio.get_running_loop()

    async def give_up(*arguments):
        requests.append(arguments)
        raise end

    monkeypatch.setattr(store, "take", give_up)
    with contextlib.suppress(asyncio.CancelledError):
        await begin(keeper, 1)
    await keeper.finish("web", "nas", succeeded=False)
    assert await keeper.trim(POOL, WANTED)
    await take(*requests[0])
    assert (await keeper.trim(POOL, WANTED), await count(store)) == (True, 0)
    with monkeypatch.context() as patch:
        patch.setattr(loop, "time", lambda now=loop.time: now() + 3600)
        assert not await keeper.trim(POOL, WANTED)


async def test_snapshot_is_deleted_if_its_disk_leaves_right_after_the_backup(keeper, store):
    await keeper.trim(POOL, WANTED)
    await back_up(keeper, 1)
    assert (await keeper.trim(POOL, {}), await count(store)) == (False, 0)


async def test_shared_disk_that_was_left_out_for_one_round_is_looked_at_again(keeper, store, monkeypatch):
    async def survey_as_on_ceph(pool, paths, survey=store.survey):
        return {path: names for path, names in (await survey(pool, paths)).items() if path in paths}

    await back_up(keeper, 1)
    with monkeypatch.context() as patch:
        patch.setattr(store, "survey", survey_as_on_ceph)
        assert [await keeper.trim(POOL, wanted) for wanted in (WANTED, {}, WANTED)] == [True, False, True]
        await keeper.trim(POOL, {PATH: frozenset()})
    assert await count(store) == 0


async def test_snapshot_that_cannot_be_deleted_keeps_no_other_one(keeper, store, monkeypatch):
    remove = store.remove

    async def remove_other(path, name):
        if path == PATH:
            raise HostError("program-failed", "the volume is in use")
        await remove(path, name)

    await back_up(keeper, 1)
    await back_up(keeper, 1, path=OTHER)
    monkeypatch.setattr(store, "remove", remove_other)
    with pytest.raises(HostError):
        await keeper.trim(POOL, {})
    assert (await count(store), await count(store, OTHER)) == (1, 0)
