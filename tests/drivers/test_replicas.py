"""The contract of ``Replicas``, on two hosts."""

from __future__ import annotations

import asyncio
import itertools
import uuid
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import aclosing, asynccontextmanager
from pathlib import Path

import msgspec
import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.host.replica_types import ObservedReplica, ReplicaSpec
from girginosvm.core.parsing.units import MIB
from tests.drivers.drbd_hosts import DRBD_VERSION, DrbdReplicaHost, DrbdReplicaHosts
from tests.drivers.replica_hosts import DISK_BYTES, FakeReplicaHosts, ReplicaHost, ReplicaHosts
from tests.support.lab.kernel_host import KernelHosts
from tests.support.manual.lines import lines_for
from tests.support.node_processes import REPO


@pytest.fixture(scope="module", params=["fake", "fake-9", pytest.param("drbd", marks=pytest.mark.lab)])
def hosts(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ReplicaHosts]:
    """Two hosts for all tests."""
    if request.param == "drbd":
        with KernelHosts(2) as machines:
            yield DrbdReplicaHosts(machines)
        return
    with pytest.MonkeyPatch.context() as patch:
        directory: Path = tmp_path_factory.mktemp("replicas")
        patch.setattr("tempfile.tempdir", str(directory))
        yield FakeReplicaHosts(directory, is_version_9=request.param == "fake-9")


def are_equal(replica: ObservedReplica) -> bool:
    """Whether both copies are connected and complete."""
    return replica.disk == "up-to-date" and replica.peers[0].disk == "up-to-date"


def is_synced(replica: ObservedReplica) -> bool:
    return are_equal(replica) and not replica.peers[0].out_of_sync_bytes


def is_connected(replica: ObservedReplica) -> bool:
    return replica.peers[0].connection == "connected"


def is_off(replica: ObservedReplica) -> bool:
    return replica.peers[0].connection == "off"


async def wait_for_split_brain(hosts: ReplicaHosts, vm: str) -> list[ReplicaHost]:
    """Return the hosts that have given up connecting.

    The first host that notices a split brain ends the handshake. The other may not notice it, and then keeps trying.
    """
    both = (hosts.first, hosts.second)
    async with asyncio.timeout(60):
        while not (given_up := [host for host in both if is_off(await host.observe(vm))]):  # noqa: ASYNC110
            await asyncio.sleep(hosts.first.poll_s)
    for host in both:
        await host.wait_for(vm, lambda replica: not is_connected(replica), "the end of the handshake")
    return given_up


async def create_empty(hosts: ReplicaHosts) -> tuple[ReplicaSpec, ReplicaSpec]:
    """Create a resource whose copies are connected and new."""
    specs = await hosts.create(str(uuid.uuid4()))
    await asyncio.gather(hosts.first.replicas.ensure(specs[0]), hosts.second.replicas.ensure(specs[1]))
    await hosts.first.wait_for(specs[0].vm, is_connected, "the connection")
    return specs


@asynccontextmanager
async def equal_copies(hosts: ReplicaHosts, content: str = "") -> AsyncIterator[tuple[ReplicaSpec, ReplicaSpec]]:
    """Provide a resource whose copies are equal. With ``content`` the first host is primary and has written it.

    The next test gets the same one, unless this test fails."""
    specs, hosts.spare = hosts.spare or await create_empty(hosts), None
    vm = specs[0].vm
    await hosts.first.replicas.skip_first_sync(vm)
    for host in (hosts.first, hosts.second):
        await host.wait_for(vm, are_equal, "equal copies")
    if content:
        await hosts.first.replicas.promote(vm)
        await hosts.first.write(specs[0], content)
    yield specs
    await release(hosts, specs)


async def release(hosts: ReplicaHosts, specs: tuple[ReplicaSpec, ReplicaSpec]) -> None:
    """Let the next test use a resource."""
    for host in (hosts.first, hosts.second):
        await host.replicas.demote(specs[0].vm)
    hosts.spare = specs


