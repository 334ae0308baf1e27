"""A lost VM does not return with a shared disk that is old or incomplete, or without one that its backup has."""

import asyncio

import pytest

from tests.simulation.walk.pool_requests import ask, create_pool
from tests.simulation.walk.restore import back_up, restore_without_h2
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up as back_up_vm
from tests.simulation.walk.test_intact_disks import LAST, contents, prepare, restore_all, write
from tests.simulation.walk.test_shared_pool_owners import stored


@pytest.fixture(autouse=True)
def _nodes_send_no_heartbeats(monkeypatch):
    monkeypatch.setattr("girginosvm.features.cluster.node.placement.REPORT_TIMEOUT_MS", 10**9)


async def lose_h2_during_a_restore(run, **fields):
    """h2 goes off when it has created the new disk, and no node can take its VM. Returns the path of that disk."""
    before = stored(run)
    assert await run.do("RestoreBackup", backup=run.cluster.list("ListVmBackups")[0].id, **fields) == ""
    while stored(run) == before:  # noqa: ASYNC110 - the fake servers have no events
        await asyncio.sleep(0.01)
    await run.do("cut_power", node="h2", seconds=7)
    assert await run.do("CordonNode", node="h1") == ""
    assert await run.do("RemoveMember", member="h2", lost=True) == ""
    assert await run.do("UncordonNode", node="h1") == ""
    await run.do("wait", seconds=130)
    (path,) = stored(run) - before
    return path


def test_unfinished_replacement_is_not_preferred_to_the_disk_that_was_retained_with_the_lost_node():
    async def sequence(run):
        await prepare(run, "ceph")
        write(run)
        unfinished = await lose_h2_during_a_restore(run, replace=True)
        assert await restore_all(run) == ["disks-intact"]
        await ask(run, "RetainOrphan", path=unfinished)
        assert await restore_all(run) == []
        assert contents(run) == [LAST]

    run_sequence(sequence, settles=False)


def test_vm_whose_restore_was_lost_with_its_node_comes_from_its_backup_again():
    async def sequence(run):
        await prepare(run, "ceph")
        await step(run, "DestroyVm", vm="db", force=True, purge=True)
        await run.do("wait", seconds=70)
        unfinished = await lose_h2_during_a_restore(run, node="h2")
        assert await run.do("RestoreBackup", backup=run.cluster.list("ListVmBackups")[0].id) == ""
        await run.do("wait", seconds=40)
        assert run.find_vm("db").disks[0].path != unfinished

    run_sequence(sequence, settles=False)


def test_vm_does_not_start_without_its_disk_in_a_pool_that_is_replaced():
    async def sequence(run):
        await prepare(run, "ceph")
        await create_pool(run, "nfs")
        await step(run, "AddDisk", vm="db", size_gb=1, pool="nfs")
        await back_up_vm(run, "db")
        await restore_without_h2(run, back_up(run), "ceph")
        assert await restore_all(run, pools=["nfs=default"]) == ["disks-intact"]
        assert await restore_all(run, pools=["nfs=default"], despite_disks=True) == []
        assert len(run.find_vm("db").disks) == 2

    run_sequence(sequence, settles=False)
