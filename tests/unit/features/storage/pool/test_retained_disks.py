"""Disks retained from deleted VMs: where their files are, and how they are deleted or forgotten."""

from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import Conflict, HostError, InUse, SafetyCheckFailed
from girginosvm.core.host.host_types import DiskSpec, ObservedDomain, PowerState
from girginosvm.core.parsing.units import GIB
from girginosvm.features.cluster.operation.queries import ListOperations
from girginosvm.features.storage.image.commands import RemoveImage
from girginosvm.features.storage.image.queries import ListImages, ShowImage
from girginosvm.features.storage.pool.commands import DeleteDisk, ForgetDisk
from girginosvm.features.storage.pool.queries import ListDisks, ListPools
from girginosvm.features.storage.pool.reconciler import StorageReconciler
from girginosvm.features.storage.pool.responses import RetainedDisk
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.reports import ReportUnmanagedVms, ReportVm
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import add_node, add_pool, create_cluster, create_vm


def create_retained_disk(engine: Engine, name: str = "web", **fields: Any) -> RetainedDisk:
    """The disk of a VM that was destroyed."""
    vm = create_vm(engine, name, **fields)
    engine.run(DestroyVm(vm=vm["vm"], force=True))
    engine.run(ReportVm(vm=vm["vm"], node=vm["node"], state="gone", observed_generation=2), node=vm["node"])
    (disk,) = ListDisks(filter=f"vm={name}").fetch(engine.reader).items
    return disk


def test_forgotten_disk_keeps_its_file_on_its_node(engine: Engine) -> None:
    create_cluster(engine, "n2")
    disk = create_retained_disk(engine, node="n2")
    assert (disk.node, disk.state) == ("n2", "retained")
    result = engine.run(ForgetDisk(disk=disk.id))
    assert result == {"disk": disk.id, "path": disk.path, "node": "n2", "file": "kept"}


async def test_node_deletes_the_file_of_a_deleted_disk(engine: Engine, tmp_path: Path) -> None:
    engine.furnish()
    harness = ReconcilerHarness(engine, tmp_path)
    disk = create_retained_disk(engine)
    file = harness.context.host_path(disk.path)
    with harness.host.state.edit("volumes") as volumes:
        volumes[file] = GIB
    async with harness.run_reconcilers(StorageReconciler(harness.context)):
        result = harness.run(DeleteDisk(disk=disk.id))
        assert (result["node"], result["file"]) == ("h1", "deleted")
        await harness.wait_for(lambda: ListDisks().fetch(engine.reader).items == [], "off the list")
    assert file not in harness.host.state.section("volumes")
    (operation,) = ListOperations(filter="kind=disk.delete").fetch(engine.reader).items
    assert (operation.state, operation.node) == ("done", "h1")


async def test_disk_in_use_by_another_vm_is_not_deleted(engine: Engine, tmp_path: Path) -> None:
    """An unmanaged VM was made with it."""
    engine.furnish()
    harness, disk = ReconcilerHarness(engine, tmp_path), create_retained_disk(engine)
    file = harness.context.host_path(disk.path)
    domain = ObservedDomain(
        id="d", name="rescued", managed=False, power=PowerState.RUNNING, disks=(DiskSpec(file, "qcow2", "vda"),)
    )

    async def observe() -> tuple[ObservedDomain, ...]:
        return (domain,)

    async def remove(path: str) -> None:
        raise AssertionError(path)

    harness.host.domains.observe = observe  # type: ignore[method-assign]
    harness.host.volumes.remove = remove  # type: ignore[method-assign]
    async with harness.run_reconcilers(StorageReconciler(harness.context)):
        harness.run(DeleteDisk(disk=disk.id))
        await harness.wait_for(lambda: harness.row("SELECT 1 FROM operation WHERE problem LIKE '%rescued%'"), "refused")
    assert [one.state for one in ListDisks().fetch(engine.reader).items] == ["retained"]


async def test_no_disk_is_deleted_while_the_disks_of_a_domain_are_unknown(engine: Engine, tmp_path: Path) -> None:
    engine.furnish()
    harness, disk = ReconcilerHarness(engine, tmp_path), create_retained_disk(engine)
    file = harness.context.host_path(disk.path)
    with harness.host.state.edit("volumes") as volumes:
        volumes[file] = GIB
    domain = ObservedDomain(id="d", name="rescued", managed=False, power=PowerState.UNKNOWN)
    FakeDomains(harness.host.state).add_domain(domain)
    engine.run(DeleteDisk(disk=disk.id))
    with pytest.raises(HostError, match="does not describe rescued"):
        await run_round(StorageReconciler(harness.context))
    assert file in harness.host.state.section("volumes")