async def code_of(action: object) -> str:
    """Await a call that must fail, and return the code of its error."""
    with pytest.raises(HostError) as raised:
        await action  # type: ignore[misc]
    return raised.value.code


async def test_hosts_can_replicate(hosts: ReplicaHosts) -> None:
    assert await hosts.first.replicas.problem() == ""
    if isinstance(hosts, DrbdReplicaHosts):  # the manual's line finds the resource through the file of the package
        assert await hosts.first.replicas.version() == DRBD_VERSION
        machine, (line,) = hosts.first.machine, lines_for("drbd")
        machine.run("tee", "/etc/drbd.d/girginosvm.res", stdin=(REPO / "packaging/rpm/girginosvm.res").read_text())
        async with equal_copies(hosts) as (spec, _):
            status = machine.run("sh", "-c", line).stdout
            assert (spec.vm in status, "peer-disk:UpToDate" in status) == (True, True), status


async def test_new_copies_need_no_first_sync_and_change_roles(hosts: ReplicaHosts) -> None:
    first, second = await create_empty(hosts)
    vm, one, other = first.vm, hosts.first, hosts.second
    new = await one.observe(vm)
    assert new is not None
    assert (new.primary, new.disk, new.peers[0].disk) == (False, "inconsistent", "inconsistent")
    assert await code_of(one.replicas.promote(vm)) == "replica-refused"
    for _ in range(2):
        await one.replicas.skip_first_sync(vm)
    await other.wait_for(vm, are_equal, "equal copies")
    await one.interrupt_ensure(vm)
    await one.replicas.ensure(first)
    for _ in range(2):
        await one.replicas.promote(vm)
    await one.write(first, "from the first")
    assert await code_of(other.replicas.promote(vm)) == "replica-refused"
    assert await code_of(other.replicas.promote(vm, force=True)) == "replica-refused"
    with pytest.raises(OSError, match="Read-only file system"):
        await other.write(second, "from a secondary")
    seen = await other.observe(vm)
    assert seen is not None
    assert (seen.primary, seen.peers[0].node, seen.peers[0].primary) == (False, one.node.id, True)
    for _ in range(2):
        await one.replicas.demote(vm)
    await other.replicas.promote(vm)
    assert await other.read(second) == "from the first"
    await release(hosts, (first, second))


async def test_last_write_survives_power_loss_and_host_catches_up(hosts: ReplicaHosts) -> None:
    async with equal_copies(hosts, "acknowledged") as (first, second):
        vm, one, other = first.vm, hosts.first, hosts.second
        await one.lose_power()
        await other.wait_for(vm, lambda replica: not is_connected(replica), "the end of the connection")
        await other.replicas.promote(vm)
        assert await other.read(second) == "acknowledged"
        await other.write(second, "written alone")
        alone = await other.wait_for(vm, lambda replica: replica.peers[0].out_of_sync_bytes > 0, "bytes to send")
        assert (alone.disk, alone.peers[0].disk) == ("up-to-date", "unknown")
        await one.start()
        assert await one.observe(vm) is None
        hosts.cut(first)
        await one.replicas.ensure(first)
        hosts.slow_sync(second, slow=True)
        hosts.restore(first)
        syncing = await one.wait_for(vm, lambda replica: replica.disk == "inconsistent", "the resync")
        assert syncing.peers[0].synced_percent < 100
        assert syncing.peers[0].out_of_sync_bytes > 0
        hosts.slow_sync(second, slow=False)
        await one.wait_for(vm, are_equal, "the end of the resync")
        await other.replicas.demote(vm)
        await one.replicas.promote(vm)
        assert await one.read(first) == "written alone"


