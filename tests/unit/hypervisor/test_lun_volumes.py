"""The driver of the disks on a LUN, on two fake hosts whose array is full of old data.

A small log stands in for that of the cluster, so that a test can stop a host before each of its steps.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
from unittest.mock import patch

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.parsing.units import GIB
from girginosvm.core.storage.lun import lun_pool_path
from girginosvm.core.storage.shared import LunSettings, SharedPoolSpec
from girginosvm.hypervisor.fake.lun.driver import FakeLuns
from girginosvm.hypervisor.fake.lun.link import WWID
from girginosvm.hypervisor.lun.pools import LunPools
from girginosvm.hypervisor.shared_storage.lun_connections import LunConnections
from tests.simulation.failover.simulated_drivers import MemoryState
from tests.simulation.failover.virtual_loop import VirtualLoop

POOL = lun_pool_path(WWID)
DISK, OTHER = (f"{POOL}/01900000-0000-7000-8000-00000000000{number}-0" for number in (1, 2))
CHANGES = ("create_volume", "finish_volume", "absorb_volume", "extend_volume", "remove_volume", "grow_group")


def disk(path=DISK, size_gib=1, **fields):
    return VolumeSpec(**{"path": path, "format": "raw", "size_bytes": size_gib * GIB, "pool": POOL} | fields)


class Host(MemoryState):
    """It is the state of a fake host, and the ``LunLog`` of its node. Each step checks the rules of the log."""

    def __init__(self, name, storage, hosts, directory):
        super().__init__(storage)
        self.name, self._hosts, self.luns = name, hosts, FakeLuns(self)
        self.key = f"0x{len(hosts) + 1:016x}"
        self.rows, self.in_use, self.has_turn = set(), [], False
        self.steps, self.before_step = [], None
        self._connections = LunConnections(directory / f"{name}.json")
        self.restart_agent()

    def restart_agent(self):
        self.in_use, self.has_turn, self.before_step = [], False, None
        self.pools = LunPools(self.luns, self._connections)
        self.pools.set_log(self)
        self.volumes = self.pools.volumes

    async def admit(self):
        await self.luns.close_gate(WWID)
        await self.luns.register(WWID, self.key)
        for path in (await self.luns.active_volumes(WWID)).keys() - self.rows:
            assert await self.luns.deactivate(path)
        await self.luns.open_gate(WWID)

    async def fence(self, other):
        await self.luns.preempt(WWID, self.key, other.key)
        await self.luns.reset(WWID)
        other.rows, other.in_use, other.has_turn = set(), [], False

    async def apply_faults(self, method):
        self.steps.append(step := method.removeprefix("luns."))
        if self.before_step:
            await self.before_step(step)
        has_turn = self.has_turn is asyncio.current_task()
        assert has_turn or step not in CHANGES
        assert not (has_turn and step == "fill")
        assert self.in_use or step not in ("activate", "fill", *CHANGES[:-1])

    @contextlib.asynccontextmanager
    async def turn(self, pool):
        while any(host.has_turn for host in self._hosts):  # noqa: ASYNC110 - the time is virtual
            await asyncio.sleep(0.1)
        self.has_turn = asyncio.current_task()
        try:
            yield
        finally:
            self.has_turn = False

    @contextlib.asynccontextmanager
    async def use_volumes(self, paths, *, alone=False, wait=True):
        for other in (host for host in self._hosts if host is not self):
            if wait:
                await other.give_up(other.rows & set(paths))
            if other.rows & set(paths):
                raise HostError("disk-locked", f"{other.name} has it")
        self.rows.update(paths)
        in_use = self.in_use
        in_use.extend(paths)
        try:
            yield
        finally:
            for path in paths:
                in_use.remove(path)

    async def wait_for_admission(self, pool):
        """Only a test admits a host."""

    async def give_up(self, paths):
        for path in sorted(paths):
            if path not in self.in_use and await self.luns.deactivate(path):
                self.rows.discard(path)

    def group(self):
        return self.luns.link.read().group.volumes

    def content(self, path=DISK):
        return self.storage.section("contents")[path]

    def write(self, text, path=DISK):
        self.storage.section("contents")[path] = text

    async def sizes(self):
        return {volume.path: volume.size_bytes // GIB for volume in await self.volumes.observe(POOL)}

    async def stop_before(self, number, work):
        """Let ``work`` hang for good before its step with this number. Returns False if it has fewer steps."""
        has_stopped, steps = asyncio.Event(), itertools.count()

        async def hang(step):
            if has_stopped.is_set() or next(steps) == number:
                has_stopped.set()
                await asyncio.Event().wait()

        self.before_step, task = hang, asyncio.create_task(work)
        self.hanging = task
        await asyncio.wait((task, asyncio.create_task(has_stopped.wait())), return_when=asyncio.FIRST_COMPLETED)
        self.before_step = None
        if task.done():
            task.result()
        return not task.done()


@pytest.fixture
def on_hosts(tmp_path):
    """Runs ``scenario(a, b)`` with two admitted hosts, in virtual time."""

    async def run(scenario):
        storage, hosts = MemoryState(now_s=asyncio.get_running_loop().time), []
        for name in ("a", "b"):
            hosts.append(host := Host(name, storage, hosts, tmp_path))
            await host.admit()
            await host.luns.create_group(WWID)
            await host.pools.connect(SharedPoolSpec(path=POOL, settings=LunSettings(wwid=WWID), node=name))
        return await scenario(*hosts)

    def start(scenario):
        with asyncio.Runner(loop_factory=VirtualLoop) as runner:
            return runner.run(run(scenario))

    return start


def with_hosts(scenario):
    def test(on_hosts):
        on_hosts(scenario)

    return test


async def code_of(call):
    with pytest.raises(HostError) as caught:
        await call
    return caught.value.code


@with_hosts
async def test_new_and_grown_disks_do_not_show_the_data_of_a_deleted_one(a, b):
    await a.volumes.ensure(disk(size_gib=4))
    a.write("a customer's secrets")
    await b.volumes.remove(DISK)
    await b.volumes.ensure(disk(OTHER))
    await b.volumes.grow(OTHER, 3 * GIB)
    assert (await a.sizes(), a.content(OTHER), a.rows, b.rows) == ({OTHER: 3}, "", set(), {OTHER})


@with_hosts
async def test_existing_disk_is_neither_filled_again_nor_shrunk(a, b):
    await a.volumes.ensure(disk(size_gib=2))
    a.write("orders")
    await b.volumes.ensure(disk())
    await b.volumes.grow(DISK, GIB)
    assert await code_of(b.volumes.ensure(disk(size_gib=3))) == "volume-smaller"
    assert (await b.sizes(), b.content(), b.rows) == ({DISK: 2}, "orders", set())


@with_hosts
async def test_disk_that_a_guest_has_open_grows_only_on_its_node_and_is_deleted_nowhere(a, b):
    await a.volumes.ensure(disk())
    a.luns.link.open_disks("guest", [DISK])
    for call in (b.volumes.grow(DISK, 2 * GIB), b.volumes.remove(DISK), a.volumes.remove(DISK)):
        assert await code_of(call) == "disk-locked"
    assert await code_of(b.pools.open_disks([DISK])) == "disk-locked"
    await a.volumes.grow(DISK, 2 * GIB)
    assert (await b.sizes(), await b.luns.active_volumes(WWID)) == ({DISK: 2}, {})


@with_hosts
async def test_request_that_cannot_be_met_leaves_nothing(a, b):
    assert await code_of(a.volumes.ensure(disk(size_gib=5000))) == "disk-full"
    assert await code_of(a.volumes.ensure(disk(origin=OTHER))) == "snapshot-unsupported"
    assert await code_of(a.volumes.ensure(disk(format="qcow2"))) == "volume-failed"
    assert await code_of(a.volumes.grow(DISK, GIB)) == "volume-lost"
    await a.volumes.ensure(disk())
    a.luns.link.change(is_full=True)
    assert await code_of(a.volumes.ensure(disk(OTHER))) == "disk-full"
    assert await code_of(a.volumes.grow(DISK, 2 * GIB)) == "disk-full"
    assert (list(a.group()), await a.sizes()) == ([DISK], {DISK: 1})


@with_hosts
async def test_cancelled_creation_deletes_its_volume(a, b):
    task = asyncio.create_task(a.volumes.ensure(disk()))
    while "fill" not in a.steps:  # noqa: ASYNC110 - the time is virtual
        await asyncio.sleep(0.01)
    task.cancel()
    await asyncio.wait([task])
    await asyncio.sleep(5)
    await a.volumes.remove_leftovers(POOL)
    assert (task.cancelled(), a.group()) == (True, {})


@pytest.mark.parametrize("work", ["creation", "growth"])
@pytest.mark.parametrize("fault", ["crash", "fence"])
@pytest.mark.parametrize("follows", ["repetition", "clean-up", "deletion"])
def test_interruption_before_any_step_shows_no_old_data_and_leaves_no_volume_behind(on_hosts, work, fault, follows):
    def do(host):
        return host.volumes.grow(DISK, 2 * GIB) if work == "growth" else host.volumes.ensure(disk(size_gib=2))

    async def scenario(number, a, b):
        if work == "growth":
            await a.volumes.ensure(disk())
        if not await a.stop_before(number, do(a)):
            return False
        await (b.fence(a) if fault == "fence" else a.luns.wait_for_commands(WWID))
        a.restart_agent()
        host, seen = b if fault == "fence" else a, await b.sizes()
        assert not seen or b.content() == ""
        if follows == "repetition":
            await do(host)
            assert (await host.sizes(), host.content()) == ({DISK: 2}, "")
        elif follows == "clean-up":
            await host.volumes.remove_leftovers(POOL)
            assert await host.sizes() == seen
        else:
            await host.volumes.remove(DISK)
            assert await host.sizes() == {}
        assert host.group().keys() == (await host.sizes()).keys()
        return True

    steps = next(number for number in itertools.count() if not on_hosts(functools.partial(scenario, number)))
    assert steps > 10


@with_hosts
async def test_unfinished_volumes_are_no_leftovers_while_their_node_works_on_them(a, b):
    await a.volumes.ensure(disk(OTHER))
    a.luns.link.change(write_s=3)
    work = asyncio.gather(a.volumes.ensure(disk()), a.volumes.grow(OTHER, 2 * GIB))
    while not work.done():
        assert (await a.volumes.remove_leftovers(POOL), await b.volumes.remove_leftovers(POOL)) == ((), ())
        await asyncio.sleep(0.2)
    await work
    assert await b.sizes() == {DISK: 1, OTHER: 2}


@with_hosts
async def test_node_does_not_finish_the_volume_that_another_one_has_made_in_place_of_its_own(a, b):
    """The log ends the work of a fenced node. Here it fails to, and the driver still notices the other volume."""
    turn = a.turn

    @contextlib.asynccontextmanager
    async def late_turn(pool):
        if "fill" in a.steps and not b.rows:
            await b.fence(a)
            await b.volumes.ensure(disk(OTHER))
            await b.volumes.remove_leftovers(POOL)
            async with b.use_volumes([DISK]), b.turn(POOL):
                await b.luns.create_volume(DISK, 2 * GIB, "b")
            await a.admit()
        async with turn(pool):
            yield

    a.turn = late_turn
    assert await code_of(a.volumes.ensure(disk())) == "pool-unavailable"
    assert (await a.sizes(), a.group()[DISK].unfinished_on) == ({OTHER: 1}, "b")


@with_hosts
async def test_calls_at_the_same_time_share_commands_and_a_lost_disk_fails_only_its_own(a, b):
    paths = [f"{DISK}-{number}" for number in range(20)]
    for path in paths:
        await a.volumes.ensure(disk(path))
    b.steps.clear()
    await asyncio.gather(*(b.sizes() for _ in paths))
    await asyncio.gather(*(b.pools.open_disks([path, "/srv/other.qcow2"]) for path in paths[1:]))
    await b.pools.open_disks(paths[1:])
    assert (b.steps.count("read_group"), b.steps.count("activate")) == (1, 1)
    lost, _ = await asyncio.gather(code_of(b.pools.open_disks([OTHER])), b.pools.open_disks(paths[:1]))
    assert (lost, set(await b.luns.active_volumes(WWID))) == ("volume-lost", set(paths))


@with_hosts
async def test_volume_that_is_being_activated_is_awaited_and_not_activated_again(a, b):
    await a.volumes.ensure(disk())
    activate, ends = b.luns.activate, []

    async def activate_slowly(paths):
        await asyncio.sleep(1)
        await activate(paths)
        await asyncio.sleep(1)  # for udev
        ends.append("command")

    async def open_after(seconds):
        await asyncio.sleep(seconds)
        await b.pools.open_disks([DISK])
        ends.append("caller")

    with patch.object(b.luns, "activate", activate_slowly):
        await asyncio.gather(*map(open_after, (0, 0.5, 1.5)))
    assert ends == ["command", "caller", "caller", "caller"]


@with_hosts
async def test_connection_neither_registers_nor_opens_the_gate_and_the_probe_names_the_cause(a, b):
    async def cause():
        with pytest.raises(HostError) as caught:
            await a.pools.probe(POOL)
        assert (await code_of(a.sizes()), await a.pools.serves_data(POOL)) == ("pool-unavailable", False)
        return caught.value.detail

    await b.pools.write_note(POOL, "cluster", "ours")
    await b.fence(a)
    await a.pools.disconnect(POOL)
    assert ("is not connected" in await cause(), await a.pools.connected()) == (True, ())
    await a.pools.connect(SharedPoolSpec(path=POOL, settings=LunSettings(wwid=WWID), node="a"))
    a.restart_agent()
    assert ("is not admitted" in await cause(), await a.pools.read_notes(POOL)) == (True, {"cluster": "ours"})
    assert (a.key in (await a.luns.read_reservation(WWID)).keys, await a.pools.connected()) == (False, (POOL,))
    await a.admit()
    assert await a.pools.serves_data(POOL)
    a.luns.link.cut_paths(0, 1)
    assert "no path" in await cause()


@with_hosts
async def test_pool_with_an_open_disk_stays_connected(a, b):
    for path in (DISK, OTHER):
        await a.volumes.ensure(disk(path))
    a.luns.link.open_disks("guest", [OTHER])
    assert await code_of(a.pools.disconnect(POOL)) == "pool-in-use"
    assert (await a.luns.active_volumes(WWID), await a.pools.connected()) == ({DISK: False, OTHER: True}, (POOL,))


@with_hosts
async def test_pool_grows_when_the_gate_has_the_new_size(a, b):
    before = (await a.volumes.facts(POOL)).capacity_bytes
    a.luns.link.change(size_bytes=1500 * GIB)
    await a.volumes.grow_pool(POOL)
    assert "grow_group" not in a.steps
    await a.luns.open_gate(WWID)
    await a.volumes.grow_pool(POOL)
    assert (await b.volumes.facts(POOL)).capacity_bytes == before + 500 * GIB
