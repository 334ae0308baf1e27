"""The driver ``Luns``: the same steps on fake hosts, and on kernels with iSCSI and multipath."""

from __future__ import annotations

import asyncio

import pytest

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.storage.lun import Gate, LunAbilities, LunReservation, LunVolume
from tests.drivers.lun_hosts import KEYS, NODE, FakeHosts, RealHosts, refused, two_real_hosts
from tests.support.lab.lun_lab import SECOND_WWID

A, B = KEYS
REAL = pytest.param("real", marks=pytest.mark.lab)
LARGE_SECTORS = pytest.param("large-sectors", marks=pytest.mark.lab)
on_all_sectors = pytest.mark.parametrize("hosts", ["fake", REAL, LARGE_SECTORS], indirect=True)


@pytest.fixture(scope="module")
def lab():
    with two_real_hosts() as started:
        yield started


@pytest.fixture(params=["fake", REAL])
async def hosts(request):
    if request.param == "fake":
        yield FakeHosts()
        return
    lab = request.getfixturevalue("lab")
    real = RealHosts(lab) if request.param == "real" else RealHosts(lab, SECOND_WWID)
    yield real
    await real.clean_up()


async def results(luns, wwid, **options):
    return [trial.result for trial in await luns.try_paths(wwid, **options)]


async def test_new_lun_is_empty_on_both_hosts_and_has_no_reservation(hosts):
    surveys = [await luns.survey() for luns in hosts.drivers]
    assert [survey.problem for survey in surveys] == ["", ""]
    assert len({*surveys[0].initiators, *surveys[1].initiators}) == 2
    for luns, survey in zip(hosts.drivers, surveys, strict=True):
        assert [(lun.contents, lun.is_in_use) for lun in survey.luns] == [("empty", False)] * 2
        found = await luns.find(hosts.wwid)
        assert ([path.is_up for path in found.paths], found.contents) == ([True, True], "unknown")
        assert found.size_bytes >= GIB
        assert found.model
        assert await luns.abilities(hosts.wwid) == LunAbilities(has_type=True, has_aptpl=True, reports_aborts=True)
    assert await hosts.a.read_reservation(hosts.wwid) == LunReservation()
    assert await hosts.a.gate(hosts.wwid) == Gate()
    assert await hosts.a.read_notes(hosts.wwid) == await hosts.a.active_volumes(hosts.wwid) == {}
    assert await results(hosts.a, hosts.wwid, is_empty=True) == ["written"] * 2
    with refused("pool-unavailable"):
        await hosts.a.try_paths(hosts.wwid)
    with refused("pool-unavailable"):
        await hosts.a.write_note(hosts.wwid, "marker", "text")
    assert (await hosts.found()).contents == "empty"

    for missing in ("3600000000000000000000000000000ff", "../sda", "a b"):
        for method in (hosts.a.find, hosts.a.read_reservation, hosts.a.close_gate, hosts.a.read_group):
            with refused("pool-unavailable"):
                await method(missing)
    await hosts.a.remove_gate("3600000000000000000000000000000ff")


@pytest.mark.parametrize("aborts", [True, False])
async def test_fenced_host_reads_but_cannot_write_until_it_registers(hosts, aborts):
    a, b, wwid = hosts.a, hosts.b, hosts.wwid
    await hosts.create_pool()
    await hosts.add_volume(hosts.disk)
    assert hosts.write(hosts.disk, "before")
    assert await b.read_reservation(wwid) == LunReservation(type=7, keys=(A, A, B, B))

    assert await b.preempt(wwid, B, A, aborts=aborts)
    await b.reset(wwid)
    assert not await b.preempt(wwid, B, A, aborts=aborts), "the key is gone"
    assert not await a.preempt(wwid, A, B, aborts=aborts), "its own key is gone"
    assert await a.read_reservation(wwid) == LunReservation(type=7, keys=(B, B))
    assert (await results(a, wwid), await results(b, wwid)) == (["refused"] * 2, ["written"] * 2)
    assert not hosts.write(hosts.disk, "fenced")
    for write in (
        a.write_note(wwid, "marker", "text"),
        a.create_volume(hosts.other, MIB, NODE),
        a.fill(hosts.spec(hosts.disk)),
        a.clear(wwid, A),
    ):
        with refused("pool-access-denied"):
            await write
    assert [volume.path for volume in (await a.read_group(wwid)).volumes] == [hosts.disk]
    assert await a.deactivate(hosts.disk)
    await a.activate([hosts.disk])  # that writes no metadata
    assert hosts.read(hosts.disk) == "before"

    await a.register(wwid, "0x0000000000000001")
    await a.register(wwid, A)
    assert await b.read_reservation(wwid) == LunReservation(type=7, keys=(A, A, B, B))
    assert hosts.write(hosts.disk, "after")
    for _ in range(2):
        await a.clear(wwid, A)
    assert await b.read_reservation(wwid) == LunReservation()


