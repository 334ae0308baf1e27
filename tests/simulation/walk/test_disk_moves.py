"""A single disk moves to another pool. The invariants of the walk check contents, volumes and bookings."""

import pytest

from tests.simulation.walk import drivers
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_migrations import add_data_disk, failure, held, until


def pools(run):
    return [disk.pool for disk in run.find_vm("web").disks]


def test_disk_moves_between_directory_and_lvm_and_the_other_one_stays():
    async def sequence(run):
        await add_data_disk(run)
        await step(run, "AddPool", name="lvm", volume_group="vg0")
        first = run.find_vm("web").disks[0]
        await step(run, "MoveDisk", vm="web", number=1, pool="lvm")
        assert (pools(run), run.find_vm("web").state) == (["default", "lvm"], "running")
        await step(run, "StopVm", vm="web")
        await step(run, "MoveDisk", vm="web", number=1, pool="big")
        assert (pools(run), run.find_vm("web").disks[0]) == (["default", "big"], first)
        for node, pool in (("h2", "lvm"), ("h1", "big")):
            await step(run, "MigrateVm", vm="web", target=node, pool=pool)
            assert (run.find_vm("web").node, pools(run)) == (node, [pool, pool])

    run_sequence(sequence)


def test_wrong_or_cancelled_move_changes_nothing():
    async def sequence(run):
        await add_data_disk(run)
        assert await run.do("MoveDisk", vm="web", number=2, pool="big") == "disk-missing"
        assert await run.do("MoveDisk", vm="web", pool="default") == "same-pool"
        with held(run, "h1", "migrations.copy_disks") as calls:
            await run.do("MoveDisk", vm="web", number=1, pool="big")
            await until(run, lambda: calls)
            assert await run.do("MoveDisk", vm="web", pool="big") == "vm-migrating"
            assert await run.do("RemovePool", pool="big") == "pool-in-use"
            await run.do("CancelMigration", vm="web")
            assert (await failure(run)).code == "migration-cancelled"
        await run.settle()
        await step(run, "PrepareVm", vm="web")
        assert await run.do("MoveDisk", vm="web", pool="big") == "replica-exists"
        assert pools(run) == ["default", "default"]

    run_sequence(sequence)


@pytest.mark.parametrize("fault", ["failing", "fatal"])
def test_fault_at_each_call_of_the_host_leaves_the_old_disk_or_the_new_one(fault, monkeypatch):
    """The calls of the network's reconcilers, which run meanwhile, do not count: all faults could hit them."""
    monkeypatch.setattr(drivers, "_REPEATED", (*drivers._REPEATED, "filter.", "connections."))

    async def sequence(run):
        await add_data_disk(run)
        state, has_moved = run.cluster.node("h1").host.state, set()
        for call in range(1, 8):
            pool = "big" if pools(run)[1] == "default" else "default"
            getattr(state, fault).add(state.calls + call)
            assert await run.do("MoveDisk", vm="web", number=1, pool=pool) == ""
            await run.do("wait", seconds=15)
            await run.settle()
            getattr(state, fault).clear()
            assert (pools(run)[0], run.find_vm("web").state) == ("default", "running")
            has_moved.add(pools(run)[1] == pool)
        assert has_moved == ({True} if fault == "fatal" else {False, True})

    run_sequence(sequence)
