"""A kind of storage that all nodes reach needs no line outside its module to create, migrate and back up a VM.

The invariants of the walk expect each disk on one host, so these tests compare the disks themselves.
"""

import asyncio
import inspect

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import GIB
from tests.simulation.walk.invariants import running_operations
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_migrations import failure, held, until
from tests.support.shared_kinds import BLOCKS, blocks_on


def with_shared_vm(sequence):
    """Make a test of ``sequence(run, volumes, ...)``, which begins with the VM "db" on h1, in the pool "blocks"."""

    def test(**parameters):
        async def prepared(run):
            await step(run, "add_destination", name="nas")
            with blocks_on(node.host for node in run.cluster.nodes) as volumes:
                await finish(run, "AddPool", name="blocks", path="/blocks/vms")
                await finish(run, "CreateVm", name="db", image="linux", node="h1", pool="blocks", disk_gb=600)
                write(run, "written on h1")
                await sequence(run, volumes, **parameters)

        run_sequence(prepared, settles=False)

    test.__signature__ = inspect.Signature(list(inspect.signature(sequence).parameters.values())[2:])
    return test


async def finish(run, action, /, **fields):
    """Carry out a request, and give the nodes the time to delete what it has left."""
    assert await run.do(action, **fields) == "", run.history[-1]
    await until(run, lambda: not running_operations(run.cluster), 120)
    assert run.cluster.list("ListOperations")[-1].state == "done"
    await asyncio.sleep(30)
    assert run.cluster.engine.rows("SELECT * FROM vm_leftover") == []


def write(run, text, number=0):
    vm = run.find_vm("db")
    run.cluster.node(vm.node).host.write(vm.disks[number].path, text)


def place(run):
    """The node of the VM, and what that reads from each disk."""
    vm = run.find_vm("db")
    return vm.node, [run.cluster.node(vm.node).host.read(disk.path) for disk in vm.disks]


@with_shared_vm
async def test_pool_is_listed_with_its_kind_and_has_the_disk_in_its_format(run, volumes):
    assert [pool.name for pool in run.cluster.list("ListPools", filter=f"kind={BLOCKS.name}")] == ["blocks"]
    assert volumes == {f"/blocks/vms/{run.find_vm('db').id}-0": 600 * GIB}
    assert await run.do("CreateSnapshot", vm="db", name="first") == "snapshot-unsupported"


@pytest.mark.parametrize("is_running", [True, False])
@with_shared_vm
async def test_vm_moves_without_a_copy_and_needs_no_space(run, volumes, is_running):
    await finish(run, "CreateVm", name="other", image="linux", node="h2", pool="blocks", disk_gb=600)
    if not is_running:
        await finish(run, "StopVm", vm="db", force=True)
    before = dict(volumes)
    for node in ("h2", "h1"):
        await finish(run, "MigrateVm", vm="db", target=node)
        assert (place(run), volumes) == ((node, ["written on h1"]), before)
        assert (run.find_vm("db").id in run.cluster.node(node).host.running_vms()) == is_running


@with_shared_vm
async def test_failed_migration_leaves_the_disk(run, volumes):
    before = dict(volumes)
    with held(run, "h1", "migrations.send", HostError("libvirt-refused", "the link is down")) as calls:
        assert await run.do("MigrateVm", vm="db", target="h2") == ""
        await until(run, lambda: calls)
    await failure(run)
    await until(run, lambda: not run.cluster.engine.rows("SELECT * FROM vm_leftover"))
    assert (place(run), volumes) == (("h1", ["written on h1"]), before)


@with_shared_vm
async def test_only_the_local_disk_of_a_vm_is_copied(run, volumes):
    await finish(run, "AddDisk", vm="db", size_gb=5, pool="default")
    write(run, "local", 1)
    shared, local = (disk.path for disk in run.find_vm("db").disks)
    await finish(run, "MigrateVm", vm="db", target="h2")
    assert (place(run), list(volumes)) == (("h2", ["written on h1", "local"]), [shared])
    assert run.cluster.node("h1").host.read(local) is None


@with_shared_vm
async def test_vm_moves_to_a_local_pool_and_back(run, volumes):
    await finish(run, "MigrateVm", vm="db", target="h2", pool="default")
    assert (place(run), volumes) == (("h2", ["written on h1"]), {})
    await finish(run, "MigrateVm", vm="db", target="h1", pool="blocks")
    assert (place(run), list(volumes)) == (("h1", ["written on h1"]), [run.find_vm("db").disks[0].path])


@with_shared_vm
async def test_backup_after_a_migration_has_the_last_write(run, volumes):
    await finish(run, "MigrateVm", vm="db", target="h2")
    write(run, "written on h2")
    await finish(run, "RunVmBackup", vm="db")
    (backup,) = run.cluster.list("ListVmBackups")
    assert [saved.disks for saved in run.world.archive.saved(backup.id)] == [{"disk0.raw": "written on h2"}]
    await finish(run, "DestroyVm", vm="db", force=True, purge=True)
    assert volumes == {}
