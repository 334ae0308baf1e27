"""A VM with its system in the pool ``default`` and its data in the pool ``big``."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.hardware.disks import AddDisk
from girginosvm.features.migration.commands import MigrateVm
from girginosvm.features.migration.reports import CompleteMigration, ReportTargetReady
from girginosvm.features.schedule.commands import AddSchedule
from girginosvm.features.snapshot.clone import CloneVm
from girginosvm.features.snapshot.commands import CreateSnapshot
from girginosvm.features.storage.commands import AddPool
from tests.support.feature_engine import NODE
from tests.support.node_records import add_node, add_pool, find_pool
from tests.unit.features.vm.on_host.test_reconciler import harness, running
from tests.unit.features.vm.test_tasks import do, show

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


@pytest.mark.xfail(reason="a migration puts all disks into the pool of the first one", raises=AssertionError)
async def test_migration_keeps_each_disk_in_its_pool(harness, vm):
    engine = harness.engine
    add_node(engine, "n2")
    for pool in ("default", "big"):
        add_pool(engine, "n2", pool=pool)
    engine.run(MigrateVm(vm=vm, target="n2"))
    generation = show(harness, vm).generation
    engine.run(ReportTargetReady(vm=vm, node="n2", generation=generation, port=49152), node="n2")
    engine.run(CompleteMigration(vm=vm, node=NODE, generation=generation))
    assert (show(harness, vm).node, pools_of(harness, vm)) == ("n2", ["default", "big"])


@pytest.mark.xfail(reason="a clone has all disks in the pool of the first one", raises=AssertionError)
async def test_clone_has_each_disk_in_the_pool_of_its_original(harness, vm):
    assert await do(harness, CloneVm(vm=vm, name="copy")) == "done"
    assert pools_of(harness, harness.row("SELECT id FROM vm WHERE name = 'copy'")["id"]) == ["default", "big"]


@pytest.mark.xfail(reason="a schedule is accepted although each of its snapshots is refused", raises=AssertionError)
async def test_snapshot_schedule_is_accepted_only_if_a_snapshot_is(harness, vm):
    def is_accepted(command):
        try:
            harness.run(command)
        except Problem:
            return False
        return True

    assert is_accepted(AddSchedule(vm=vm, what="snapshot", cron="0 3 * * *")) == is_accepted(CreateSnapshot(vm=vm))
