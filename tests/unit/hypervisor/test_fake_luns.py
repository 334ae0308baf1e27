"""The fake LUN has the gaps that Linux's target and initiator have. The simulator relies on each of them."""

from __future__ import annotations

import asyncio
from functools import wraps

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.lun import lun_pool_path
from girginosvm.hypervisor.fake.host import FakeHost
from girginosvm.hypervisor.fake.lun.array import OLD_DATA
from girginosvm.hypervisor.fake.lun.driver import FakeLuns
from girginosvm.hypervisor.fake.lun.link import WWID
from tests.simulation.failover.simulated_drivers import MemoryState
from tests.simulation.failover.virtual_loop import VirtualLoop

POOL = lun_pool_path(WWID)
DISK, OTHER = f"{POOL}/disk", f"{POOL}/other"
KEYS = [f"0x{number:016x}" for number in (10, 11)]


async def add_volume(host, path):
    await host.create_volume(path, 64 * MIB, "node")
    await host.activate([path])
    await host.fill(VolumeSpec(path=path, format="raw", size_bytes=64 * MIB, pool=POOL))


def on_two_hosts(scenario):
    """Run a test in virtual time. Both hosts are registered, and a guest of each has the same volume open."""

    async def run():
        storage = MemoryState(now_s=asyncio.get_running_loop().time)
        hosts = [FakeLuns(MemoryState(storage)) for _ in KEYS]
        for host, key in zip(hosts, KEYS, strict=True):
            await host.register(WWID, key)
            await host.open_gate(WWID)
        await hosts[0].create_group(WWID)
        await add_volume(hosts[0], DISK)
        for host in hosts:
            await host.activate([DISK])
            host.link.open_disks("guest", [DISK])

        def read(path=DISK):
            hosts[0].link.advance()
            return storage.section("contents")[path]

        await scenario(*hosts, read)

    @wraps(scenario)
    def test():
        with asyncio.Runner(loop_factory=VirtualLoop) as runner:
            runner.run(run())

    del test.__wrapped__
    return test


def begin_write(host, text):
    with pytest.raises(BlockingIOError):
        host.link.write("guest", DISK, text)


async def test_fake_host_sees_two_empty_luns_with_two_paths(tmp_path):
    survey = await FakeHost(tmp_path / "host.json").luns.survey()
    assert [(lun.contents, len(lun.paths)) for lun in survey.luns] == [("empty", 2), ("empty", 2)]


async def test_fake_hosts_in_files_share_volumes_and_reservation(tmp_path):
    first, second = (FakeHost(tmp_path / f"{name}.json") for name in "ab")
    await first.luns.register(WWID, KEYS[0])
    for host in (first, second):
        await host.luns.open_gate(WWID)
    await first.luns.create_group(WWID)
    await add_volume(first.luns, DISK)
    assert second.state.section("volumes")[DISK] == 64 * MIB
    with pytest.raises(HostError) as refusal:
        await second.luns.finish_volume(DISK)
    assert refusal.value.code == "pool-access-denied"


@on_two_hosts
async def test_slow_write_lands_after_the_preemption_but_before_the_end_of_a_reset(old, new, read):
    old.link.change(write_s=4)
    begin_write(old, "late")
    assert await new.preempt(WWID, KEYS[1], KEYS[0])
    assert read() == ""
    await new.reset(WWID)
    assert read() == "late"
    with pytest.raises(OSError, match="Input/output"):
        old.link.write("guest", DISK, "late")


@on_two_hosts
async def test_reset_without_reports_of_aborts_stops_another_writer_for_a_minute(bystander, other, read):
    """Fails if the write ends within a minute, or not right after it."""
    other.link.change(write_s=1, reports_aborts=False)
    begin_write(bystander, "text")
    await other.reset(WWID)
    await asyncio.sleep(55)
    begin_write(bystander, "text")
    await asyncio.sleep(6)
    begin_write(bystander, "text")
    await asyncio.sleep(1)
    bystander.link.write("guest", DISK, "text")


@on_two_hosts
async def test_queued_write_of_a_killed_guest_lands_after_a_registration(old, new, read):
    old.link.cut_paths(0, 1)
    begin_write(old, "old")
    await new.preempt(WWID, KEYS[1], KEYS[0])
    new.link.write("guest", DISK, "new")
    old.link.close_disks("guest")
    assert not await old.deactivate(DISK)
    old.link.cut_paths()
    await old.register(WWID, KEYS[0])
    await asyncio.sleep(5)
    assert read() == "old"


@on_two_hosts
async def test_gate_closes_only_when_no_write_is_below_it_and_stays_open_if_that_is_killed(host, other, read):
    host.link.cut_paths(0, 1)
    begin_write(host, "queued")
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(host.close_gate(WWID), 1000)
    host.link.kill_closing()
    host.link.cut_paths()
    await asyncio.sleep(6)
    assert ((await host.gate(WWID)).state, read()) == ("open", "queued")
    await host.close_gate(WWID)
    with pytest.raises(OSError, match="Input/output"):
        host.link.write("guest", DISK, "next")


@on_two_hosts
async def test_page_cache_is_written_at_the_last_close(host, other, read):
    host.link.write_through_cache("program", DISK, "cached")
    host.link.close_disks("guest")
    assert read() == ""
    await host.end_users(DISK)
    assert read() == "cached"


@on_two_hosts
async def test_path_that_was_down_at_the_registration_refuses_writes(host, other, read):
    await other.preempt(WWID, KEYS[1], KEYS[0])
    host.link.cut_paths(1)
    await host.register(WWID, KEYS[0])
    host.link.cut_paths()
    assert [trial.result for trial in await host.try_paths(WWID)] == ["written", "refused"]


@on_two_hosts
async def test_late_registration_takes_effect_after_its_time_limit(old, new, read):
    old.link.change_host(late_s={"register": 100})
    with pytest.raises(HostError):
        await old.register(WWID, KEYS[0])
    await new.preempt(WWID, KEYS[1], KEYS[0])
    await old.wait_for_commands(WWID)
    assert KEYS[0] in (await new.read_reservation(WWID)).keys


@on_two_hosts
async def test_two_changes_of_the_metadata_at_once_lose_one(first, second, read):
    await asyncio.gather(first.create_volume(f"{POOL}/a", MIB, "1"), second.create_volume(f"{POOL}/b", MIB, "2"))
    assert len((await first.read_group(WWID)).volumes) == 2


@on_two_hosts
async def test_successor_shows_old_data_and_a_device_that_stayed_writes_into_it(old, new, read):
    await new.create_volume(f"{POOL}/unused", MIB, "node")
    assert read(f"{POOL}/unused") == OLD_DATA
    old.link.write("guest", DISK, "secret")
    new.link.close_disks("guest")
    await new.deactivate(DISK)
    await new.remove_volume(DISK)
    await new.create_volume(OTHER, MIB, "node")
    assert read(OTHER) == "secret"
    old.link.write("guest", DISK, "again")
    assert read(OTHER) == "again"


@on_two_hosts
async def test_boot_takes_gate_and_volumes_but_leaves_the_registration(host, other, read):
    host.link.lose_power()
    assert ((await host.gate(WWID)).state, await host.active_volumes(WWID)) == ("missing", {})
    assert KEYS[0] in (await host.read_reservation(WWID)).keys
    with pytest.raises(HostError, match="No such file"):
        host.link.open_disks("guest", [DISK])
