"""The fake Ceph and NFS are as unkind as the real ones."""

import shutil

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import HostError, NoQuorum
from girginosvm.core.host.host_types import DiskSpec, VolumeSpec
from girginosvm.core.host.vm_types import SnapshotSpec
from girginosvm.core.storage.shared import CephSettings, NfsSettings, SharedPoolSpec, nfs_pool_path
from girginosvm.hypervisor.fake.host import FakeHost
from tests.unit.hypervisor.test_fake_domains import _spec

CEPH = SharedPoolSpec(path="rbd:p", settings=CephSettings(monitors=("m",), pool="vms", user="u"), node="n", key="k")
NFS = SharedPoolSpec(path=nfs_pool_path("p"), settings=NfsSettings(server="s", export="/e"), node="n")


def host_at(root):
    return FakeHost(root / "var/lib/girginosvm/fake-host.json")


class Pair:
    """Two hosts that have one VM defined. It runs on ``old``, and has written."""

    def __init__(self, directory):
        self.old, self.new = host_at(directory / "old"), host_at(directory / "new")
        self.now_s, self.recorded, self.spec = 0, [], _spec(directory)
        self.vm = self.spec.id

    async def begin(self, pool):
        disk_format = "raw" if pool is CEPH else "qcow2"
        self.disk = DiskSpec(f"{pool.path}/d.{disk_format}", disk_format, "vda")
        for host in (self.old, self.new):
            host.state.storage.now_s = lambda: self.now_s
            host.shared_pools.set_recorder(self.record)
            await host.shared_pools.connect(pool)
            await host.domains.define(replace(self.spec, disks=(self.disk,)))
        await self.new.volumes.ensure(VolumeSpec(path=self.disk.path, format=disk_format, size_bytes=10))
        await self.start(self.old)
        assert self.write(self.old) == "done"
        return self

    async def record(self, vm, addresses):
        self.recorded += addresses[CEPH.path]

    async def start(self, host):
        await host.domains.start(self.vm, generation=self.spec.generation)

    def write(self, host, text="first"):
        try:
            host.shared_pools.write(self.vm, self.disk.path, text)
        except OSError as error:
            return "waits" if isinstance(error, BlockingIOError) else "refused"
        return "done"


async def test_lock_of_ceph_goes_back_and_forth_until_the_fence(tmp_path):
    pair = await Pair(tmp_path).begin(CEPH)
    await pair.start(pair.new)
    assert [pair.write(host) for host in (pair.new, pair.old) * 2] == ["done"] * 4
    await pair.new.shared_pools.fence(CEPH.path, pair.recorded[:1], [pair.disk.path])
    pair.now_s = 365 * 86400
    assert (pair.write(pair.old), pair.write(pair.new)) == ("refused", "done")


async def test_lock_of_a_silent_client_is_broken_after_its_watch_for_an_hour(tmp_path):
    pair = await Pair(tmp_path).begin(CEPH)
    pair.old.shared_pools.cut()
    await pair.start(pair.new)
    pair.now_s = 29
    assert (pair.write(pair.old), pair.write(pair.new)) == ("waits", "waits")
    pair.now_s = 30
    assert pair.write(pair.new) == "done"
    pair.old.shared_pools.cut(is_cut=False)
    with pair.new.shared_pools.edit() as servers:
        servers.block(pair.recorded[:1], 10**9)
    assert pair.write(pair.old) == "refused"
    pair.now_s += 3600
    assert pair.write(pair.old) == "done"


async def test_fence_that_has_timed_out_takes_effect_when_the_monitors_return(tmp_path):
    pair = await Pair(tmp_path).begin(CEPH)
    with pair.new.shared_pools.edit() as servers:
        servers.monitors_are_down = True
    with pytest.raises(HostError, match="timed out"):
        await pair.new.shared_pools.fence(CEPH.path, pair.recorded, [])
    assert pair.write(pair.old) == "done"
    with pair.new.shared_pools.edit() as servers:
        servers.monitors_are_down = False
    assert pair.write(pair.old) == "refused"


