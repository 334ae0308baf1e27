"""Migrations in a cluster at feature level 2, and those that began there."""

from contextlib import closing

import pytest

from girginosvm import __version__
from girginosvm.core.errors import Conflict
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.storage.pool.commands import AddPool, RemovePool
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reconciler import MigrationReconciler
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportTargetReady
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import add_pool, create_cluster, create_vm, find_pool


@pytest.fixture
def engine():
    with closing(Engine(level=2)) as engine:
        create_cluster(engine, "n2")
        yield engine


def raise_level(engine):
    for node in (NODE, "n2"):
        engine.run(ReportRelease(node=node, release=__version__, level=3), node=node)
    engine.run(
        RaiseFeatureLevel(level=3, voters=(NODE,), reached=(NODE,), steps=engine.machine.pending_schema_steps(3))
    )


def new_pool(engine, name):
    engine.run(AddPool(name=name, path=f"/srv/{name}"))
    add_pool(engine, NODE, pool=name)
    return find_pool(engine, name)


def begin_migration(engine):
    vm = create_vm(engine, "web", node=NODE, disk_gb=10)["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    engine.run(MigrateVm(vm=vm, target="n2"))
    engine.run(ReportTargetReady(vm=vm, node="n2", generation=1, port=49152), node="n2")
    return vm


def booked_gb(engine):
    rows = engine.rows("SELECT node, booked_bytes >> 30 AS gb FROM pool_load ORDER BY node")
    return {row["node"]: row["gb"] for row in rows}


def test_migration_that_began_at_level_2_is_completed_with_its_bookings(engine):
    vm = begin_migration(engine)
    assert booked_gb(engine) == {NODE: 10, "n2": 10}
    raise_level(engine)
    assert engine.run(CompleteMigration(vm=vm, node=NODE, generation=1)) == {"accepted": True}
    assert booked_gb(engine) == {NODE: 0, "n2": 10}


def test_forced_stop_ends_a_migration_from_level_3_on_and_the_target_never_gets_the_vm(engine):
    vm = begin_migration(engine)
    with pytest.raises(Conflict, match="being moved"):
        engine.run(StopVm(vm=vm, force=True))
    raise_level(engine)
    engine.run(StopVm(vm=vm, force=True))
    assert engine.run(CompleteMigration(vm=vm, node=NODE, generation=1)) == {"accepted": False}
    assert booked_gb(engine) == {NODE: 10, "n2": 0}


async def test_move_into_a_removed_pool_delays_no_other_one_and_ends_at_level_3(engine, tmp_path):
    harness = ReconcilerHarness(engine, tmp_path)

    def state(operation):
        return harness.row("SELECT state FROM operation WHERE id = ?", operation)["state"]

    created = [create_vm(engine, name, node=NODE, start=False) for name in ("first", "second")]
    async with harness.run_reconcilers(VmReconciler(harness.context)):
        await harness.wait_for(lambda: all(state(each["operation"]) == "done" for each in created), "the VMs")
    pools = [new_pool(engine, name) for name in ("removed", "kept")]
    stuck, other = (engine.run(MigrateVm(vm=each["vm"], pool=pool)) for each, pool in zip(created, pools, strict=True))
    engine.run(RemovePool(pool=pools[0]))
    async with harness.run_reconcilers(MigrationReconciler(harness.context)):
        await harness.wait_for(lambda: harness.row("SELECT 1 FROM vm_disk WHERE pool = ?", pools[1]), "the other move")
        assert harness.row("SELECT vm FROM vm_migration") == {"vm": stuck["vm"]} != {"vm": other["vm"]}
        raise_level(engine)
        await harness.wait_for(lambda: state(stuck["operation"]) == "failed", "the end of the move", seconds=60)


async def test_target_that_has_lost_kvm_refuses_the_vm_itself(engine, tmp_path):
    target = ReconcilerHarness(engine, tmp_path, node="n2")
    target.context.settings.path().mkdir(parents=True)
    target.context.settings.path("had-kvm").touch()
    vm = create_vm(engine, "web", node=NODE)["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    operation = engine.run(MigrateVm(vm=vm, target="n2"))["operation"]
    async with target.run_reconcilers(MigrationReconciler(target.context)):
        sql = "SELECT * FROM operation WHERE id = ? AND state = 'failed'"
        assert "kvm-lost" in (await target.wait_for(lambda: target.row(sql, operation), "the refusal")).values()