async def test_fencing_suspends_writes_until_they_are_resumed(hosts: ReplicaHosts) -> None:
    async with equal_copies(hosts, "on both") as (first, _):
        vm, one = first.vm, hosts.first
        await one.replicas.set_fencing(vm, enabled=True)
        await one.interrupt_ensure(vm)
        await one.replicas.ensure(first)  # keeps the option
        await one.wait_for(vm, lambda replica: replica.is_in_sync, "equal copies")
        hosts.cut(first)
        await one.wait_for(vm, lambda replica: replica.fencing and replica.suspended, "suspended writes")
        assert not await one.write_completes(first, "alone")
        await one.replicas.resume_writes(vm)
        await one.replicas.set_fencing(vm, enabled=False)
        await one.write(first, "alone")
        hosts.restore(first)
        replica = await one.wait_for(vm, lambda replica: replica.is_in_sync, "the end of the resync")
        assert (replica.fencing, replica.suspended) == (False, False)


async def test_copy_with_fencing_does_not_become_the_primary_without_the_other_one(hosts: ReplicaHosts) -> None:
    """The former source of a migration has fencing on for a moment."""
    async with equal_copies(hosts) as (first, _):
        vm, one = first.vm, hosts.first
        await one.replicas.set_fencing(vm, enabled=True)
        hosts.cut(first)
        await one.wait_for(vm, lambda replica: not is_connected(replica), "the end of the connection")
        assert await code_of(one.replicas.promote(vm)) == "replica-refused"
        await one.replicas.set_fencing(vm, enabled=False)
        await one.replicas.promote(vm)
        await one.write(first, "alone")
        hosts.restore(first)
        await one.wait_for(vm, is_synced, "the end of the resync")


@pytest.mark.parametrize("is_cut", [False, True])
async def test_forced_disconnect_stops_the_writer_and_leaves_its_last_write(hosts: ReplicaHosts, is_cut: bool) -> None:
    """With ``is_cut`` the other host answers no more, which DRBD may or may not have noticed."""
    async with equal_copies(hosts, "acknowledged") as (first, second):
        vm, one, other = first.vm, hosts.first, hosts.second
        await one.replicas.set_fencing(vm, enabled=True)
        if is_cut:
            hosts.cut(first)
        await other.replicas.disconnect(vm)
        await other.replicas.promote(vm)
        await other.replicas.disconnect(vm)  # it can be repeated
        assert await other.read(second) == "acknowledged"
        await other.write(second, "taken over")
        assert not await one.write_completes(first, "lost")
        await one.wait_for(vm, lambda replica: replica.suspended, "suspended writes")
        if is_cut:
            hosts.restore(first)
        await other.wait_for(vm, is_off, "no new connection")
        await one.replicas.resume_writes(vm)
        await one.write(first, "lost")
        await one.replicas.demote(vm)
        await one.replicas.set_fencing(vm, enabled=False)
        await one.replicas.reconnect(vm, discard_own_data=True)
        await other.replicas.reconnect(vm)
        await one.wait_for(vm, are_equal, "equal copies")
        await other.replicas.demote(vm)
        await one.replicas.promote(vm)
        assert await one.read(first) == "taken over"
    assert await code_of(other.replicas.disconnect("unknown")) == "replica-missing"


@pytest.mark.parametrize("has_written", [False, True])
async def test_new_primary_whose_disk_fails_uses_no_copy_that_counts_as_older(
    hosts: ReplicaHosts, has_written: bool
) -> None:
    """Writes to that copy would be overwritten when the failed disk returns. DRBD 9 counts the copy as older only after
    the first write. Before that it uses the copy, and the failed disk is the one that catches up."""
    async with equal_copies(hosts, "acknowledged") as (first, second):
        vm, one, other, last = first.vm, hosts.first, hosts.second, "acknowledged"
        await one.replicas.demote(vm)
        await other.replicas.disconnect(vm)
        await other.replicas.promote(vm)
        if has_written:
            await other.write(second, last := "written alone")
        await other.fail_disk(second)
        await one.replicas.reconnect(vm)
        await other.replicas.reconnect(vm)
        if hosts.is_version_9 and not has_written:
            await other.wait_for(vm, lambda replica: replica.is_usable, "the other copy")
            await other.write(second, last := "written to the other copy")
            await other.replicas.ensure(second)
        elif hosts.is_version_9:
            if isinstance(other, DrbdReplicaHost):  # both keep trying, so only the kernel's log shows the refusal
                other.machine.run("sh", "-c", f"until dmesg | grep -q '{vm}.*does not match my exposed'; do :; done")
            assert not (await other.observe(vm)).is_usable
            await other.replicas.ensure(second)
        else:
            await other.wait_for(vm, is_off, "the refusal")
            assert not (await other.observe(vm)).is_usable
            await other.replicas.ensure(second)
            await wait_for_split_brain(hosts, vm)  # the old copy has begun a generation for that primary
            await one.replicas.reconnect(vm, discard_own_data=True)
            await other.replicas.reconnect(vm)
        await other.wait_for(vm, are_equal, "equal copies")
        assert await other.read(second) == last