async def test_guest_whose_clients_cannot_be_recorded_does_not_run(tmp_path):
    async def refuse(vm, addresses):
        raise NoQuorum("no-leader", "no leader")

    pair = await Pair(tmp_path).begin(CEPH)
    pair.new.shared_pools.set_recorder(refuse)
    with pytest.raises(HostError, match="no leader"):
        await pair.start(pair.new)
    assert not pair.new.domains.has_guest(pair.vm)


async def test_revert_on_another_host_brings_back_content_and_size(tmp_path):
    pair = await Pair(tmp_path).begin(CEPH)
    snapshot = SnapshotSpec(vm=pair.vm, id="s", disks=(pair.disk,))
    await pair.old.snapshots.create(snapshot)
    await pair.old.devices.grow_disk(pair.vm, pair.disk, 20)
    pair.write(pair.old, "second")
    pair.old.domains.kill(pair.vm)
    await pair.new.snapshots.revert(snapshot)
    assert [pair.old.state.section(name)[pair.disk.path] for name in ("volumes", "contents")] == [10, "first"]
    await pair.new.snapshots.delete(snapshot)
    assert not pair.old.state.section("snapshots")


async def test_disk_with_a_watcher_is_not_deleted(tmp_path):
    pair = await Pair(tmp_path).begin(CEPH)
    with pytest.raises(HostError, match="busy"):
        await pair.new.volumes.remove(pair.disk.path)
    pair.old.domains.kill(pair.vm)
    await pair.new.volumes.remove(pair.disk.path)
    assert await pair.old.volumes.observe(CEPH.path) == ()


async def test_lock_on_nfs_lasts_for_a_stopped_qemu_and_ends_with_the_lease_of_its_host(tmp_path):
    pair = await Pair(tmp_path).begin(NFS)
    pair.old.domains.hang(pair.vm)
    pair.now_s = 1000
    pair.old.shared_pools.cut()
    pair.now_s += 89
    with pytest.raises(HostError, match="lock"):
        await pair.start(pair.new)
    pair.now_s += 1
    await pair.start(pair.new)
    pair.old.shared_pools.cut(is_cut=False)
    pair.old.domains.hang(pair.vm, is_hung=False)
    assert (pair.write(pair.old), pair.write(pair.new)) == ("refused", "done")


@pytest.mark.parametrize(
    ("keeps_expired_locks", "tests_lock", "outcome"),
    [(True, False, "done"), (True, True, "refused"), (False, False, "refused")],
)
async def test_guest_outlasts_a_long_cut_unless_another_node_has_tested_a_lock_of_its_host(
    tmp_path, keeps_expired_locks, tests_lock, outcome
):
    pair = await Pair(tmp_path).begin(NFS)
    other = f"{NFS.path}/other.qcow2"
    await pair.old.volumes.ensure(VolumeSpec(path=other, format="qcow2", size_bytes=10))
    await pair.old.shared_pools.open_trial(other)
    with pair.new.shared_pools.edit() as servers:
        servers.keeps_expired_locks = keeps_expired_locks
    pair.old.shared_pools.cut()
    pair.now_s = 89
    assert await pair.new.shared_pools.is_locked(other)
    pair.now_s = 3 * 90
    await pair.new.volumes.observe(NFS.path)
    if tests_lock:
        assert not await pair.new.shared_pools.is_locked(other)
    pair.old.shared_pools.cut(is_cut=False)
    assert pair.write(pair.old) == outcome


@pytest.mark.parametrize(
    ("field", "value", "code"),
    [
        ("key", "other", "pool-access-denied"),
        ("unreachable", ["m"], "pool-unavailable"),
        ("missing", ["vms"], "pool-unsuitable"),
    ],
)
async def test_refused_connection_sets_nothing_up(tmp_path, field, value, code):
    pools = host_at(tmp_path / "host").shared_pools
    with pools.edit() as servers:
        setattr(servers, field, value)
    with pytest.raises(HostError) as raised:
        await pools.connect(CEPH)
    assert (raised.value.code, await pools.connected()) == (code, ())


async def test_storage_is_empty_again_when_all_its_hosts_were_deleted(tmp_path):
    for _ in range(2):
        pools = host_at(tmp_path / "host").shared_pools
        await pools.connect(NFS)
        assert await pools.read_notes(NFS.path) == {}
        await pools.write_note(NFS.path, "cluster", "ours")
        shutil.rmtree(tmp_path / "host")
