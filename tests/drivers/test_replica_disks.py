"""The contract of ``Replicas`` for disks that grow, come and go while the first host writes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator

import pytest
from msgspec.structs import replace

from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaSpec
from girginosvm.core.parsing.units import MIB
from tests.drivers.drbd_hosts import DrbdReplicaHosts
from tests.drivers.replica_hosts import DISK_BYTES, FakeReplicaHosts, ReplicaHost, ReplicaHosts
from tests.drivers.test_replicas import code_of, create_empty, is_connected
from tests.support.lab.kernel_host import KernelHosts

Specs = tuple[ReplicaSpec, ReplicaSpec]


@pytest.fixture(scope="module", params=["fake", pytest.param("drbd", marks=[pytest.mark.lab, pytest.mark.soak])])
def hosts(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ReplicaHosts]:
    if request.param == "drbd":
        with KernelHosts(2) as machines:
            yield DrbdReplicaHosts(machines)
        return
    with pytest.MonkeyPatch.context() as patch:
        directory = tmp_path_factory.mktemp("replicas")
        patch.setattr("tempfile.tempdir", str(directory))
        yield FakeReplicaHosts(directory)


async def create_written(hosts: ReplicaHosts, content: str) -> Specs:
    specs = await create_empty(hosts)
    await hosts.first.replicas.skip_first_sync(specs[0].vm)
    await hosts.first.wait_for(specs[0].vm, lambda replica: replica.is_in_sync, "equal copies")
    await hosts.first.replicas.promote(specs[0].vm)
    await hosts.first.write(specs[0], content)
    return specs


async def repeat_until_true(call: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(60):
        while not await call():  # noqa: ASYNC110 - as a reconciler does
            await asyncio.sleep(0.1)


async def size_on(host: ReplicaHost, vm: str) -> int:
    replica = await host.wait_for(vm, lambda _: True, "the resource")
    assert replica.is_in_sync
    return replica.disks[0].size_bytes


async def set_disks(hosts: ReplicaHosts, specs: Specs, *disks: ReplicaDisk) -> None:
    """Change the standby's copy, and then the primary's. Both stay up to date after each step."""
    for host, spec in ((hosts.second, specs[1]), (hosts.first, specs[0])):
        await host.replicas.ensure(replace(spec, disks=disks))
        for each in (hosts.first, hosts.second):
            await size_on(each, spec.vm)


async def test_disk_grows_without_resync_when_both_hosts_have_room_also_after_a_power_loss(hosts: ReplicaHosts) -> None:
    specs, one, other = await create_written(hosts, "before"), hosts.first, hosts.second
    vm, size_bytes = specs[0].vm, DISK_BYTES + 64 * MIB
    larger = replace(specs[0].disks[0], size_bytes=size_bytes)
    await other.replicas.make_room(vm, 0, size_bytes)
    await set_disks(hosts, specs, larger)
    assert not await other.replicas.grow(vm, 0, size_bytes)
    assert [await size_on(host, vm) for host in (one, other)] == [DISK_BYTES] * 2
    await other.lose_power()
    await one.wait_for(vm, lambda replica: not is_connected(replica), "the end of the connection")
    assert not await one.replicas.grow(vm, 0, size_bytes)
    await other.start()
    await other.replicas.ensure(replace(specs[1], disks=(larger,)))
    await other.wait_for(vm, lambda replica: replica.is_in_sync, "equal copies")
    await one.replicas.set_fencing(vm, enabled=True)
    await other.replicas.make_room(vm, 0, size_bytes)
    await repeat_until_true(lambda: one.replicas.grow(vm, 0, size_bytes))
    assert await one.replicas.grow(vm, 0, DISK_BYTES)
    assert [await size_on(host, vm) for host in (one, other)] == [size_bytes] * 2
    await one.replicas.demote(vm)
    await other.replicas.remove(vm)
    await other.replicas.ensure(specs[1])  # as with an old database
    await other.wait_for(vm, lambda replica: replica.is_in_sync, "equal copies")
    assert await size_on(other, vm) == size_bytes
    await other.replicas.promote(vm)
    assert await other.read(specs[1]) == "before"


async def test_new_disk_replaces_the_first_one_while_the_copies_stay_up_to_date(hosts: ReplicaHosts) -> None:
    specs, one, other = await create_written(hosts, "old"), hosts.first, hosts.second
    vm, old = specs[0].vm, specs[0].disks[0]
    new = ReplicaDisk(1, old.minor + 100, f"{hosts.directory}/{vm}-1.raw", DISK_BYTES)
    for host in (one, other):
        await host.create_volume(new.backing, backing_bytes(DISK_BYTES))
    await one.open_disk(specs[0])
    await set_disks(hosts, specs, old, replace(new, is_spare=True))
    await repeat_until_true(lambda: one.replicas.activate_disk(vm, 1))
    assert await one.replicas.activate_disk(vm, 1)
    await set_disks(hosts, specs, new, replace(old, is_spare=True))
    first, second = (replace(spec, disks=(new,)) for spec in specs)
    assert await one.read(specs[0]) == "old"
    await one.write(first, "new")
    await other.replicas.ensure(second)
    assert await code_of(one.replicas.ensure(first)) == "replica-in-use"
    await one.close_disk(specs[0])
    await set_disks(hosts, specs, new)
    for host in (one, other):
        replica = await host.wait_for(vm, lambda replica: replica.is_in_sync, "equal copies")
        assert [(disk.number, disk.is_attached, disk.is_spare) for disk in replica.disks] == [(1, True, False)]
    await one.replicas.demote(vm)
    await other.replicas.promote(vm)
    assert await other.read(second) == "new"


async def test_unfinished_disk_prevents_a_promotion_only_until_it_is_given_up(hosts: ReplicaHosts) -> None:
    specs, one, other = await create_written(hosts, "kept"), hosts.first, hosts.second
    vm, old = specs[0].vm, specs[0].disks[0]
    new = ReplicaDisk(1, old.minor + 100, f"{hosts.directory}/{vm}-1.raw", DISK_BYTES, is_spare=True)
    await other.create_volume(new.backing, backing_bytes(DISK_BYTES))
    await other.replicas.ensure(replace(specs[1], disks=(old, new)))
    assert not await other.replicas.activate_disk(vm, 1)
    await one.replicas.demote(vm)
    assert await code_of(other.replicas.promote(vm)) == "replica-refused"
    await other.replicas.ensure(specs[1])
    await other.replicas.promote(vm)
    assert await other.read(specs[1]) == "kept"