async def test_detached_disk_gets_the_writes_of_a_primary_that_has_connected_without_it(hosts: ReplicaHosts) -> None:
    """DRBD 9.3.3 begins no generation for those writes if the primary has begun the present one alone."""
    async with equal_copies(hosts, "first") as (first, _):
        vm, one, other = first.vm, hosts.first, hosts.second

        async def connect_again(is_reached: Callable[[ObservedReplica], bool]) -> None:
            await other.replicas.reconnect(vm)
            await one.replicas.reconnect(vm)
            await one.wait_for(vm, is_reached, "the other copy")

        await one.replicas.disconnect(vm)
        await one.write(first, "written alone")
        await connect_again(are_equal)
        await one.fail_disk(first)
        await one.replicas.disconnect(vm)
        await connect_again(lambda replica: replica.is_usable)
        await one.write(first, "written to the other copy")
        await one.replicas.ensure(first)
        await one.wait_for(vm, is_synced, "equal copies")
        assert await one.read(first) == "written to the other copy"


async def test_disk_grows_while_primary(hosts: ReplicaHosts) -> None:
    async with equal_copies(hosts, "before") as specs:
        vm, size_bytes = specs[0].vm, DISK_BYTES + 4 * MIB
        await hosts.second.replicas.make_room(vm, 0, size_bytes)
        async with asyncio.timeout(90):
            while not await hosts.first.replicas.grow(vm, 0, size_bytes):  # noqa: ASYNC110 - as a reconciler does
                await asyncio.sleep(0.1)
        replica = await hosts.second.wait_for(vm, are_equal, "equal copies")
        assert replica.disks[0].size_bytes == size_bytes
        assert await hosts.first.read(specs[0]) == "before"


@pytest.mark.parametrize("keeps_trying", ["any", "kept", "discarded"])
async def test_split_brain_stays_until_one_side_is_discarded(hosts: ReplicaHosts, keeps_trying: str) -> None:
    """``keeps_trying``: the copy whose host has not noticed the split brain. With ``any`` the timing decides."""
    async with equal_copies(hosts, "common") as (first, second):
        vm, one, other = first.vm, hosts.first, hosts.second
        hosts.cut(first)
        await other.wait_for(vm, lambda replica: not is_connected(replica), "the end of the connection")
        await other.replicas.promote(vm)
        await other.write(second, "from the second")
        await one.write(first, "from the first")
        hosts.restore(first)
        for host in await wait_for_split_brain(hosts, vm):
            await host.replicas.ensure(first if host is one else second)
            assert is_off(await host.observe(vm))
        if keeps_trying != "any":
            trying, waiting = (one, other) if keeps_trying == "kept" else (other, one)
            await waiting.replicas.disconnect(vm)
            await trying.replicas.reconnect(vm)
            assert (await trying.observe(vm)).peers[0].connection == "connecting"
        assert await one.read(first) == "from the first"
        assert await code_of(other.replicas.reconnect(vm, discard_own_data=True)) == "replica-refused"
        await other.replicas.demote(vm)
        await other.replicas.reconnect(vm, discard_own_data=True)
        await one.replicas.reconnect(vm)
        await other.wait_for(vm, are_equal, "equal copies")
        await one.replicas.demote(vm)
        await other.replicas.promote(vm)
        assert await other.read(second) == "from the first"


