"""What only real QEMU, libvirt and qemu-nbd show of ``DiskExports``."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import libvirt
import msgspec
import pytest

from girginosvm.core.backup.exports import Export, NbdExport
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec
from girginosvm.core.host.vm_types import SnapshotSpec
from girginosvm.core.parsing.units import GIB
from girginosvm.hypervisor.backup.reader import open_disk
from tests.drivers.domain_drivers import MIB, wait_until
from tests.drivers.export_hosts import DISK_BYTES, QemuExportHost, changes_of, checksum, other_agent, read_backup

pytestmark = pytest.mark.host


@pytest.fixture
async def node(host: Any) -> AsyncIterator[QemuExportHost]:
    node = QemuExportHost(host)
    yield node
    await node.close()


async def test_linked_clone_with_a_snapshot_is_read_with_its_image_and_without_what_was_discarded(
    node: QemuExportHost,
) -> None:
    image = await node.create_disk("vda", "raw")
    Path(image.path).write_bytes(content := random.Random(1).randbytes(3 * MIB))
    disk = await node.create_disk("vda", base=image.path, base_format="raw")
    node.written[disk.path][: len(content)] = content
    vm = await node.define(disk)
    await node.write(vm, 0, "a", 5 * MIB - 512, 1024)
    await node.back_up(vm, "one")
    await node.drivers.snapshots.create(SnapshotSpec(vm=vm.id, id="first", disks=vm.disks))
    await node.qemu_io(vm, 0, f"discard 0 {MIB}")
    await node.qemu_io(vm, 0, f"write -z -u {2 * MIB} {MIB}")
    node.written[disk.path][:MIB] = node.written[disk.path][2 * MIB : 3 * MIB] = bytes(MIB)
    assert await node.back_up(vm, "two", "one") == [[(0, MIB), (2 * MIB, MIB)]]
    assert await node.bitmaps(vm) == [f"girginosvm/near/two/disk0/{DISK_BYTES}"]
    await node.drivers.domains.power_off(vm.id, generation=1)
    assert await node.back_up(vm, "three", "two") == [None]
    assert node.leftovers() == []


@pytest.mark.soak
async def test_chain_of_backups_is_right_while_the_guest_never_stops_writing(node: QemuExportHost) -> None:
    """Each incremental backup is compared with a complete read of the same export."""
    vm, choices = await node.create_vm(), random.Random(2)
    await node.drivers.devices.grow_disk(vm.id, vm.disks[0], 64 * MIB)

    async def keep_writing() -> None:
        while True:
            offset = choices.randrange(64 * 16) * 65536
            await node.qemu_io(
                vm, 0, choices.choice(["discard", f"write -P {choices.randrange(256)}"]) + f" {offset} 64k"
            )

    def read_all(export: Export) -> bytes:
        with open_disk(export.disks[0]) as source, ThreadPoolExecutor(2) as pool:
            return b"".join(pool.map(source.read, (0, 40 * MIB), (40 * MIB, 24 * MIB)))

    writer, image, previous = asyncio.create_task(keep_writing()), None, None
    for number in range(5):
        export = await node.begin(vm, str(number), previous)
        assert export.disks[0].is_incremental == bool(number)
        read = await asyncio.to_thread(read_backup, export.disks[0], image)
        assert checksum(read) == checksum(await asyncio.to_thread(read_all, export))
        assert await node.drivers.disk_exports.finish(vm.id, succeeded=number != 2)
        if number != 2:
            image, previous = read, str(number)
    assert writer.cancel()


@pytest.mark.soak
async def test_ranges_beyond_32_bits_are_found(node: QemuExportHost) -> None:
    vm = await node.create_vm()
    await node.drivers.devices.grow_disk(vm.id, vm.disks[0], 9 * GIB + 512)
    await node.begin(vm, "one")
    await node.drivers.disk_exports.finish(vm.id, succeeded=True)
    for offset in (4 * GIB - 256, 9 * GIB):
        await node.qemu_io(vm, 0, f"write -P 97 {offset} 512")
    (disk,) = (await node.begin(vm, "two", "one")).disks
    assert changes_of(disk) == [(4 * GIB - MIB, 2 * MIB), (9 * GIB, 512)]
    with open_disk(disk) as source:
        assert [(offset + length // 2) // 512 * 512 for offset, length in source.data_ranges()] == [4 * GIB, 9 * GIB]
        assert source.read(9 * GIB - 1, 513) == b"\0" + b"a" * 512


async def test_scratch_grows_with_overwritten_data_and_only_root_reaches_the_socket(node: QemuExportHost) -> None:
    vm, exports = await node.create_vm("raw"), node.drivers.disk_exports
    await node.write(vm, 0, "a", 0, 4 * MIB)
    export = await node.begin(vm, "one")
    assert export.consistency == "crash"
    before = await exports.scratch_bytes(vm.id)
    await node.write(vm, 0, "b", 0, 4 * MIB)
    assert before < MIB < 4 * MIB <= await exports.scratch_bytes(vm.id)
    assert len(await node.drivers.volumes.observe(str(node.pool))) == 1
    source, qemu = export.disks[0].source, Path(f"/proc/{node.lab_host.qemu_pids()[0]}").stat()
    assert isinstance(source, NbdExport)
    as_qemu = ("setpriv", f"--reuid={qemu.st_uid}", f"--regid={qemu.st_gid}", "--clear-groups")
    assert "Permission denied" in node.lab_host.run(*as_qemu, "stat", source.socket, check=False).stderr
    assert await exports.finish(vm.id, succeeded=False)
    assert (node.leftovers(), await node.bitmaps(vm)) == ([], [])


@pytest.mark.soak
async def test_export_outlasts_a_restart_of_libvirtd(node: QemuExportHost) -> None:
    vm, exports = await node.create_vm("qcow2", "raw"), node.drivers.disk_exports
    await node.back_up(vm, "one")
    await node.write(vm, 0, "a")
    expected, export = bytes(node.written[vm.disks[0].path]), await node.begin(vm, "two", "one")
    node.lab_host.kill_libvirtd()
    try:
        assert await exports.scratch_bytes(vm.id) > 0
    finally:
        node.lab_host.start_libvirtd()
    await node.write(vm, 0, "b", MIB)
    for disk in export.disks:
        node.backups["two", disk.name] = read_backup(disk, node.backups["one", disk.name])
    assert checksum(node.backups["two", "disk0"]) == checksum(expected)
    assert await exports.finish(vm.id, succeeded=True)
    assert await node.back_up(vm, "three", "two") == [[(MIB, MIB)], []]
    assert node.leftovers() == []


@pytest.mark.soak
async def test_job_that_another_program_has_aborted_is_not_intact_and_its_own_job_stays(node: QemuExportHost) -> None:
    vm = await node.create_vm()
    await node.back_up(vm, "one")
    await node.begin(vm, "two", "one")
    await node.call(vm, lambda domain: domain.abortJob())
    assert not await node.drivers.disk_exports.finish(vm.id, succeeded=True)
    assert await node.bitmaps(vm) == [f"girginosvm/near/one/disk0/{DISK_BYTES}"]
    theirs = f"<domainbackup mode='pull'><server transport='unix' socket='{vm.vnc_socket}.nbd'/></domainbackup>"
    await node.call(vm, lambda domain: domain.backupBegin(theirs, None, 0))
    with pytest.raises(HostError, match="another program"):
        await node.begin(vm, "three", "one")
    assert f"{vm.vnc_socket}.nbd" in await node.call(vm, lambda domain: domain.backupGetXMLDesc(0))


async def test_no_program_writes_to_the_raw_disk_of_a_stopped_vm_during_its_export(node: QemuExportHost) -> None:
    vm = await node.create_vm("raw", runs=False)
    await node.begin(vm, "one")
    with pytest.raises(HostError, match='"write" lock'):
        await node.call(vm, libvirt.virDomain.create)
    assert await node.drivers.disk_exports.finish(vm.id, succeeded=True)
    await node.call(vm, libvirt.virDomain.create)
    other = await node.define(DiskSpec(vm.disks[0].path, "raw", "vda"), runs=False)
    with pytest.raises(HostError, match="another program writes to it"):
        await node.begin(other, "one")


async def test_server_of_a_stopped_vm_ends_with_its_agent(node: QemuExportHost) -> None:
    vm = await node.create_vm(runs=False)
    async with other_agent(node, node.request(vm, "one")) as process:
        (disk,) = msgspec.json.decode(await process.stdout.readline(), type=Export).disks
        assert read_backup(disk) == bytes(DISK_BYTES)

    async def has_ended() -> bool:
        with contextlib.suppress(HostError):
            return not read_backup(disk)
        return True

    await wait_until(has_ended, "the end of qemu-nbd")
    await node.drivers.domains.start(vm.id, generation=1)
    assert len(await node.drivers.disk_exports.observe()) == 1
    assert not await node.drivers.disk_exports.finish(vm.id, succeeded=True)
    assert node.leftovers() == []


@pytest.mark.soak
async def test_begin_can_be_cancelled_at_any_moment(node: QemuExportHost) -> None:
    vm = await node.create_vm()
    vm = msgspec.structs.replace(vm, disks=(*vm.disks, await node.create_disk("vdb")))
    await node.back_up(vm, "one")
    for seconds in (0.001, 0.02, 0.06, 0.12, 0.2):
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(node.begin(vm, "cancelled", "one"), seconds)
        await node.drivers.disk_exports.finish(vm.id, succeeded=False)
        assert node.leftovers() == []
    assert await node.back_up(vm, "two", "one") == [[], None]
