"""The drivers of guests with disks on real Ceph. No client writes before it is recorded."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator

import pytest
from msgspec.structs import replace

from girginosvm.core.backup.exports import ExportSpec
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskCopySpec, DiskSpec, DomainSpec, Limits, VolumeSpec
from girginosvm.core.host.vm_types import SnapshotSpec
from girginosvm.core.host.warm_standbys import WarmStandbySpec
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.write_gate import AWAITS_RECORD
from girginosvm.hypervisor.backup.reader import open_disk
from girginosvm.hypervisor.storage import qemu_nbd
from tests.support.lab.ceph import in_network_of
from tests.support.lab.ceph_guests import (
    DISK_BYTES,
    POOL,
    CephHost,
    CephLab,
    ceph_lab,
    connected,
    counts,
    stored_count,
    wait_for_writes,
)

pytestmark = [pytest.mark.lab, pytest.mark.soak]


@pytest.fixture(scope="module")
def lab() -> Iterator[CephLab]:
    with ceph_lab(1) as lab, in_network_of(lab.hosts[0].pid):
        yield lab


@pytest.fixture
async def host(lab: CephLab) -> AsyncIterator[CephHost]:
    async with connected(lab.ceph, lab.hosts[0]) as host:
        yield host


@pytest.fixture
async def directory(host: CephHost) -> str:
    path = str(host.lab_host.root / "pool")
    await host.volumes.ensure_pool(path)
    return path


@pytest.fixture
async def vm(host: CephHost) -> DomainSpec:
    return await host.run_guest(host.spec(await host.new_disk(counts=True)))


async def content(disk: DiskSpec) -> bytes:
    async with qemu_nbd.connected(qemu_nbd.ServedDisk(disk.path, disk.format, is_read_only=True)) as connection:
        return bytes(connection.read(0, connection.size_bytes()))


async def write(disk: DiskSpec, offset: int, data: bytes) -> None:
    async with qemu_nbd.connected(qemu_nbd.ServedDisk(disk.path, disk.format)) as connection:
        connection.write(offset, data)
        connection.flush()


async def test_guest_whose_clients_are_refused_never_runs(lab: CephLab, host: CephHost) -> None:
    spec = host.spec(disk := await host.new_disk(counts=True))
    host.refuses = True
    await host.warm_standbys.ensure(WarmStandbySpec(spec))
    with pytest.raises(HostError, match="the log has refused"):
        await host.warm_standbys.activate(WarmStandbySpec(spec))
    assert not host.lab_host.qemu_pids(with_warm_standbys=True)
    await host.domains.define(spec)
    with host.held():
        start = asyncio.create_task(host.domains.start(spec.id, generation=1))
        await asyncio.wait_for(host.asked.wait(), 60)
        assert await host.state(spec) == ("paused", AWAITS_RECORD)
    with pytest.raises(HostError, match="the log has refused"):
        await start
    assert (host.lab_host.qemu_pids(), stored_count(lab.ceph, disk.path)) == ([], 0)


async def test_reset_and_restart_of_libvirt_bring_no_new_client(host: CephHost, vm: DomainSpec) -> None:
    assert (await host.domains.observe([vm.id]))[0].disks == vm.disks
    await host.domains.reboot(vm.id, generation=1, count=1, force=True)
    host.lab_host.kill_libvirtd()
    host.lab_host.start_libvirtd()
    await wait_for_writes(vm)
    assert await host.addresses(vm.disks[0]) == host.recorded
    host.lab_host.run("virsh", "suspend", vm.id)
    assert await host.state(vm) == ("paused", "user")
    await host.domains.power_off(vm.id, generation=1)
    await host.run_guest(vm)  # libvirt had forgotten the key
    assert len(host.recorded) == 2


async def test_guest_waits_with_a_new_disk_until_that_is_recorded(host: CephHost, vm: DomainSpec) -> None:
    added = await host.new_disk("vdc")
    vm = replace(vm, disks=(*vm.disks, added), limits=Limits(disk_iops=500))
    host.refuses = True
    with pytest.raises(HostError, match="the log has refused"):
        await host.devices.update(vm)
    assert await host.state(vm) == ("paused", AWAITS_RECORD)
    host.refuses = False
    await host.run_guest(vm)
    assert set() < await host.addresses(added) < host.recorded
    await host.devices.grow_disk(vm.id, added, 2 * DISK_BYTES)
    assert (await host.domains.disk_sizes(vm.id))[added.path] == 2 * DISK_BYTES


async def test_guest_moves_between_ceph_and_a_file(host: CephHost, vm: DomainSpec, directory: str) -> None:
    host.refuses = True
    refused = DiskCopySpec(vm=vm.id, generation=1, disks={vm.disks[0].path: await host.new_disk()})
    with pytest.raises(HostError, match="the log has refused"):
        await host.migrations.copy_disks(refused)
    await wait_for_writes(vm)
    host.refuses = False
    for pool in (directory, POOL, POOL):
        new = await host.new_disk(pool=pool)
        await host.migrations.copy_disks(DiskCopySpec(vm=vm.id, generation=1, disks={vm.disks[0].path: new}))
        assert await host.addresses(new) <= host.recorded
        vm = await host.run_guest(replace(vm, disks=(new, vm.disks[1])))
    assert (await back_up(host, vm, directory, "first"))[0] > 0
    shown = counts(vm)
    assert shown == list(range(1, len(shown) + 1))


async def test_revert_with_memory_records_the_new_qemu(lab: CephLab, host: CephHost, directory: str) -> None:
    disks = (await host.new_disk(counts=True), await host.new_disk("vdc", pool=directory))
    vm = await host.run_guest(host.spec(*disks))
    snapshot = SnapshotSpec(vm=vm.id, id="first", disks=disks, memory_path=f"{directory}/memory", domain=vm)
    before = counts(vm)[-1]
    assert await host.snapshots.create(snapshot) == "memory"
    after = counts(vm)[-1]
    await wait_for_writes(vm)
    host.refuses = True
    with pytest.raises(HostError, match="the log has refused"):
        await host.snapshots.revert(snapshot)
    assert not host.lab_host.qemu_pids()
    assert before <= stored_count(lab.ceph, disks[0].path) <= after + 1
    host.refuses = False
    await host.snapshots.revert(snapshot)
    assert await host.state(vm) == ("paused", "user")
    assert set() < await host.addresses(disks[0]) < host.recorded
    await host.run_guest(vm)
    await host.snapshots.delete(snapshot)
    with pytest.raises(HostError, match="snapshot is missing in rbd:"):
        await host.snapshots.revert(snapshot)


@pytest.mark.parametrize(("origin", "target"), [("ceph", "ceph"), ("ceph", "file"), ("file", "ceph")])
async def test_snapshot_gives_a_larger_disk_its_data_and_zeros(
    host: CephHost, directory: str, origin: str, target: str
) -> None:
    disk, other = [await host.new_disk(pool=POOL if kind == "ceph" else directory) for kind in (origin, target)]
    snapshot = SnapshotSpec(vm=host.spec().id, id="first", disks=(disk,), sizes={disk.path: 2 * DISK_BYTES})
    await write(disk, 0, b"old")
    assert await host.snapshots.create(snapshot) == "stopped"
    await write(disk, 0, b"new")
    await host.snapshots.export("first", disk, other)
    assert (await content(other)).rstrip(b"\0") == b"old"
    for each in (disk, other):
        await host.devices.grow_disk(snapshot.vm, each, 2 * DISK_BYTES)
        for offset in (0, 9 * MIB, DISK_BYTES + MIB):
            await write(each, offset, b"new")
    former = VolumeSpec(path=disk.path, format=disk.format, size_bytes=2 * DISK_BYTES)
    await host.snapshots.revert(replace(snapshot, disks=(other,), volumes={other.path: former}))
    await host.snapshots.revert(snapshot)
    for each in (disk, other):
        data = await content(each)
        assert (len(data), data[:3], data.count(0)) == (2 * DISK_BYTES, b"old", 2 * DISK_BYTES - 3)


def export_of(vm: DomainSpec, directory: str, backup: str, previous: str | None = None) -> ExportSpec:
    names = {"vm": vm.id, "backup": backup, "destination": "nas", "previous_backup": previous}
    return ExportSpec(**names, disks={"disk0": vm.disks[0]}, scratch_directory=directory, keeps_changes=True)


async def back_up(host: CephHost, vm: DomainSpec, directory: str, backup: str, previous: str | None = None) -> tuple:
    """Return the number that a backup reads, and the changes that it is given."""
    export = await host.disk_exports.begin(export_of(vm, directory, backup, previous))
    with open_disk(export.disks[0]) as disk:
        assert disk.data_ranges()[0][0] == 0
        found = int.from_bytes(disk.read(512, 4), "little"), disk.changed_ranges()
    assert await host.disk_exports.finish(vm.id, succeeded=True)
    return found


async def test_backup_gets_only_changes_that_are_proved(host: CephHost, vm: DomainSpec, directory: str) -> None:
    first, changes = await back_up(host, vm, directory, "1")
    assert changes is None
    await wait_for_writes(vm)
    second, changes = await back_up(host, vm, directory, "2", "1")
    assert (second > first, changes) == (True, [(0, MIB)])
    await host.domains.power_off(vm.id, generation=1)
    third, changes = await back_up(host, vm, directory, "3", "2")
    assert (third >= counts(vm)[-1], changes) == (True, None)
    await write(vm.disks[0], 512, b"\1\0\0\0")  # as another node would
    assert await back_up(host, vm, directory, "4", "3") == (1, None)


async def test_no_qemu_is_started_while_ceph_does_not_answer(lab: CephLab, host: CephHost) -> None:
    await host.domains.define(spec := host.spec(await host.new_disk()))
    with lab.ceph.stopped("osd", "mon"):
        with pytest.raises(HostError) as raised:
            await host.domains.start(spec.id, generation=1)
        assert (raised.value.code, host.lab_host.qemu_pids()) == ("pool-unavailable", [])