@pytest.mark.parametrize("is_taken_back", [False, True])
async def test_discarded_copy_loses_newer_data_unless_that_is_taken_back(
    hosts: ReplicaHosts, is_taken_back: bool
) -> None:
    """There is no split brain: the first copy is only behind. DRBD 8.4 ignores the option then."""
    async with equal_copies(hosts, "older") as (first, second):
        vm, one, other = first.vm, hosts.first, hosts.second
        await one.replicas.demote(vm)
        hosts.cut(first)
        for host in (one, other):
            await host.wait_for(vm, lambda replica: not is_connected(replica), "the end of the connection")
        await other.replicas.promote(vm)
        await other.write(second, "newer")
        await other.replicas.demote(vm)
        await other.replicas.reconnect(vm, discard_own_data=True)
        if is_taken_back:
            await other.replicas.reconnect(vm)
        assert (await other.observe(vm)).discards != is_taken_back
        hosts.restore(first)
        for host in (one, other):
            replica = await host.wait_for(vm, is_synced, "the end of the resync")
            assert not replica.discards
        await other.replicas.promote(vm)
        assert await other.read(second) == ("older" if hosts.reverses_resyncs and not is_taken_back else "newer")


async def test_replaced_copy_catches_up_when_it_returns_and_discards_its_data(hosts: ReplicaHosts) -> None:
    """DRBD 9 has forgotten the copy by then, and recognizes only the first generation of the data."""
    async with equal_copies(hosts, "first generation") as (first, second):
        vm, one, other = first.vm, hosts.first, hosts.second
        hosts.cut(first)
        await one.wait_for(vm, lambda replica: not is_connected(replica), "the end of the connection")
        await one.write(first, "second generation")
        hosts.restore(first)
        for host in (one, other):
            await host.wait_for(vm, is_synced, "the end of the resync")
        third = msgspec.structs.replace(other.node, id="n3")
        await one.replicas.ensure(msgspec.structs.replace(first, nodes=(one.node, third), port=first.port + 100))
        await other.wait_for(vm, lambda replica: not is_connected(replica), "the end of the connection")
        await one.write(first, "written alone")
        await other.replicas.reconnect(vm, discard_own_data=True)
        await one.replicas.ensure(first)
        for host in (one, other):
            await host.wait_for(vm, is_synced, "the end of the resync")
        await one.replicas.demote(vm)
        await other.replicas.promote(vm)
        assert await other.read(second) == "written alone"


async def test_unused_copy_can_be_removed_and_returns_with_its_data(hosts: ReplicaHosts) -> None:
    async with equal_copies(hosts, "kept") as (first, _):
        vm, one, other = first.vm, hosts.first, hosts.second
        await one.open_disk(first)
        for refused in (one.replicas.demote(vm), one.replicas.remove(vm)):
            assert await code_of(refused) == "replica-in-use"
        await one.close_disk(first)
        for _ in range(2):
            await one.replicas.remove(vm)
        assert await one.observe(vm) is None
        assert await code_of(one.replicas.promote(vm)) == "replica-missing"
        await other.wait_for(vm, lambda replica: not is_connected(replica), "the end of the connection")
        await one.replicas.ensure(first)
        await one.wait_for(vm, are_equal, "equal copies")
        await one.replicas.promote(vm)
        assert await one.read(first) == "kept"


