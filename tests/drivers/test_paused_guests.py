"""The contract of ``pause_guest``, ``save_memory`` and ``load_memory``, on the fake host and on real QEMU."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import HostError, PreconditionFailed
from girginosvm.core.host.host_types import DomainSpec, PowerState
from girginosvm.core.host.vm_types import SnapshotSpec
from tests.drivers.domain_drivers import MIB
from tests.drivers.export_hosts import ExportHost, FakeExportHost, QemuExportHost


@pytest.fixture(params=["fake", pytest.param("qemu", marks=pytest.mark.host)])
async def node(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[ExportHost]:
    node = QemuExportHost(request.getfixturevalue("host")) if request.param == "qemu" else FakeExportHost(tmp_path)
    yield node
    await node.close()


async def state(node: ExportHost) -> tuple[PowerState, str]:
    (domain,) = await node.drivers.domains.observe()
    return domain.power, domain.reason


def memory_of(vm: DomainSpec) -> SnapshotSpec:
    return SnapshotSpec(vm=vm.id, id="", disks=vm.disks, memory_path=f"{vm.disks[0].path}.memory", domain=vm)


async def test_guest_stays_paused_in_a_backup_and_a_snapshot(node: ExportHost) -> None:
    vm, domains = await node.create_vm(), node.drivers.domains
    await node.write(vm, 0, "a")
    with pytest.raises(PreconditionFailed):
        await domains.pause_guest(vm.id, generation=0)
    for _ in range(2):
        await domains.pause_guest(vm.id, generation=1)
    await node.back_up(vm, "one")
    assert await node.drivers.snapshots.create(SnapshotSpec(vm=vm.id, id="s", disks=vm.disks)) == "crash"
    assert await state(node) == (PowerState.PAUSED, "user")
    await domains.start(vm.id, generation=1, may_boot=False)
    assert await state(node) == (PowerState.RUNNING, "unpaused")
    await domains.power_off(vm.id, generation=1)
    await domains.pause_guest(vm.id, generation=1)
    assert await state(node) == (PowerState.STOPPED, "destroyed")


async def test_saved_memory_is_loaded_once(node: ExportHost) -> None:
    vm, domains, snapshots = await node.create_vm(), node.drivers.domains, node.drivers.snapshots
    for _ in range(2):
        await snapshots.save_memory(vm.id, memory_of(vm).memory_path)
        assert await state(node) == (PowerState.STOPPED, "saved")
    await domains.define(vm := replace(vm, generation=2))
    for _ in range(2):
        await snapshots.load_memory(memory_of(vm))
        assert await state(node) == (PowerState.PAUSED, "migration")
    await domains.start(vm.id, generation=2)
    (domain,) = await domains.observe()
    assert (domain.power, domain.reason, domain.generation) == (PowerState.RUNNING, "unpaused", 2)
    await domains.power_off(vm.id, generation=2)
    await snapshots.load_memory(memory_of(vm))
    assert await state(node) == (PowerState.STOPPED, "destroyed")
    with pytest.raises(HostError) as refused:
        await snapshots.save_memory(vm.id, memory_of(vm).memory_path)
    assert refused.value.code == "domain-off"


async def test_backups_before_in_and_after_a_hibernation_have_every_write(node: ExportHost) -> None:
    """``back_up`` compares each backup with what was written."""
    vm, snapshots = await node.create_vm(), node.drivers.snapshots
    await node.back_up(vm, "one")
    await node.write(vm, 0, "a")
    await snapshots.save_memory(vm.id, memory_of(vm).memory_path)
    await node.back_up(vm, "two", "one")
    await snapshots.create(SnapshotSpec(vm=vm.id, id="s", disks=vm.disks))
    assert await state(node) == (PowerState.STOPPED, "saved")  # another reason would discard the memory
    await snapshots.load_memory(memory_of(vm))
    await node.drivers.domains.start(vm.id, generation=1)
    await node.write(vm, 0, "b", MIB)
    (changes,) = await node.back_up(vm, "three", "two")
    assert changes is None or (MIB, MIB) in changes
