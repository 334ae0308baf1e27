"""VMs on Ceph, NFS and a LUN move without a copy, and have backups, imports and customers as others do."""

from __future__ import annotations

import asyncio
import inspect
from unittest.mock import patch

import pytest

from girginosvm.core.errors import HostError
from tests.simulation.walk.imports import SOURCE
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up
from tests.simulation.walk.test_migrations import failure, held, until

_WITH_SNAPSHOTS = ["ceph", pytest.param("nfs", marks=pytest.mark.soak)]
each_pool = pytest.mark.parametrize("pool", [*_WITH_SNAPSHOTS, pytest.param("lun", marks=pytest.mark.soak)])
each_pool_with_snapshots = pytest.mark.parametrize("pool", _WITH_SNAPSHOTS)


def with_shared_vm(sequence):
    """Make a test of ``sequence(run, pool, ...)``, which begins with three nodes and the VM "db" on h1 in that pool."""

    def test(pool, **parameters):
        async def prepared(run):
            await step(run, "add_shared_pools")
            if pool == "lun":
                await step(run, "add_lun_pool")
            await step(run, "CreateVm", name="db", image="linux", node="h1", pool=pool, disk_gb=10)
            await sequence(run, pool, **parameters)

        run_sequence(prepared, node_count=3)

    test.__signature__ = inspect.Signature(list(inspect.signature(sequence).parameters.values())[1:])
    return test


def volumes(run):
    return dict(run.world.storage.section("volumes"))


def contents(run, name="db"):
    vm = run.find_vm(name)
    return [run.cluster.node(vm.node).host.read(disk.path) for disk in vm.disks]


def failed(run):
    return [(each.kind, each.problem.code) for each in run.cluster.list("ListOperations", filter="state=failed")]


@each_pool
@with_shared_vm
async def test_vm_moves_without_a_copy_or_its_image_although_its_pool_has_no_room_for_one(run, pool):
    available_bytes = next(
        min(vars(each.available_bytes).values()) for each in run.cluster.list("ListPools") if each.name == pool
    )
    await step(run, "GrowDisk", vm="db", size_gb=available_bytes >> 30)
    before = volumes(run)
    await step(run, "MigrateVm", vm="db", target="h2")
    await step(run, "StopVm", vm="db", force=True)
    await step(run, "MigrateVm", vm="db", target="h3")
    assert (run.find_vm("db").node, volumes(run), failed(run)) == ("h3", before, [])
    assert [copy.node for copy in run.cluster.list("ListImages")[0].copies] == ["h1"]


@each_pool
@with_shared_vm
async def test_failed_migration_leaves_the_disk(run, pool):
    before = volumes(run)
    with held(run, "h1", "migrations.send", HostError("libvirt-refused", "the link is down")) as calls:
        assert await run.do("MigrateVm", vm="db", target="h2") == ""
        await until(run, lambda: calls)
    await failure(run)
    await run.settle()
    assert (run.find_vm("db").node, volumes(run)) == ("h1", before)


@pytest.mark.soak
@each_pool_with_snapshots
@with_shared_vm
async def test_former_and_retained_disks_are_used_from_another_node(run, pool):
    saved = contents(run)
    await step(run, "CreateSnapshot", vm="db", name="first")
    await step(run, "RebuildVm", vm="db", confirm=True, purge=True)
    await step(run, "MigrateVm", vm="db", target="h2")
    await step(run, "StopVm", vm="db", force=True)
    await step(run, "RevertSnapshot", vm="db", snapshot="first")
    await step(run, "DestroyVm", vm="db")
    (disk,) = run.cluster.list("ListDisks")
    await step(run, "StopVm", vm="web", force=True)
    await step(run, "AttachDisk", vm="web", disk=disk.id)
    assert (contents(run, "web")[1:], failed(run)) == (saved, [])