async def test_failed_deletion_can_be_requested_again(engine: Engine, tmp_path: Path) -> None:
    """Fails if the host's error does not fail the first deletion, or if a second request is refused or does not remove
    the disk within 10 s."""
    engine.furnish()
    harness, disk = ReconcilerHarness(engine, tmp_path), create_retained_disk(engine)
    errors = [HostError("volume-failed", "Input/output error")]

    async def remove(path: str) -> None:
        if errors:
            raise errors.pop()

    harness.host.volumes.remove = remove  # type: ignore[method-assign]
    async with harness.run_reconcilers(StorageReconciler(harness.context)):
        harness.run(DeleteDisk(disk=disk.id))
        await harness.wait_for(
            lambda: harness.row("SELECT 1 FROM operation WHERE problem_code = 'volume-failed'"), "failed"
        )
        harness.run(DeleteDisk(disk=disk.id))
        await harness.wait_for(lambda: ListDisks().fetch(engine.reader).items == [], "deleted")


def test_disk_being_deleted_cannot_be_deleted_or_forgotten(engine: Engine) -> None:
    engine.furnish()
    disk = create_retained_disk(engine)
    engine.run(DeleteDisk(disk=disk.id))
    assert [one.state for one in ListDisks().fetch(engine.reader).items] == ["deleting"]
    for command in (DeleteDisk(disk=disk.id), ForgetDisk(disk=disk.id)):
        with pytest.raises(Conflict, match="already being deleted on h1"):
            engine.run(command)


def test_disk_outside_pools_is_not_deleted(engine: Engine) -> None:
    engine.furnish()
    vm = "00000000-0000-4000-8000-000000000001"
    domain = ObservedDomain(
        id=vm,
        name="mail",
        managed=False,
        power=PowerState.STOPPED,
        vcpu=1,
        memory_bytes=GIB,
        disks=(DiskSpec("/srv/mail.qcow2", "qcow2", "vda"),),
    )
    engine.run(ReportUnmanagedVms(node=NODE, domains=(domain,)))
    engine.run(AdoptVm(vm=vm))
    engine.run(DestroyVm(vm=vm, force=True))
    engine.run(ReportVm(vm=vm, node=NODE, state="gone", observed_generation=2))
    (disk,) = ListDisks().fetch(engine.reader).items
    with pytest.raises(SafetyCheckFailed, match="outside all storage pools"):
        engine.run(DeleteDisk(disk=disk.id))
    assert engine.run(ForgetDisk(disk=disk.id))["file"] == "kept"


def test_image_counts_its_vms_and_retained_disks(engine: Engine) -> None:
    image = engine.furnish()
    create_vm(engine, "a")
    create_vm(engine, "copied", full_copy=True)
    create_retained_disk(engine, "gone")
    (listed,) = ListImages().fetch(engine.reader).items
    assert (listed.vms, listed.retained_disks) == (1, 1)
    assert ShowImage(image=image).fetch(engine.reader) == listed
    assert ListImages(filter="vms=0").fetch(engine.reader).items == []
    with pytest.raises(InUse) as refusal:
        engine.run(RemoveImage(image=image))
    assert "retained" in refusal.value.detail
    assert "the disks of these VMs are linked clones of it" in refusal.value.detail


def test_pool_shows_available_space_by_node(engine: Engine) -> None:
    engine.furnish(free_gb=100)
    add_node(engine, "n2")
    add_pool(engine, "n2", free_gb=50)
    create_vm(engine, "a", node=NODE, disk_gb=60)
    (pool,) = ListPools().fetch(engine.reader).items
    assert pool.available_bytes == {"h1": 35 * GIB, "n2": 95 * GIB // 2}
    assert pool.largest_disk_bytes == 95 * GIB // 2
    add_pool(engine, "n2", free_gb=50, problem="read-only file system")
    (pool,) = ListPools().fetch(engine.reader).items
    assert (pool.available_bytes["n2"], pool.largest_disk_bytes) == (0, 35 * GIB)


def test_largest_disk_can_be_created(engine: Engine) -> None:
    engine.furnish(free_gb=100)
    (pool,) = ListPools().fetch(engine.reader).items
    with pytest.raises(Conflict):
        create_vm(engine, "a", disk_gb=pool.largest_disk_bytes // GIB + 1)
    create_vm(engine, "a", disk_gb=pool.largest_disk_bytes // GIB)
