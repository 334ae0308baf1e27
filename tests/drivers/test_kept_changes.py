"""The changes since a backup outlast a shutdown, and nothing that leaves a doubt. On the fake host and on real QEMU.

``back_up`` builds each backup from the previous one and the reported changes, and compares every byte with the disk.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from girginosvm.core.host.host_types import DomainSpec
from girginosvm.core.host.vm_types import SnapshotSpec
from tests.drivers.domain_drivers import MIB
from tests.drivers.export_hosts import DISK_BYTES, ExportHost, FakeExportHost, QemuExportHost

FIRST, SECOND = [(0, MIB)], [(MIB, MIB)]


@pytest.fixture(params=["fake", pytest.param("qemu", marks=pytest.mark.host)])
async def node(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[ExportHost]:
    node = QemuExportHost(request.getfixturevalue("host")) if request.param == "qemu" else FakeExportHost(tmp_path)
    node.keeps_changes = True
    yield node
    await node.close()


async def start(node: ExportHost, vm: DomainSpec) -> None:
    await node.drivers.domains.start(vm.id, generation=1)


async def backed_up_vm(node: ExportHost, *formats: str) -> DomainSpec:
    """Return a running VM with the backup "one"."""
    vm = await node.create_vm(*formats)
    await node.write(vm, 0, "a", 0, 4 * MIB)
    await node.back_up(vm, "one")
    return vm


async def test_changes_outlast_shutdowns_and_a_vm_that_stays_off_has_none(node: ExportHost) -> None:
    vm = await backed_up_vm(node, "qcow2", "raw")
    await node.back_up(vm, "far-1", destination="far")
    await node.write(vm, 0, "b")
    await node.shut_down(vm)
    await node.restart_agent()
    await start(node, vm)
    await node.write(vm, 0, "c", 2 * MIB)
    assert await node.back_up(vm, "two", "one") == [[(0, MIB), (2 * MIB, MIB)], None]
    await node.write(vm, 0, "d", MIB)
    await node.shut_down(vm)
    await node.begin(vm, "failed", "two")
    await node.drivers.disk_exports.finish(vm.id, succeeded=False)
    assert await node.back_up(vm, "three", "two") == [SECOND, None]
    assert await node.back_up(vm, "four", "three") == [[], None]
    await start(node, vm)
    await node.write(vm, 0, "e", MIB + 4096)
    assert await node.back_up(vm, "five", "four") == [SECOND, None]
    assert await node.back_up(vm, "far-2", "far-1", destination="far") == [[(0, 3 * MIB)], None]
    for previous in ("failed", "two"):
        assert await node.back_up(vm, f"after-{previous}", previous) == [None, None]


@pytest.mark.parametrize("starts", [False, True], ids=["off", "started"])
async def test_revert_of_a_stopped_vm_ends_the_list(node: ExportHost, starts: bool) -> None:
    vm = await node.create_vm()
    snapshot = SnapshotSpec(vm=vm.id, id="empty", disks=vm.disks)
    await node.drivers.snapshots.create(snapshot)
    await node.write(vm, 0, "a")
    await node.back_up(vm, "one")
    await node.shut_down(vm)
    await node.drivers.snapshots.revert(snapshot)
    node.written[vm.disks[0].path][:] = bytes(DISK_BYTES)
    if starts:
        await start(node, vm)
    assert await node.back_up(vm, "two", "one") == [None]


@pytest.mark.parametrize("end", ["crash", "power-off"])
async def test_guest_that_has_not_shut_down_is_read_once_completely(node: ExportHost, end: str) -> None:
    vm = await backed_up_vm(node)
    await node.shut_down(vm)
    await start(node, vm)
    await node.write(vm, 0, "b")
    await node.pause(vm)  # QEMU flushes the disk
    await (node.crash(vm) if end == "crash" else node.drivers.domains.power_off(vm.id, generation=1))
    assert await node.back_up(vm, "two", "one") == [None]
    assert await node.back_up(vm, "three", "two") == [[]]


async def test_write_to_a_stopped_disk_ends_the_list(node: ExportHost) -> None:
    vm = await backed_up_vm(node)
    await node.shut_down(vm)
    await node.write_while_off(vm, "b", MIB)
    assert await node.back_up(vm, "two", "one") == [None]
    await node.write_while_off(vm, "c", 2 * MIB)
    await start(node, vm)
    assert await node.back_up(vm, "three", "two") == [None]


async def test_stopped_disk_that_was_enlarged_replaced_renumbered_or_lent_is_read_completely(node: ExportHost) -> None:
    """A rebuild, a restore, a conversion and a move all give the VM a disk with another path."""
    vm = await backed_up_vm(node, "qcow2", "qcow2")
    await node.shut_down(vm)
    await node.drivers.devices.grow_disk(vm.id, vm.disks[0], DISK_BYTES + MIB)
    node.written[vm.disks[0].path] += bytes(MIB)
    assert await node.back_up(vm, "two", "one") == [None, []]
    other = await node.define(replace(vm.disks[1], target="vda"), name="other")
    await node.write(other, 0, "b")
    await node.shut_down(other)
    assert await node.back_up(vm, "three", "two") == [[], None]
    vm = replace(vm, disks=(await node.create_disk("vda"), vm.disks[1]))
    assert await node.back_up(vm, "four", "three") == [None, []]
    assert await node.back_up(replace(vm, disks=vm.disks[::-1]), "five", "four") == [None, None]
