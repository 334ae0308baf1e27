"""The space of a snapshot is booked in the pool of each disk, and follows the disks."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.parsing.units import GIB
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.vm.hardware.disks import AddDisk, DetachDisk
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportTargetReady
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, DeleteSnapshot
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.node_records import add_pool, create_cluster, create_vm


def generation(engine):
    return engine.rows("SELECT generation FROM vm")[0]["generation"]


def do(engine, command, **result):
    engine.run(command)
    (task,) = engine.rows("SELECT created_index AS task FROM vm_task")
    engine.run(ReportTask(vm=command.vm, node="n1", result=result, **task))
    engine.run(ReportVm(vm=command.vm, node="n1", state="running", observed_generation=generation(engine)))


def pool_id(engine, name):
    return engine.rows("SELECT id FROM pool WHERE name = ?", name)[0]["id"]


def booked_gb(engine):
    rows = engine.rows("SELECT node, name, booked_bytes FROM pool_load JOIN pool ON id = pool WHERE booked_bytes")
    return {f"{row['node']} {row['name']}": row["booked_bytes"] / GIB for row in rows}


@pytest.fixture
def vm(engine):
    """It has 10 GiB in the pool "default" and 20 GiB in "data". Its snapshot has 2 and 7 GiB of these."""
    create_cluster(engine, "n2")
    engine.run(AddPool(name="data", path="/srv/data"))
    for node in ("n1", "n2"):
        add_pool(engine, node, pool="data")
    vm = create_vm(engine, "web", node="n1", disk_gb=10)["vm"]
    engine.run(ReportVm(vm=vm, node="n1", state="running", observed_generation=1))
    do(engine, AddDisk(vm=vm, size_gb=20, pool=pool_id(engine, "data")))
    do(engine, CreateSnapshot(vm=vm, name="one"), consistency="crash", allocated_bytes=9 * GIB, disk1_bytes=7 * GIB)
    return vm


def test_each_pool_has_its_share_until_the_snapshot_is_deleted(engine, vm):
    assert booked_gb(engine) == {"n1 default": 12, "n1 data": 27}
    do(engine, DeleteSnapshot(vm=vm, snapshot="one"))
    assert booked_gb(engine) == {"n1 default": 10, "n1 data": 20}


def test_removed_disk_releases_its_share(engine, vm):
    do(engine, DetachDisk(vm=vm, number=1))
    assert booked_gb(engine) == {"n1 default": 12, "n1 data": 20}
    do(engine, DeleteSnapshot(vm=vm, snapshot="one"))
    assert booked_gb(engine) == {"n1 default": 10, "n1 data": 20}


@pytest.mark.parametrize(("pool", "expected"), [("", {"n2 default": 12, "n2 data": 27}), ("data", {"n2 data": 39})])
def test_shares_follow_a_migration(engine, vm, pool, expected):
    engine.run(MigrateVm(vm=vm, target="n2", pool=pool and pool_id(engine, pool)))
    assert {name: size for name, size in booked_gb(engine).items() if name.startswith("n2")} == expected
    engine.run(ReportTargetReady(vm=vm, node="n2", generation=generation(engine), port=49152), node="n2")
    engine.run(CompleteMigration(vm=vm, node="n1", generation=generation(engine)))
    assert booked_gb(engine) == expected


def test_target_needs_the_share_in_the_pool_of_its_disk(engine, vm):
    add_pool(engine, "n2", pool="data", free_gb=25)
    with pytest.raises(Problem, match="27 GiB requested"):
        engine.run(MigrateVm(vm=vm))