async def test_copy_works_alone_until_there_is_another(hosts: ReplicaHosts) -> None:
    async with equal_copies(hosts, "before") as (first, second):
        vm, one, other = first.vm, hosts.first, hosts.second
        await other.replicas.remove(vm)
        await one.replicas.ensure(msgspec.structs.replace(first, nodes=(one.node,)))
        alone = await one.observe(vm)
        assert alone is not None
        assert (alone.primary, alone.disk, alone.peers) == (True, "up-to-date", ())
        await one.write(first, "written alone")
        await asyncio.gather(one.replicas.ensure(first), other.replicas.ensure(second))
        await other.wait_for(vm, are_equal, "equal copies")
        await one.replicas.demote(vm)
        await other.replicas.promote(vm)
        assert await other.read(second) == "written alone"


async def test_copy_is_replaced_by_one_with_another_secret_port_and_address(hosts: ReplicaHosts) -> None:
    """The second host plays the third one, too. At last both hosts change to their other network."""
    first, second = await create_empty(hosts)
    vm, one, other = first.vm, hosts.first, hosts.second
    await one.replicas.skip_first_sync(vm)
    await one.replicas.promote(vm)
    await one.write(first, "before")
    third = msgspec.structs.replace(other.node, id="n3")
    changes = {"nodes": (one.node, third), "port": first.port + 100, "secret": "battery staple"}
    first = msgspec.structs.replace(first, **changes)
    await one.replicas.ensure(first)
    await other.wait_for(vm, lambda replica: not is_connected(replica), "the end of the connection")
    await one.write(first, "written alone")
    await other.replicas.remove(vm)

    disk = msgspec.structs.replace(second.disks[0], backing=f"{hosts.directory}/{vm}-new.raw")
    await other.create_volume(disk.backing, backing_bytes(DISK_BYTES))
    second = msgspec.structs.replace(second, node=third.id, disks=(disk,), **changes)
    await other.replicas.ensure(second)
    await other.wait_for(vm, are_equal, "the new copy")

    moved = tuple(
        msgspec.structs.replace(node, address=host.other_address)
        for node, host in zip(first.nodes, (one, other), strict=True)
    )
    first, second = (msgspec.structs.replace(spec, nodes=moved, resync_max_mib_s=500) for spec in (first, second))
    await other.replicas.ensure(second)
    await one.wait_for(vm, lambda replica: not is_connected(replica), "the end of the connection")
    await one.write(first, "on the way")
    await one.replicas.ensure(first)
    await other.wait_for(vm, are_equal, "equal copies on the other network")
    await one.replicas.demote(vm)
    await other.replicas.promote(vm)
    assert await other.read(second) == "on the way"
    for host in (other, one):
        await host.replicas.remove(vm)


async def test_two_hosts_write_only_while_allowed(hosts: ReplicaHosts) -> None:
    async with equal_copies(hosts, "moving") as (first, second):
        vm, one, other = first.vm, hosts.first, hosts.second
        for host in (one, other):
            await host.replicas.allow_two_primaries(vm, allowed=True)
        await other.replicas.promote(vm)
        assert await other.read(second) == "moving"
        await one.replicas.demote(vm)
        for host in (one, other):
            await host.replicas.allow_two_primaries(vm, allowed=False)
        assert await code_of(one.replicas.promote(vm)) == "replica-refused"


async def test_missing_volume_is_reported(hosts: ReplicaHosts) -> None:
    first, _ = await hosts.create(str(uuid.uuid4()))
    absent = msgspec.structs.replace(first.disks[0], backing=f"{hosts.directory}/absent.raw")
    assert await code_of(hosts.first.replicas.ensure(msgspec.structs.replace(first, disks=(absent,)))) == "volume-lost"


async def test_events_name_changed_vm(hosts: ReplicaHosts) -> None:
    """Fails if the second host's events do not name the VM within 60 s, while its role on the first host changes."""
    async with equal_copies(hosts) as (first, _):
        changes = itertools.cycle((hosts.first.replicas.promote, hosts.first.replicas.demote))
        async with asyncio.timeout(60), aclosing(hosts.second.replicas.events()) as events:
            async for vm in events:
                if vm == first.vm:
                    break
                await next(changes)(first.vm)
            else:
                pytest.fail("the events have ended without naming the VM")
