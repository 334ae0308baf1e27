"""While a pool is not mounted, nothing in it counts as deleted or as never created. All goes on when it is back."""

import pytest

from girginosvm.hypervisor.fake.pools import FakePlaces
from tests.simulation.walk.sequences import run_sequence, step

POOLS = pytest.mark.parametrize("place", [{"path": "/srv/data"}, {"volume_group": "vg0", "thin_pool": "tp0"}])


async def furnish(run, **place):
    """Add the pool "data", with the stopped VM "db" on h1."""
    await step(run, "AddPool", name="data", **place)
    await step(run, "wait", seconds=1)
    await step(run, "CreateVm", name="db", image="linux", node="h1", pool="data", start=False)


def report(run):
    (pool,) = run.cluster.list("ListPools", filter="name=data")
    return next(node for node in pool.nodes if node.node == "h1")


def last_problem(run, kind):
    return run.cluster.list("ListOperations", filter=f"kind={kind}", sort="-created_at")[0].problem


@POOLS
def test_unmounted_pool_gets_no_disks(place):
    async def sequence(run):
        await furnish(run, **place)
        await step(run, "CreateVm", name="far", image="linux", node="h2", pool="data")
        await run.do("unmount_pool", node="h1", pool="data", seconds=30)
        assert report(run).problem_code == "pool-unavailable"
        assert await run.do("CreateVm", name="new", image="linux", node="h1", pool="data")
        assert await run.do("AddDisk", vm="web", size_gb=1, pool="data")
        assert await run.do("MigrateVm", vm="far", target="h1")
        await step(run, "wait", seconds=0)
        await step(run, "MigrateVm", vm="far", target="h1")
        assert (report(run).problem, run.find_vm("far").node) == ("", "h1")

    run_sequence(sequence)


@POOLS
def test_migration_fails_if_the_pool_was_unmounted_after_its_last_report(place):
    async def sequence(run):
        await furnish(run, **place)
        await step(run, "CreateVm", name="far", image="linux", node="h2", pool="data")
        await run.do("unmount_pool", node="h1", pool="data", seconds=0)
        assert await run.do("MigrateVm", vm="far", target="h1") == ""
        await run.do("wait", seconds=30)
        assert (last_problem(run, "vm.migrate").code, run.find_vm("far").node) == ("pool-unavailable", "h2")

    run_sequence(sequence)


@POOLS
def test_purge_waits_for_the_pool(place):
    async def sequence(run):
        await furnish(run, **place)
        await run.do("unmount_pool", node="h1", pool="data", seconds=0)
        await run.do("DestroyVm", vm="db", purge=True)
        await run.do("wait", seconds=100)
        assert "deleted when its storage pool is back" in run.find_vm("db").problem.detail
        await run.settle()
        assert (run.find_vm("db"), run.cluster.list("ListDisks")) == (None, [])

    run_sequence(sequence)


@POOLS
def test_deletion_of_a_retained_disk_waits_for_the_pool(place):
    async def sequence(run):
        await furnish(run, **place)
        await run.do("unmount_pool", node="h1", pool="data", seconds=0)
        await run.do("DestroyVm", vm="db")
        await run.do("wait", seconds=10)
        await run.do("DeleteDisk", disk=run.cluster.list("ListDisks")[0].id)
        await run.do("wait", seconds=100)
        (disk,) = run.cluster.list("ListDisks")
        assert (disk.state, disk.problem) == ("deleting", last_problem(run, "disk.delete").detail)
        await run.settle()
        assert run.cluster.list("ListDisks") == []

    run_sequence(sequence)


