"""The contract of ``DiskExports``, on the fake host and on real QEMU."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from girginosvm.core.backup.exports import ObservedExport
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskCopySpec, PowerState
from girginosvm.core.host.vm_types import SnapshotSpec
from girginosvm.hypervisor.backup.reader import open_disk
from tests.drivers.domain_drivers import MIB, wait_until
from tests.drivers.export_hosts import DISK_BYTES, ExportHost, FakeExportHost, QemuExportHost, checksum, read_backup

FIRST, SECOND = [(0, MIB)], [(MIB, MIB)]


@pytest.fixture(params=["fake", pytest.param("qemu", marks=pytest.mark.host)])
async def node(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[ExportHost]:
    node = QemuExportHost(request.getfixturevalue("host")) if request.param == "qemu" else FakeExportHost(tmp_path)
    yield node
    await node.close()


async def test_export_shows_the_disks_as_they_were_and_the_next_one_has_the_changes(node: ExportHost) -> None:
    vm, exports = await node.create_vm("qcow2", "raw"), node.drivers.disk_exports
    for number in (0, 1):
        await node.write(vm, number, "a", 0, 2 * MIB)
    before = [bytes(node.written[disk.path]) for disk in vm.disks]
    export = await node.begin(vm, "one")
    assert [(disk.name, disk.size_bytes) for disk in export.disks] == [("disk0", DISK_BYTES), ("disk1", DISK_BYTES)]
    assert await exports.observe() == (ObservedExport(vm=vm.id, backup="one", destination="near"),)
    await node.write(vm, 0, "b")
    await node.write(vm, 1, "c", MIB)
    for disk, expected in zip(export.disks, before, strict=True):
        node.backups["one", disk.name] = image = read_backup(disk)
        assert checksum(image) == checksum(expected)
        with open_disk(disk) as source:
            assert list(source.data_ranges()) == [(0, 2 * MIB)]
            assert source.read(2 * MIB - 3, 5) == b"aaa\0\0"
    assert await exports.finish(vm.id, succeeded=True)
    assert await exports.observe() == ()
    assert not await exports.finish(vm.id, succeeded=True)
    assert await node.back_up(vm, "two", "one") == [FIRST, SECOND]
    assert await node.back_up(vm, "three", "two") == [[], []]


async def test_changes_are_kept_for_each_destination_and_across_failed_backups(node: ExportHost) -> None:
    vm = await node.create_vm()
    await node.write(vm, 0, "a", 0, 2 * MIB)
    await node.back_up(vm, "near-1")
    await node.write(vm, 0, "b")
    assert await node.back_up(vm, "far-1", "near-1", destination="far") == [None]
    await node.begin(vm, "failed", "near-1")
    await node.write(vm, 0, "c", MIB)
    await node.drivers.disk_exports.finish(vm.id, succeeded=False)
    await node.begin(vm, "forgotten", "near-1")
    assert await node.back_up(vm, "near-2", "near-1") == [[(0, 2 * MIB)]]
    assert await node.back_up(vm, "far-2", "far-1", destination="far") == [SECOND]
    for previous in ("failed", "forgotten", "near-1"):
        assert await node.back_up(vm, f"after-{previous}", previous) == [None]


async def test_export_of_a_killed_agent_is_listed_and_can_be_finished(node: ExportHost) -> None:
    vm = await node.create_vm()
    await node.back_up(vm, "one")
    export = await node.begin(vm, "two", "one")
    await node.restart_agent()
    await node.write(vm, 0, "a")
    assert [found.backup for found in await node.drivers.disk_exports.observe()] == ["two"]
    await node.drivers.disk_exports.finish(vm.id, succeeded=False)
    with pytest.raises(HostError, match="disk0"):
        read_backup(export.disks[0])
    assert await node.back_up(vm, "three", "one") == [FIRST]


async def test_vm_is_observed_and_reset_during_an_export_and_its_stop_interrupts_it(node: ExportHost) -> None:
    vm, drivers = await node.create_vm(), node.drivers
    await node.back_up(vm, "one")
    export = await node.begin(vm, "two", "one")
    (domain,) = await drivers.domains.observe()
    assert (domain.power, domain.reason, domain.disks) == (PowerState.RUNNING, "booted", vm.disks)
    assert await drivers.domains.reboot(vm.id, generation=1, count=1, force=True) == "reset"
    await drivers.domains.define(vm)
    await drivers.domains.start(vm.id, generation=1)
    await drivers.devices.update(vm)
    assert await drivers.domains.disk_sizes(vm.id) == {vm.disks[0].path: DISK_BYTES}

    async def has_counters() -> bool:
        return vm.id in await drivers.usage.read()

    await wait_until(has_counters, "the counters, which are left out while libvirt handles the reset")
    assert await drivers.migrations.progress(vm.id) is None
    await drivers.migrations.cancel(vm.id)
    with open_disk(export.disks[0]) as source:
        assert source.read(0, 4) == bytes(4)
        await drivers.domains.power_off(vm.id, generation=1)
        with pytest.raises(HostError) as unreadable:
            source.read(0, 4)
    with pytest.raises(HostError) as interrupted:
        await drivers.disk_exports.scratch_bytes(vm.id)
    assert unreadable.value.code == interrupted.value.code == "disk-export-failed"
    await drivers.domains.start(vm.id, generation=1)
    assert not await drivers.disk_exports.finish(vm.id, succeeded=True)
    assert await node.back_up(vm, "three", "one") == [None]


async def test_snapshots_keep_the_changes_and_a_revert_makes_the_next_backup_read_everything(node: ExportHost) -> None:
    vm, snapshots = await node.create_vm(), node.drivers.snapshots
    plain = SnapshotSpec(vm=vm.id, id="plain", disks=vm.disks)
    with_memory = replace(plain, id="memory", memory_path=str(node.pool / "memory"))
    await node.write(vm, 0, "a", 0, 2 * MIB)
    await node.back_up(vm, "one")
    await snapshots.create(plain)
    await snapshots.create(with_memory)
    saved = bytes(node.written[vm.disks[0].path])
    await snapshots.delete(plain)
    await node.write(vm, 0, "b", MIB)
    assert await node.back_up(vm, "two", "one") == [SECOND]
    await snapshots.revert(with_memory)
    node.written[vm.disks[0].path][:] = saved
    assert await node.back_up(vm, "three", "two") == [None]


async def test_disk_that_was_enlarged_moved_or_renamed_is_read_completely(node: ExportHost) -> None:
    vm = await node.create_vm("raw", "qcow2")
    await node.write(vm, 1, "a")
    await node.back_up(vm, "one")
    await node.drivers.devices.grow_disk(vm.id, vm.disks[0], DISK_BYTES + MIB)
    node.written[vm.disks[0].path] += bytes(MIB)
    assert await node.back_up(vm, "two", "one") == [None, []]
    vm = replace(vm, disks=vm.disks[::-1])
    assert await node.back_up(vm, "three", "two") == [None, None]
    old, new = vm.disks[0], await node.create_disk("vdb")
    await node.drivers.migrations.copy_disks(DiskCopySpec(vm=vm.id, generation=1, disks={old.path: new}))
    with pytest.raises(HostError) as refused:
        await node.begin(vm, "stale", "three")
    assert refused.value.code == "domain-disks-differ"
    export = await node.begin(replace(vm, disks=(new, vm.disks[1])), "four", "three")
    assert [disk.is_incremental for disk in export.disks] == [False, True]


@pytest.mark.parametrize("runs", [True, False], ids=["running", "stopped"])
async def test_exported_disk_keeps_its_size_its_snapshots_and_its_vm(node: ExportHost, runs: bool) -> None:
    vm = await node.create_vm(runs=runs)
    snapshot = SnapshotSpec(vm=vm.id, id="first", disks=vm.disks)
    await node.drivers.snapshots.create(snapshot)
    await node.begin(vm, "one")
    if runs:
        with pytest.raises(HostError, match="block job"):
            await node.drivers.devices.update(replace(vm, disks=()))
    with pytest.raises(HostError):
        await node.drivers.snapshots.create(replace(snapshot, id="second"))
    with pytest.raises(HostError):
        await node.drivers.snapshots.delete(snapshot)
    with pytest.raises(HostError):
        await node.drivers.devices.grow_disk(vm.id, vm.disks[0], 2 * DISK_BYTES)
    assert await node.drivers.disk_exports.finish(vm.id, succeeded=True)
    await node.drivers.snapshots.delete(snapshot)
    await node.drivers.devices.grow_disk(vm.id, vm.disks[0], 2 * DISK_BYTES)
    assert (await node.begin(vm, "two")).disks[0].size_bytes == 2 * DISK_BYTES


async def test_paused_vm_stays_paused_and_its_backup_is_as_after_a_crash(node: ExportHost) -> None:
    vm = await node.create_vm()
    await node.write(vm, 0, "a")
    await node.pause(vm)
    export = await node.begin(vm, "one")
    assert (export.consistency, export.frozen_ms) == ("crash", 0)
    assert await node.back_up(vm, "two") == [None]
    assert (await node.drivers.domains.observe())[0].power is PowerState.PAUSED


async def test_stopped_vm_is_exported_until_it_starts(node: ExportHost) -> None:
    vm, drivers = await node.create_vm("qcow2", "raw"), node.drivers
    await node.back_up(vm, "one")
    for number in (0, 1):
        await node.write(vm, number, "ab"[number])
    await drivers.domains.power_off(vm.id, generation=1)
    assert await node.back_up(vm, "two", "one") == [None, None]
    export = await node.begin(vm, "three", "two")
    assert (export.consistency, await drivers.disk_exports.scratch_bytes(vm.id)) == ("stopped", 0)
    with open_disk(export.disks[1]) as source:
        await drivers.domains.start(vm.id, generation=1)
        with pytest.raises(HostError):
            source.read(0, 4)
    assert not await drivers.disk_exports.finish(vm.id, succeeded=True)
    assert await node.back_up(vm, "four", "two") == [None, None]


async def test_disk_that_the_running_guest_does_not_have_is_exported_too(node: ExportHost) -> None:
    vm = await node.create_vm()
    vm = replace(vm, disks=(*vm.disks, await node.create_disk("vdb")))
    await node.back_up(vm, "one")
    await node.write(vm, 0, "a")
    assert await node.back_up(vm, "two", "one") == [FIRST, None]


async def test_export_that_cannot_begin_leaves_nothing(node: ExportHost) -> None:
    vm = await node.create_vm()
    await node.back_up(vm, "one")
    lost = replace(vm.disks[0], path=str(node.pool / "lost.qcow2"), target="vdb")
    with pytest.raises(HostError, match=r"lost\.qcow2.*No such file") as missing:
        await node.begin(replace(vm, disks=(*vm.disks, lost)), "two", "one")
    with pytest.raises(HostError) as refused:
        await node.begin(vm, "three", "one", scratch_directory=str(node.pool / "missing"))
    assert (missing.value.code, refused.value.code) == ("disk-export-failed", "libvirt-refused")
    assert await node.drivers.disk_exports.observe() == ()
    assert await node.back_up(vm, "four", "one") == [[]]
