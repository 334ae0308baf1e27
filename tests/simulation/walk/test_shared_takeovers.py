"""A VM on Ceph or NFS outlasts its host with all its data, and that host does nothing to it when it returns."""

from __future__ import annotations

import asyncio
from unittest.mock import patch

import pytest

from tests.simulation.walk.isolated_node import IsolatedNode, copy_database
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import back_up
from tests.simulation.walk.test_migrations import until
from tests.simulation.walk.test_shared_pools import contents, each_pool, failed, volumes, with_shared_vm


@pytest.fixture
def own_databases():
    with patch("tests.simulation.walk.cluster.Node", IsolatedNode):
        yield


async def recover(run, **fields):
    """Recover "db" from h1, and wait until it runs. h1 stays off."""
    await run.do("cut_power", node="h1", seconds=8)
    assert await run.do("RecoverVm", vm="db", node="h2", **fields) == ""
    await until(run, lambda: run.find_vm("db").id in run.cluster.node("h2").host.running_vms(), 200)


@each_pool
@with_shared_vm
async def test_vm_is_recovered_without_a_backup_with_its_writes_snapshots_and_tpm(run, pool):
    await step(run, "StopVm", vm="db", force=True)
    await step(run, "ChangeVm", vm="db", firmware="uefi", tpm=True)
    await step(run, "StartVm", vm="db")
    if has_snapshots := pool != "lun":
        await step(run, "CreateSnapshot", vm="db", name="first")
    vm, written = run.find_vm("db").id, contents(run)
    tpm = run.cluster.node("h1").host.state.section("tpms")[vm]
    await recover(run)
    assert (contents(run), run.cluster.node("h2").host.state.section("tpms")[vm]) == (written, tpm)
    await run.settle()
    if has_snapshots:
        await step(run, "RevertSnapshot", vm="db", snapshot="first")
    assert (run.cluster.list("ListDisks"), failed(run)) == ([], [])


@pytest.mark.parametrize("pool", ["ceph"])
@with_shared_vm
async def test_clone_keeps_its_uefi_variables_and_tpm_when_its_host_fails_at_its_first_start(run, pool):
    await step(run, "StopVm", vm="db", force=True)
    await step(run, "ChangeVm", vm="db", firmware="uefi", tpm=True)
    await step(run, "StartVm", vm="db")

    def states(node, name):
        host, vm = run.cluster.node(node).host, run.find_vm(name).id
        return [host.state.section(section)[vm] for section in ("uefi_variables", "tpms")]

    assert await run.do("CloneVm", vm="db", name="copy", start=True) == ""
    while run.find_vm("copy").id not in run.cluster.node("h1").host.running_vms():  # noqa: ASYNC110 - virtual time
        await asyncio.sleep(0.01)
    await run.do("cut_power", node="h1", seconds=8)
    assert await run.do("RecoverVm", vm="copy", node="h2") == ""
    await until(run, lambda: run.find_vm("copy").id in run.cluster.node("h2").host.running_vms(), 200)
    assert states("h2", "copy") == states("h1", "db")


@pytest.mark.parametrize("pool", ["default"])
@with_shared_vm
async def test_vm_keeps_its_uefi_variables_when_its_host_fails_right_after_the_move_into_a_shared_pool(run, pool):
    await step(run, "StopVm", vm="db", force=True)
    await step(run, "ChangeVm", vm="db", firmware="uefi", tpm=True)
    await step(run, "StartVm", vm="db")
    vm, hosts = run.find_vm("db").id, [run.cluster.node(name).host for name in ("h1", "h2")]
    assert await run.do("MoveDisk", vm="db", number=0, pool="ceph") == ""
    while run.find_vm("db").disks[0].pool != "ceph":  # noqa: ASYNC110 - virtual time
        await asyncio.sleep(0.01)
    await recover(run)
    for section in ("uefi_variables", "tpms"):
        assert hosts[1].state.section(section)[vm] == hosts[0].state.section(section)[vm] != "new"