@each_pool
@with_shared_vm
async def test_prepared_vm_gets_no_disk_outside_its_fence(run, pool):
    await step(run, "PrepareVm", vm="db")
    await step(run, "PrepareVm", vm="web")
    assert await run.do("AddDisk", vm="db", size_gb=1, pool="default") == "disk-unsupported"
    assert await run.do("AddDisk", vm="web", size_gb=1, pool=pool) == "disk-unsupported"


@pytest.mark.soak
@each_pool
@with_shared_vm
async def test_backup_is_restored_in_each_way(run, pool):
    await step(run, "add_destination", name="nas")
    await step(run, "PrepareVm", vm="db")
    await step(run, "MigrateVm", vm="db", target="h2")
    saved = await back_up(run, "db")
    backup = run.cluster.list("ListVmBackups")[0].id
    await step(run, "RestoreBackup", backup=backup, name="copy", start=False)
    assert (contents(run, "copy"), run.find_vm("copy").disks[0].pool) == ([saved.disks["disk0.raw"]], pool)
    assert await run.do("RestoreBackup", backup=backup, replace=True, pool="default") == "disk-unsupported"
    await step(run, "RestoreBackup", backup=backup, replace=True)
    await step(run, "VerifyVmBackup", backup=backup, boot=True)
    assert await run.do("RestoreBackup", backup=backup, name="early", live=True, pool="ceph") == "live-restore-refused"
    await step(run, "ArmHa")
    assert failed(run) == []
    await run.do("wait", seconds=15)  # for the first lease after the migration
    (protection,) = (each for each in run.cluster.list("ListProtections") if each.vm == "db")
    assert protection.state == "protected", protection.detail
    await step(run, "cause_failover", vm="db")
    assert run.find_vm("db").node == protection.standby


@pytest.mark.soak
@each_pool
@with_shared_vm
async def test_vm_is_imported(run, pool):
    await step(run, "StartImport", **SOURCE, name="old", pool=pool)
    assert ({disk.pool for disk in run.find_vm("old").disks}, failed(run)) == ({pool}, [])


@pytest.mark.soak
@each_pool
@with_shared_vm
async def test_end_of_a_customer_deletes_its_shared_disks_without_the_node_that_has_retained_them(run, pool):
    assert await run.do("CreateCustomer", name="acme", email="ops@acme.io") == ""
    await step(run, "ChangeVm", vm="db", project="acme")
    await step(run, "DestroyVm", vm="db", force=True)
    await run.do("wait", seconds=70)  # until h1 has given up a volume on a LUN
    await run.do("cut_power", node="h1", seconds=40)
    assert await run.do("EndCustomer", customer="acme") == ""
    await until(run, lambda: not run.cluster.list("ListOperations", filter="state=running"), 120)
    assert (volumes(run), failed(run)) == ({}, [])


@pytest.mark.parametrize("pause_s", [pytest.param(0.2, marks=pytest.mark.soak), 2])
@each_pool_with_snapshots
@with_shared_vm
async def test_vm_migrates_right_after_a_snapshot_with_memory(run, pool, pause_s):
    """The report of the pause is in the log when the guest continues, or is still on its way."""
    node, vm = run.cluster.node("h1"), run.find_vm("db")
    create, propose = node.host.snapshots.create, node.context.propose

    async def create_in_a_pause(*arguments):
        consistency = await create(*arguments)
        node.host.domains.pause(vm.id)
        await asyncio.sleep(pause_s)
        await node.host.domains.start(vm.id, generation=vm.generation)
        return consistency

    async def report_slowly(command):
        await asyncio.sleep(0.5 if type(command).__name__ == "ReportVm" else 0)
        return await propose(command)

    with (
        patch.object(node.host.snapshots, "create", create_in_a_pause),
        patch.object(node.context, "propose", report_slowly),
    ):
        assert await run.do("CreateSnapshot", vm="db", name="first", memory=True) == ""
        await until(run, lambda: not run.cluster.list("ListOperations", filter="state=running"))
        await asyncio.sleep(0.4)
        assert await run.do("MigrateVm", vm="db", target="h2") == ""