async def test_closed_gate_stops_all_volumes_and_lets_unused_ones_go(hosts):
    a, wwid = hosts.a, hosts.wwid
    await hosts.create_pool()
    size_bytes = (await a.find(wwid)).size_bytes
    for path in (hosts.disk, hosts.other):
        await hosts.add_volume(path)
    with hosts.opened(hosts.disk, is_guest=True), hosts.opened(hosts.other, is_guest=False):
        for _ in range(2):
            await a.close_gate(wwid)
        assert await a.gate(wwid) == Gate(state="closed", size_bytes=size_bytes)
        assert not hosts.write(hosts.disk, "closed")
        for needs_gate in (a.read_group(wwid), a.activate([hosts.disk]), a.finish_volume(hosts.disk)):
            with refused("pool-unavailable"):
                await needs_gate
        await a.write_note(wwid, "marker", "past the gate")
        assert await a.active_volumes(wwid) == {hosts.disk: True, hosts.other: True}
        for path in (hosts.disk, hosts.other):
            assert not await a.deactivate(path)
            await a.end_users(path)
        assert [await a.deactivate(path) for path in (hosts.disk, hosts.other, hosts.other)] == [False, True, True]
        with refused("pool-in-use"):
            await a.remove_gate(wwid)
    for _ in range(2):
        await a.open_gate(wwid)
    assert await a.gate(wwid) == Gate(state="open", size_bytes=size_bytes)
    assert hosts.write(hosts.disk, "open")
    assert await a.active_volumes(wwid) == {hosts.disk: False}
    assert await a.deactivate(hosts.disk)
    await a.remove_gate(wwid)
    assert await a.gate(wwid) == Gate()


@on_all_sectors
async def test_lun_with_data_needs_a_wipe_and_is_empty_after_its_pool(hosts):
    a, b, wwid = hosts.a, hosts.b, hosts.wwid
    hosts.format()
    await hosts.admit()
    assert await results(a, wwid, is_empty=True) == ["written"] * 2
    with refused("disk-not-empty", "swap"):
        await b.create_group(wwid)
    await a.remove_group(wwid)
    found = await hosts.found()
    assert (found.contents, found.contents_detail, found.is_in_use) == ("data", "swap", False)

    await b.create_group(wwid, wipe=True)
    assert (await hosts.found()).contents == "pool"
    await asyncio.gather(a.write_note(wwid, "marker", "ç\n1"), b.write_note(wwid, "trial-b", ""))
    await b.write_note(wwid, "never-written", None)
    await a.create_volume(hosts.disk, MIB, NODE)
    await a.create_group(wwid)
    assert await b.read_notes(wwid) == {"marker": "ç\n1", "trial-b": ""}
    await b.write_note(wwid, "marker", "second")
    await a.write_note(wwid, "trial-b", None)
    assert await a.read_notes(wwid) == {"marker": "second"}
    with refused("disk-not-empty"):
        await b.remove_group(wwid)

    await b.remove_volume(hosts.disk)
    await b.remove_group(wwid)
    assert ((await hosts.found()).contents, await a.read_notes(wwid)) == ("empty", {})
    with refused("pool-unavailable"):
        await a.read_group(wwid)


