"""What only real QEMU and libvirt show of the changes that outlast QEMU: migrations, and work by other programs.

``back_up`` builds each backup from the previous one and the reported changes, and compares every byte with the disk.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
from collections.abc import AsyncIterator, Iterable, Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskCopySpec, DomainSpec, VolumeSpec
from girginosvm.core.host.vm_types import SnapshotSpec
from girginosvm.hypervisor.backup.reader import open_disk
from girginosvm.hypervisor.backup.stored_bitmaps import list_bitmaps
from girginosvm.hypervisor.storage.snapshot_copy import keep_only_snapshots
from tests.drivers.domain_drivers import MIB, wait_until
from tests.drivers.export_hosts import DISK_BYTES, QemuExportHost, checksum
from tests.drivers.test_kept_changes import FIRST, SECOND, backed_up_vm, start
from tests.support.lab.lab_host import LabHost
from tests.support.repositories import DISK, directory_store, open_repository, restored_checksum

pytestmark = pytest.mark.host

# Writes itself to the start of one MiB after the other through the BIOS, eight times for each tick of its timer.
WRITING_BOOT_SECTOR = (
    bytes.fromhex(
        "31c0 8ed8 fb"  # xor ax, ax; mov ds, ax; sti
        "b90800"  # tick: mov cx, 8
        "668106487c00080000"  # write: add dword [sector], 2048
        "b80043 be407c cd13"  # mov ax, 0x4300; mov si, packet; int 0x13
        "e2ed f4 ebe7"  # loop write; hlt; jmp tick
    ).ljust(0x40, b"\0")
    + bytes.fromhex("1000 0100 007c0000")  # packet: its length, one sector, from 0x7c00; the sector follows
).ljust(510, b"\0") + b"\x55\xaa"


def mebibytes(ranges: Iterable[tuple[int, int]]) -> set[int]:
    return {number for offset, length in ranges for number in range(offset // MIB, -(-(offset + length) // MIB))}


@contextlib.asynccontextmanager
async def open_node(host: LabHost) -> AsyncIterator[QemuExportHost]:
    node = QemuExportHost(host)
    node.keeps_changes = True
    yield node
    await node.close()


@pytest.fixture
async def node(host: LabHost) -> AsyncIterator[QemuExportHost]:
    async with open_node(host) as node:
        yield node


@pytest.fixture(scope="module")
def second_host() -> Iterator[LabHost]:
    with LabHost(name="second") as host:
        host.root.chmod(0o711)
        yield host


@pytest.fixture
async def target(second_host: LabHost) -> AsyncIterator[QemuExportHost]:
    async with open_node(second_host) as node:
        yield node


async def start_by_hand(node: QemuExportHost, vm: DomainSpec) -> None:
    """``virsh start`` does this, and so does release 0.3.0."""
    await node.call(vm, lambda domain: domain.create())


async def write_unrecorded(node: QemuExportHost, vm: DomainSpec) -> None:
    """Change a stopped disk so that its carrier misses the write, and still looks complete."""
    path = vm.disks[0].path
    (carrier,) = list_bitmaps(path)
    node.lab_host.run("qemu-img", "bitmap", "--disable", path, carrier)
    await node.write_while_off(vm, "x", 6 * MIB)
    node.lab_host.run("qemu-img", "bitmap", "--enable", path, carrier)
    assert list_bitmaps(path)[carrier].is_complete


@pytest.mark.parametrize("then", ["nothing", "start", "start by hand", "run by hand"])
@pytest.mark.parametrize("agent", ["runs", "is away"])
async def test_write_that_no_bitmap_has_ends_the_list(node: QemuExportHost, agent: str, then: str) -> None:
    vm = await backed_up_vm(node)
    record = node.runtime / "changes" / f"{vm.id}.json"
    before = record.read_bytes()
    await node.shut_down(vm)
    await node.restart_agent()
    if agent == "is away":
        record.write_bytes(before)
    await write_unrecorded(node, vm)
    if then != "nothing":
        await (start if then == "start" else start_by_hand)(node, vm)
    if then == "run by hand":
        await node.shut_down(vm)
    assert await node.back_up(vm, "two", "one") == [None]


async def test_shutdown_that_the_agent_has_missed_counts_but_none_before_a_boot_of_the_host(
    node: QemuExportHost,
) -> None:
    vm = await backed_up_vm(node)
    record = node.runtime / "changes" / f"{vm.id}.json"
    before = record.read_bytes()
    await node.write(vm, 0, "b", DISK_BYTES - 4096)
    await node.shut_down(vm)
    await node.restart_agent()
    assert json.loads(record.read_bytes())["mark"] is None
    record.write_bytes(before)
    assert await node.back_up(vm, "two", "one") == [[(DISK_BYTES - MIB, MIB)]]
    shutil.rmtree(node.runtime)
    await start(node, vm)
    assert await node.back_up(vm, "three", "two") == [None]
    assert list_bitmaps(vm.disks[0].path) == {}


async def test_run_under_an_earlier_release_ends_the_list_and_its_crash_needs_no_repair(node: QemuExportHost) -> None:
    vm = await backed_up_vm(node)
    await node.shut_down(vm)
    await start_by_hand(node, vm)
    await node.write(vm, 0, "b")
    await node.shut_down(vm)
    assert await node.back_up(vm, "two", "one") == [None]
    await start_by_hand(node, vm)
    await node.crash(vm)
    assert [bitmap.is_complete for bitmap in list_bitmaps(vm.disks[0].path).values()] == [False]
    await node.drivers.devices.grow_disk(vm.id, vm.disks[0], DISK_BYTES + MIB)
    node.written[vm.disks[0].path] += bytes(MIB)
    assert await node.back_up(vm, "three", "two") == [None]


async def test_nothing_is_stored_in_a_disk_while_a_rollback_is_possible(node: QemuExportHost) -> None:
    node.keeps_changes = False
    vm = await backed_up_vm(node)
    await node.shut_down(vm)
    assert await node.back_up(vm, "two", "one") == [None]
    assert (list_bitmaps(vm.disks[0].path), (node.runtime / "changes").exists()) == ({}, False)


async def test_older_copy_of_the_file_and_a_changed_image_end_the_list(node: QemuExportHost) -> None:
    image = await node.create_disk("vda", "raw")
    vm = await node.define(await node.create_disk("vda", base=image.path, base_format="raw"))
    path = vm.disks[0].path
    await node.back_up(vm, "one")
    await node.shut_down(vm)
    shutil.copy2(path, f"{path}.old")
    await start(node, vm)
    await node.write(vm, 0, "a")
    await node.back_up(vm, "two", "one")
    await node.shut_down(vm)
    shutil.copy2(f"{path}.old", path)  # into the same inode, with the old time
    node.written[path][:] = bytes(DISK_BYTES)
    assert await node.back_up(vm, "three", "two") == [None]
    Path(image.path).write_bytes(b"image".ljust(DISK_BYTES, b"\0"))
    node.written[path][:5] = b"image"
    assert await node.back_up(vm, "four", "three") == [None]


async def test_list_outlasts_a_snapshot_with_memory_whose_file_can_be_sent(node: QemuExportHost) -> None:
    vm = await backed_up_vm(node)
    await node.write(vm, 0, "b")
    spec = SnapshotSpec(vm=vm.id, id="memory", disks=vm.disks, memory_path=str(node.pool / "memory"))
    await node.drivers.snapshots.create(spec)
    await node.write(vm, 0, "c", 2 * MIB)
    copy = shutil.copy(vm.disks[0].path, node.pool / "copy.qcow2")
    assert list_bitmaps(str(copy))
    await keep_only_snapshots(VolumeSpec(path=str(copy), format="qcow2", size_bytes=DISK_BYTES), ["memory"])
    assert list_bitmaps(str(copy)) == {}
    await node.shut_down(vm)
    assert await node.back_up(vm, "two", "one") == [[(0, MIB), (2 * MIB, MIB)]]


@pytest.mark.parametrize("disk_format", ["qcow2", "raw"])
async def test_disk_that_was_moved_to_another_pool_is_read_completely(node: QemuExportHost, disk_format: str) -> None:
    vm = await backed_up_vm(node)
    old, new = vm.disks[0], await node.create_disk("vda", disk_format)
    await node.drivers.migrations.copy_disks(DiskCopySpec(vm=vm.id, generation=1, disks={old.path: new}))
    vm, node.written[new.path] = replace(vm, disks=(new,)), node.written[old.path]
    await node.drivers.domains.define(vm)
    await start(node, vm)
    await node.write(vm, 0, "b")
    await node.shut_down(vm)
    assert await node.back_up(vm, "two", "one") == [None]


async def test_scratch_file_of_a_backup_is_no_leftover_of_its_pool(node: QemuExportHost) -> None:
    vm = await node.create_vm()
    (stale := node.pool / f".{vm.id}-disk7.scratch.part").touch()
    os.utime(stale, (0, 0))
    await node.begin(vm, "one")
    assert await node.drivers.volumes.remove_leftovers(str(node.pool)) == (str(stale),)
    assert await node.drivers.disk_exports.scratch_bytes(vm.id) > 0
    assert await node.drivers.disk_exports.finish(vm.id, succeeded=True)


async def test_changes_outlast_restarts_and_migrations(node: QemuExportHost, target: QemuExportHost) -> None:
    vm = await backed_up_vm(node, "qcow2", "qcow2")
    await node.write(vm, 0, "b")
    await node.shut_down(vm)
    await start(node, vm)
    vm = await node.migrate(vm, target, await target.create_disk("vda"), await target.create_disk("vdb"))
    await start(target, vm)
    await target.write(vm, 0, "c", 2 * MIB)
    await target.shut_down(vm)
    await start(target, vm)
    vm = await target.migrate(vm, node, await node.create_disk("vda"), await node.create_disk("vdb", "raw"))
    await node.call(vm, lambda domain: domain.resume())  # as by an agent that is killed right afterwards
    await node.write(vm, 1, "d")
    assert await node.back_up(vm, "two", "one") == [[(0, MIB), (2 * MIB, MIB)], None]


async def test_no_write_is_missed_of_a_guest_that_never_stops_writing(
    node: QemuExportHost, target: QemuExportHost
) -> None:
    """The guest writes to each MiB once, so each one that has data must be among the changes."""
    disk, new = await node.create_disk("vda"), await target.create_disk("vda")
    (sector := node.pool / "sector").write_bytes(WRITING_BOOT_SECTOR)
    for path in (disk.path, new.path):
        node.lab_host.run("qemu-img", "resize", path, "64G")
    node.lab_host.run("qemu-io", "-c", f"write -s {sector} 0 512", disk.path)
    vm = await node.define(disk)

    async def back_up(host: QemuExportHost, backup: str, previous: str | None) -> tuple[set[int], set[int]]:
        with open_disk((await host.begin(vm, backup, previous)).disks[0]) as source:
            written, changed = mebibytes(source.data_ranges()), mebibytes(source.changed_ranges() or ())
        assert await host.drivers.disk_exports.finish(vm.id, succeeded=True)
        return written, changed

    async def wait_for_writes(host: QemuExportHost) -> None:
        async def count() -> int:
            return int(await host.call(vm, lambda domain: domain.blockStats("vda")[2]))

        async def has_written() -> bool:
            return await count() > before + 10

        before = await count()
        await wait_until(has_written, "the writes of the guest", seconds=60)

    await wait_for_writes(node)
    before, _ = await back_up(node, "one", None)
    vm = await node.migrate(vm, target, new)
    await start(target, vm)
    await wait_for_writes(target)
    await target.shut_down(vm)
    written, changed = await back_up(target, "two", "one")
    assert written == set(range(max(written) + 1))
    assert len(written - before) > 10
    assert (written - before - changed, 0 in changed) == (set(), False)


async def test_failed_migration_keeps_the_changes_on_the_source(node: QemuExportHost, target: QemuExportHost) -> None:
    vm = await backed_up_vm(node)
    await node.write(vm, 0, "b", MIB)
    small = await target.create_disk("vda")
    target.lab_host.run("qemu-img", "resize", "--shrink", small.path, "1M")
    with pytest.raises(HostError):
        await node.migrate(vm, target, small)
    await node.shut_down(vm)
    assert await node.back_up(vm, "two", "one") == [SECOND]


async def test_migration_does_not_bring_back_a_list_that_has_ended(
    node: QemuExportHost, target: QemuExportHost
) -> None:
    vm = await backed_up_vm(node)
    await node.shut_down(vm)
    await write_unrecorded(node, vm)
    await start_by_hand(node, vm)
    vm = await node.migrate(vm, target, await target.create_disk("vda"))
    await start(target, vm)
    assert await target.back_up(vm, "two", "one") == [None]


async def test_carrier_of_a_migration_that_was_stored_no_longer_counts(
    node: QemuExportHost, target: QemuExportHost
) -> None:
    vm = await backed_up_vm(node)
    vm = await node.migrate(vm, target, await target.create_disk("vda"))
    await target.drivers.domains.power_off(vm.id, generation=1)
    await write_unrecorded(target, vm)
    await start_by_hand(target, vm)
    assert await target.back_up(vm, "two", "one") == [None]
    await target.write(vm, 0, "b")
    assert await target.back_up(vm, "three", "two") == [FIRST]


async def test_backup_notices_a_disk_that_was_shrunk_and_enlarged_again(node: QemuExportHost, tmp_path: Path) -> None:
    """That leaves zeros which no bitmap marks."""
    vm, repository, snapshots = await node.create_vm(), open_repository(directory_store(tmp_path)), {}
    content = node.written[vm.disks[0].path]

    async def is_incremental(backup: str, previous: str | None = None) -> bool:
        with open_disk((await node.begin(vm, backup, previous)).disks[0]) as source:
            summary = repository.write_snapshot({DISK: source}, {}, snapshots.get(previous))
        assert await node.drivers.disk_exports.finish(vm.id, succeeded=True)
        assert restored_checksum(repository, summary.snapshot_id) == checksum(bytes(content))
        snapshots[backup] = summary.snapshot_id
        return summary.is_incremental

    await node.write(vm, 0, "a", 0, 5 * MIB)
    await is_incremental("one")
    await node.qemu_io(vm, 0, f"write -z -u 0 {MIB}")
    content[:MIB] = bytes(MIB)
    assert await is_incremental("two", "one")
    await node.call(vm, lambda domain: domain.blockResize("vda", 2 * 1024 + 512, 0))
    await node.call(vm, lambda domain: domain.blockResize("vda", DISK_BYTES // 1024, 0))
    content[5 * MIB // 2 :] = bytes(DISK_BYTES - 5 * MIB // 2)
    assert not await is_incremental("three", "two")
    assert await is_incremental("four", "three")