@pytest.mark.soak
@each_pool
@with_shared_vm
async def test_vm_with_a_local_disk_comes_only_from_a_named_backup_and_its_shared_disk_is_retained(run, pool):
    await step(run, "add_destination", name="nas")
    await step(run, "AddDisk", vm="db", size_gb=1, pool="default")
    await back_up(run, "db")
    written = contents(run)[0]
    await run.do("cut_power", node="h1", seconds=8)
    assert await run.do("RecoverVm", vm="db") == "disk-unsupported"
    await recover(run, backup=run.cluster.list("ListVmBackups")[0].id, live=False)
    (disk,) = (each for each in run.cluster.list("ListDisks") if each.shared)
    assert run.cluster.host_with(disk).read(disk.path) == written


# Each request, with the call of the driver after which its host fails, and how its operation has to end.
WORK = {
    "new disk": ("AddDisk", {"size_gb": 1}, "devices.update", "done"),
    "larger disk": ("GrowDisk", {"size_gb": 20}, "devices.grow_disk", "done"),
    "deletion of a snapshot": ("DeleteSnapshot", {"snapshot": "first"}, "snapshots.delete", "done"),
    "snapshot": ("CreateSnapshot", {"name": "second", "memory": True}, "snapshots.create", "failed"),
    "clone": ("CloneVm", {"name": "copy"}, "snapshots.export", "failed"),
    "rebuild": ("RebuildVm", {"confirm": True}, "volumes.ensure", "failed"),
    "migration to a third node": ("MigrateVm", {"target": "h3"}, "migrations.send", "failed"),
    "migration to the same node": ("MigrateVm", {"target": "h2"}, "migrations.send", "failed"),
    "move to a local pool": ("MigrateVm", {"pool": "default"}, "migrations.copy_disks", "failed"),
}


@pytest.mark.parametrize(
    ("pool", "work"),
    [
        pytest.param(pool, work, marks=() if (pool, work) == ("ceph", "new disk") else pytest.mark.soak)
        for pool in ("ceph", "nfs", "lun")
        for work in WORK
        if pool != "lun" or not WORK[work][2].startswith("snapshots.")  # a LUN has no snapshots
    ],
)
@with_shared_vm
async def test_host_fails_just_before_it_reports_its_work(run, pool, work):
    action, fields, call, state = WORK[work]
    if pool != "lun":
        await step(run, "CreateSnapshot", vm="db", name="first")
    name, method = call.split(".")
    driver, is_done = getattr(run.cluster.node("h1").host, name), asyncio.Event()
    original = getattr(driver, method)

    async def never_returns(*arguments):
        await original(*arguments)
        is_done.set()
        await asyncio.Event().wait()

    with patch.object(driver, method, never_returns):
        assert await run.do(action, vm="db", **fields) == ""
        operation = run.cluster.list("ListOperations")[-1].id
        await asyncio.wait_for(is_done.wait(), 30)
    await recover(run)
    await run.settle()
    assert run.cluster.query("ShowOperation", operation=operation).state == state


@pytest.mark.usefixtures("own_databases")
@pytest.mark.parametrize("pool", ["nfs"])  # Ceph itself refuses to delete a disk that is open
@with_shared_vm
async def test_host_whose_database_has_a_deletion_that_was_taken_back_deletes_nothing(run, pool):
    old = run.cluster.node("h1")
    await step(run, "StopVm", vm="db", force=True)
    before = volumes(run)
    old.isolate()
    await asyncio.sleep(10)
    assert await run.do("DestroyVm", vm="db", purge=True) == ""
    with_deletion = copy_database(run.cluster)
    assert await run.do("StartVm", vm="db") == ""
    assert await run.do("RecoverVm", vm="db", node="h2") == ""
    old.own_database = with_deletion
    await asyncio.sleep(60)
    assert volumes(run) == before
    old.catch_up()
