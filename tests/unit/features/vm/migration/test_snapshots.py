"""What the log records when a VM moves with snapshots."""

import msgspec
import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.parsing.units import GIB
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, EndMigration, ReportTargetReady
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.node_records import add_pool, create_cluster, create_vm


@pytest.fixture
def vm(engine):
    """It has a disk of 10 GiB, and a snapshot of 5 GiB with memory."""
    create_cluster(engine, "n2")
    vm = create_vm(engine, "web", node="n1", disk_gb=10)["vm"]
    engine.run(ReportVm(vm=vm, node="n1", state="running", observed_generation=1))
    engine.run(CreateSnapshot(vm=vm, memory=True))
    (task,) = engine.rows("SELECT created_index AS task FROM vm_task")
    engine.run(ReportTask(vm=vm, node="n1", result={"consistency": "memory", "allocated_bytes": 5 * GIB}, **task))
    return vm


@pytest.mark.parametrize(("succeeds", "node"), [(True, "n2"), (False, "n1")])
def test_one_node_has_the_snapshot_and_the_other_deletes_its_files(engine, vm, succeeds, node):
    engine.run(MigrateVm(vm=vm))
    engine.run(ReportTargetReady(vm=vm, node="n2", generation=1, port=49152), node="n2")
    end = {"vm": vm, "node": "n1", "generation": 1}
    engine.run(CompleteMigration(**end) if succeeds else EndMigration(problem_code="x", problem="x", **end))
    assert engine.rows("SELECT node, booked_bytes FROM pool_load WHERE booked_bytes") == [
        {"node": node, "booked_bytes": 15 * GIB}
    ]
    (snapshot,), (leftover,) = engine.rows("SELECT * FROM snapshot"), engine.rows("SELECT * FROM vm_leftover")
    disk, memory = (file["path"] for file in msgspec.json.decode(leftover["disks"]))
    assert (snapshot["node"], disk.endswith(".qcow2"), memory.endswith(".memory")) == (node, True, True)
    assert (leftover["node"] != node, memory != snapshot["memory_path"]) == (True, True)


def test_target_needs_space_for_snapshots(engine, vm):
    add_pool(engine, "n2", free_gb=15)
    with pytest.raises(Problem, match="16 GiB requested"):
        engine.run(MigrateVm(vm=vm))