@POOLS
def test_replaced_disk_is_used_once_it_is_accepted(place):
    async def sequence(run):
        await furnish(run, **place)
        assert await run.do("AcceptPool", pool="data", node="h1") == "pool-healthy"
        host = run.cluster.node("h1").host
        FakePlaces(host.state).replace_disk(host.path(place.get("path", "/dev/vg0")))
        await run.do("DestroyVm", vm="db", purge=True)
        await run.do("wait", seconds=100)
        assert run.find_vm("db")
        assert report(run).problem.endswith("girginosvm storage pool accept data --node h1")
        ids = {"pool": run.cluster.list("ListPools", filter="name=data")[0].id, "node": run.cluster.node("h1").id}
        preview = run.cluster.query("PreviewAcceptance", **ids)
        assert ([(disk.vm, disk.kind) for disk in preview.lost_unless_on_new_disk], preview.refused) == (
            [("db", "disk")],
            "",
        )
        await step(run, "AcceptPool", pool="data", node="h1")
        assert run.cluster.query("PreviewAcceptance", **ids).refused.endswith("(pool-healthy)")
        (event,) = run.cluster.list("ListEvents", filter="kind=pool.accept-asked")
        assert event.text == "the replaced disk of storage pool data on h1 was accepted"
        assert (run.find_vm("db"), report(run).problem, last_problem(run, "pool.accept")) == (None, "", None)
        await step(run, "CreateVm", name="new", image="linux", node="h1", pool="data")

    run_sequence(sequence)


def test_snapshot_stays_listed_while_its_memory_cannot_be_deleted():
    async def sequence(run):
        await step(run, "CreateSnapshot", vm="web", name="warm", memory=True)
        await run.do("unmount_pool", node="h1", pool="default", seconds=0)
        assert await run.do("DeleteSnapshot", vm="web", snapshot="warm") == ""
        await run.do("wait", seconds=30)
        assert [snapshot.name for snapshot in run.cluster.list("ListSnapshots", vm=run.find_vm("web").id)] == ["warm"]

    run_sequence(sequence)


def test_pool_that_is_added_again_needs_no_acceptance():
    """Fails if a pool that is removed and added again on another disk has a problem, or refuses a new VM."""

    async def sequence(run):
        await step(run, "AddPool", name="data", path="/srv/data")
        await step(run, "RemovePool", pool="data")
        host = run.cluster.node("h1").host
        FakePlaces(host.state).replace_disk(host.path("/srv/data"))
        await furnish(run, path="/srv/data")

    run_sequence(sequence)


WORK = {
    "CreateVm": {"name": "new", "image": "linux", "node": "h1", "pool": "data"},
    "AddDisk": {"vm": "db", "size_gb": 1},
    "RebuildVm": {"vm": "db", "confirm": True, "purge": True},
    "CloneVm": {"vm": "db", "name": "new"},
    "MigrateVm": {"vm": "db", "target": "h2"},
    "PrepareVm": {"vm": "db"},
    "CreateSnapshot": {"vm": "db", "name": "warm", "memory": True},
}


@pytest.mark.parametrize("call", range(1, 5))
@pytest.mark.parametrize("command", WORK)
def test_work_leaves_nothing_behind_whenever_the_pool_goes_away(command, call):
    async def sequence(run):
        await furnish(run, path="/srv/data")
        await step(run, "StartVm", vm="db")
        state = run.cluster.node("h1").host.state
        last_call = state.calls + call
        assert await run.do(command, **WORK[command]) == ""
        for _ in range(500):
            if state.calls < last_call:
                await run.do("wait", seconds=0.01)
        await run.do("crash_agent", node="h1")
        await run.do("unmount_pool", node="h1", pool="data", seconds=30)
        if command == "CreateVm":  # it may have its disk already
            await run.do("DestroyVm", vm="new", force=True)
            await run.do("wait", seconds=30)

    run_sequence(sequence)


@pytest.mark.parametrize(("command", "fields"), [("CreateSnapshot", {"name": "first"}), ("CloneVm", {"name": "copy"})])
def test_snapshot_that_was_never_begun_is_not_listed_as_left_over(command, fields):
    async def sequence(run):
        await furnish(run, path="/srv/data")
        await run.do("unmount_pool", node="h1", pool="data", seconds=0)
        assert await run.do(command, vm="db", **fields) == ""
        await run.do("wait", seconds=30)
        assert run.cluster.list("ListOperations", filter="state=failed")
        assert run.cluster.list("ListSnapshots", vm=run.find_vm("db").id) == []

    run_sequence(sequence)