@on_all_sectors
async def test_volume_shows_old_data_until_it_is_filled_and_grows_by_its_scratch(hosts):
    a, b, wwid, disk = hosts.a, hosts.b, hosts.wwid, hosts.disk
    await hosts.create_pool()
    empty = await b.read_group(wwid)
    assert (empty.free_bytes, empty.volumes) == (empty.capacity_bytes, ())
    await hosts.add_volume(hosts.other)
    assert hosts.write(hosts.other, "secret")
    with refused("volume-failed"):
        await a.remove_volume(hosts.other)
    assert await a.deactivate(hosts.other)
    for _ in range(2):
        await a.remove_volume(hosts.other)
    for lost in (a.activate([hosts.other]), a.finish_volume(hosts.other)):
        with refused("volume-lost"):
            await lost

    await a.create_volume(disk, 4 * MIB + 1, NODE)
    assert await a.active_volumes(wwid) == {}
    assert (await b.read_group(wwid)).volumes == (LunVolume(path=disk, size_bytes=8 * MIB, unfinished_on=NODE),)
    with refused("volume-failed"):
        await b.create_volume(disk, MIB, NODE)
    with refused("disk-full"):
        await b.create_volume(hosts.other, empty.capacity_bytes, NODE)
    await a.activate([disk])
    assert hosts.read(disk) == "secret"
    await a.fill(hosts.spec(disk, 4 * MIB + 1))
    assert hosts.read(disk) == ""
    await a.finish_volume(disk)

    assert hosts.write(disk, "mine")
    await hosts.add_volume(scratch := f"{disk}-growth")
    assert await a.deactivate(scratch)
    await a.absorb_volume(disk, scratch, 16 * MIB)
    group = await b.read_group(wwid)
    assert group.volumes == (LunVolume(path=disk, size_bytes=16 * MIB),)
    assert (group.free_bytes, hosts.read(disk)) == (empty.capacity_bytes - 16 * MIB, "mine")


async def test_group_grows_with_its_lun_after_the_gate(hosts):
    a, wwid = hosts.a, hosts.wwid
    await hosts.create_pool()
    before = await a.read_group(wwid)
    assert before.device_bytes == (await a.gate(wwid)).size_bytes
    hosts.grow_by_a_gib()
    await a.grow_group(wwid)
    assert await a.read_group(wwid) == before

    await a.open_gate(wwid)
    assert (await a.gate(wwid)).size_bytes == (await a.find(wwid)).size_bytes == before.device_bytes + GIB
    assert await a.read_group(wwid) == before
    await a.grow_group(wwid)
    await hosts.b.grow_group(wwid)  # its gate still has the old size
    for luns in hosts.drivers:
        after = await luns.read_group(wwid)
        assert (after.device_bytes, after.free_bytes) == (before.device_bytes + GIB, before.free_bytes + GIB)


async def test_path_that_was_down_at_the_registration_refuses_writes_and_fails_no_fence(hosts):
    a, wwid = hosts.a, hosts.wwid
    await hosts.create_pool()
    assert await hosts.b.preempt(wwid, B, A)
    hosts.keep_paths(1)
    await a.register(wwid, A)
    assert sorted(path.is_up for path in (await a.find(wwid)).paths) == [False, True]
    assert sorted(await results(a, wwid)) == ["down", "written"]

    hosts.keep_paths(2)
    assert sorted(await results(a, wwid)) == ["refused", "written"]
    assert await a.preempt(wwid, A, B)
    assert await a.read_reservation(wwid) == LunReservation(type=7, keys=(A,))

    hosts.keep_paths(0)
    assert await results(a, wwid) == ["down"] * 2
    assert ((await hosts.found()).contents, (await a.gate(wwid)).state) == ("unknown", "open")
    for call in (a.read_reservation(wwid), a.register(wwid, A), a.reset(wwid), a.preempt(wwid, A, B)):
        with refused("pool-unavailable"):
            await call
