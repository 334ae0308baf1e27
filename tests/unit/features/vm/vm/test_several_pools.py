"""A VM with its system in the pool ``default`` and its data in the pool ``big``."""

import pytest

from girginosvm.core.errors import Problem, ResourceExhausted
from girginosvm.core.parsing.units import GIB
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.vm.hardware.disks import AddDisk
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.evacuation_status import ShowEvacuation
from girginosvm.features.vm.migration.reports import CompleteMigration, EndMigration, ReportTargetReady
from girginosvm.features.vm.schedule.commands import AddSchedule
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.hypervisor.fake.processors import PROCESSOR
from tests.support.feature_engine import NODE
from tests.support.node_records import add_node, add_pool, find_pool
from tests.support.processor_records import report_processors
from tests.unit.features.vm.vm.on_host.test_reconciler import harness, running
from tests.unit.features.vm.vm.test_tasks import do, show

__all__ = ["harness"]


@pytest.fixture
async def vm(harness):
    harness.run(AddPool(name="big", path="/srv/big"))
    add_pool(harness.engine, NODE, pool="big")
    vm = await running(harness, "web")
    assert await do(harness, AddDisk(vm=vm, size_gb=50, pool=find_pool(harness.engine, "big"))) == "done"
    return vm


def pools_of(harness, vm):
    return [disk.pool for disk in show(harness, vm).disks]


async def test_migration_keeps_each_disk_in_its_pool(harness, vm):
    engine = harness.engine
    add_node(engine, "n2")
    report_processors(engine, n2=PROCESSOR)
    for pool in ("default", "big"):
        add_pool(engine, "n2", pool=pool)
    engine.run(MigrateVm(vm=vm, target="n2"))
    generation = show(harness, vm).generation
    engine.run(ReportTargetReady(vm=vm, node="n2", generation=generation, port=49152), node="n2")
    engine.run(CompleteMigration(vm=vm, node=NODE, generation=generation))
    assert (show(harness, vm).node, pools_of(harness, vm)) == ("n2", ["default", "big"])


def booked_gb(harness, node):
    rows = harness.engine.rows(
        "SELECT name, booked_bytes >> 30 AS gb FROM pool_load JOIN pool ON id = pool WHERE node = ? ORDER BY name", node
    )
    return {row["name"]: row["gb"] for row in rows if row["gb"]}


def add_target(harness, **big):
    add_node(harness.engine, "n2")
    report_processors(harness.engine, n2=PROCESSOR)
    add_pool(harness.engine, "n2", free_gb=big.pop("default_gb", 40), filesystem="root")
    add_pool(harness.engine, "n2", pool="big", **big)


async def test_migration_books_each_disk_in_its_pool_until_it_ends(harness, vm):
    add_target(harness)  # the first pool is too small for both disks
    harness.engine.run(MigrateVm(vm=vm, target="n2"))
    assert booked_gb(harness, "n2") == booked_gb(harness, NODE)
    assert booked_gb(harness, "n2")["big"] == 50
    generation = show(harness, vm).generation
    harness.engine.run(EndMigration(vm=vm, node=NODE, generation=generation, problem_code="failed", problem="failed"))
    assert booked_gb(harness, "n2") == {}
    assert "/srv/big/" in harness.row("SELECT disks FROM vm_leftover")["disks"]


async def test_migration_to_a_named_pool_puts_all_disks_there(harness, vm):
    add_target(harness)
    harness.engine.run(MigrateVm(vm=vm, target="n2", pool=find_pool(harness.engine, "big")))
    assert booked_gb(harness, "n2") == {"big": sum(booked_gb(harness, NODE).values())}


@pytest.mark.parametrize(
    ("target", "pool"),
    [
        ({"free_gb": 40}, "big"),
        ({"default_gb": 0}, "default"),
        ({"free_gb": 53, "default_gb": 53, "filesystem": "root"}, "big"),  # each disk alone would fit
    ],
)
async def test_migration_that_lacks_space_is_refused_with_the_name_of_the_pool(harness, vm, target, pool):
    add_target(harness, **target)
    with pytest.raises(ResourceExhausted, match=f"too little space in storage pool {pool}:"):
        harness.engine.run(MigrateVm(vm=vm, target="n2"))
    (item,) = ShowEvacuation(node=NODE, preview=True).fetch(harness.engine.reader).items
    assert (item.code, f"storage pool {pool}:" in item.detail) == ("pool-full", True)


async def test_clone_is_refused_if_the_pool_of_its_second_disk_is_full(harness, vm):
    add_pool(harness.engine, NODE, pool="big", free_gb=80)
    with pytest.raises(ResourceExhausted, match="storage pool big:"):
        harness.run(CloneVm(vm=vm, name="copy"))


async def test_clone_has_each_disk_in_the_pool_of_its_original(harness, vm):
    assert await do(harness, CloneVm(vm=vm, name="copy")) == "done"
    assert pools_of(harness, harness.row("SELECT id FROM vm WHERE name = 'copy'")["id"]) == ["default", "big"]


async def test_snapshot_schedule_is_accepted_only_if_a_snapshot_is(harness, vm):
    def is_accepted(command):
        try:
            harness.run(command)
        except Problem:
            return False
        return True

    assert is_accepted(AddSchedule(vm=vm, what="snapshot", cron="0 3 * * *")) == is_accepted(CreateSnapshot(vm=vm))


@pytest.mark.parametrize("has_space", [True, False])
async def test_snapshot_needs_space_in_the_pool_of_each_disk(harness, vm, has_space):
    second = harness.engine.rows("SELECT path, pool, size_bytes FROM vm_disk WHERE n = 1")[0]
    with harness.host.state.edit("allocated") as allocated:
        allocated[harness.context.host_path(second["path"])] = GIB
    if not has_space:
        name = harness.engine.rows("SELECT name FROM pool WHERE id = ?", second["pool"])[0]["name"]
        add_pool(harness.engine, "n1", pool=name, free_gb=second["size_bytes"] // GIB)
    assert await do(harness, CreateSnapshot(vm=vm)) == ("done" if has_space else "failed")
    parts = harness.engine.rows("SELECT pool, booked_bytes FROM snapshot_part")
    assert parts == [{"pool": second["pool"], "booked_bytes": GIB}] * has_space
