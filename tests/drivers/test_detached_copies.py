"""What ``Replicas`` does with copies that have had an error, on the fake host and with DRBD."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from girginosvm.core.host.replica_types import ReplicaSpec
from tests.drivers.drbd_hosts import DrbdReplicaHosts
from tests.drivers.replica_hosts import FakeReplicaHosts, ReplicaHost, ReplicaHosts
from tests.drivers.test_replicas import are_equal, code_of, equal_copies, is_connected, is_off
from tests.support.lab.kernel_host import KernelHosts


@pytest.fixture(
    scope="module", params=["fake", "fake-9", pytest.param("drbd", marks=[pytest.mark.lab, pytest.mark.soak])]
)
def hosts(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ReplicaHosts]:
    if request.param == "drbd":
        with KernelHosts(2) as machines:
            yield DrbdReplicaHosts(machines)
        return
    with pytest.MonkeyPatch.context() as patch:
        directory = tmp_path_factory.mktemp("replicas")
        patch.setattr("tempfile.tempdir", str(directory))
        yield FakeReplicaHosts(directory, is_version_9=request.param == "fake-9")


async def detach(host: ReplicaHost, other: ReplicaHost, spec: ReplicaSpec) -> None:
    await host.fail_disk(spec)
    await host.wait_for(spec.vm, lambda replica: replica.has_failed, "the detach")
    await other.wait_for(spec.vm, lambda replica: replica.peer_disk == "missing", "the news of the detach")


@pytest.mark.parametrize("older", [0, 1])
async def test_copy_that_lacks_writes_is_used_only_after_the_other_one(hosts: ReplicaHosts, older: int) -> None:
    async with equal_copies(hosts, "on both") as specs:
        vm, pair, newer = specs[0].vm, (hosts.first, hosts.second), 1 - older
        await detach(pair[older], pair[newer], specs[older])
        await hosts.first.write(specs[0], "on one")
        if hosts.is_version_9 and pair[older] is hosts.first:
            await hosts.second.fail_disk(specs[1])
            await hosts.first.wait_for(vm, is_off, "the end of the connection")
            await hosts.first.replicas.reconnect(vm)
            await hosts.first.wait_for(vm, lambda replica: replica.peer_disk == "missing", "the connection")
        else:
            await detach(pair[newer], pair[older], specs[newer])
        with pytest.raises(OSError, match="Input/output error"):
            await hosts.first.write(specs[0], "on none")
        if hosts.is_version_9 and pair[older] is hosts.second:
            await hosts.second.replicas.ensure(specs[1])
            await hosts.first.wait_for(vm, lambda replica: replica.peer_disk == "outdated", "the unused copy")
            assert not (await hosts.second.observe(vm)).is_compared
        else:
            assert await code_of(pair[older].replicas.ensure(specs[older])) == "replica-failed"
            refused = await pair[older].wait_for(vm, lambda replica: replica.disk == "missing", "the refusal")
            assert not refused.has_failed
        with pytest.raises(OSError, match=r"Input/output error|No data available"):
            await hosts.first.read(specs[0])
        await pair[newer].replicas.ensure(specs[newer])
        await pair[older].wait_for(vm, lambda replica: replica.is_usable, "the newer copy")
        await pair[older].replicas.ensure(specs[older])
        await hosts.first.wait_for(vm, are_equal, "equal copies")
        assert await hosts.first.read(specs[0]) == "on one"


async def test_protected_primary_without_a_disk_fails_requests_instead_of_waiting(hosts: ReplicaHosts) -> None:
    async with equal_copies(hosts, "on both") as (first, _):
        vm, one = first.vm, hosts.first
        await one.replicas.set_fencing(vm, enabled=True)
        await detach(one, hosts.second, first)
        await one.write(first, "on the second")
        hosts.cut(first)
        await one.wait_for(vm, lambda replica: not (is_connected(replica) or replica.suspended), "the lost connection")
        with pytest.raises(OSError, match="Input/output error"):
            await one.write(first, "nowhere")
        hosts.restore(first)
        await one.wait_for(vm, lambda replica: replica.is_usable, "the connection")
        assert await one.read(first) == "on the second"
        await one.replicas.ensure(first)
        await one.wait_for(vm, are_equal, "equal copies")
        await one.replicas.set_fencing(vm, enabled=False)


async def test_copy_that_was_attached_without_a_connection_is_not_known_to_be_up_to_date(hosts: ReplicaHosts) -> None:
    async with equal_copies(hosts, "on both") as (first, second):
        vm, other = first.vm, hosts.second
        hosts.cut(first)
        alone = await other.wait_for(vm, lambda replica: not is_connected(replica), "the lost connection")
        await other.replicas.ensure(second)  # as after a restart of the agent
        assert (alone.known_disk, await other.observe(vm)) == ("up-to-date", alone)
        await other.replicas.remove(vm)
        await other.replicas.ensure(second)
        attached = await other.wait_for(vm, lambda replica: replica.disk == "up-to-date", "the attach")
        assert attached.known_disk == "consistent"
        hosts.restore(first)
        await other.wait_for(vm, lambda replica: are_equal(replica) and replica.was_connected, "the comparison")


async def test_guest_can_move_from_a_primary_without_a_disk(hosts: ReplicaHosts) -> None:
    async with equal_copies(hosts, "on both") as (first, second):
        vm, source, target = first.vm, hosts.first, hosts.second
        await source.replicas.set_fencing(vm, enabled=True)
        await detach(source, target, first)
        await source.replicas.set_fencing(vm, enabled=False)
        for host in (source, target):
            await host.replicas.allow_two_primaries(vm, allowed=True)
        await target.replicas.promote(vm)
        await source.write(first, "by the source")
        assert await target.read(second) == "by the source"
        await source.wait_for(vm, lambda replica: replica.peer_disk == "up-to-date", "the other copy")
        await target.wait_for(vm, lambda replica: replica.primary and replica.is_compared, "the promotion")
        await target.write(second, "by the target")
        await source.replicas.demote(vm)
        for host in (source, target):
            await host.replicas.allow_two_primaries(vm, allowed=False)
        await source.replicas.ensure(first)
        await source.wait_for(vm, are_equal, "equal copies")
        await target.replicas.demote(vm)
        await source.replicas.promote(vm)
        assert await source.read(first) == "by the target"
