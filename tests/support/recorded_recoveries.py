"""The part of the recorded log in which VMs are recovered from a node that is down."""

from __future__ import annotations

from girginosvm.core.parsing.units import GIB
from girginosvm.features.administration.batch.recoveries import RecoverNode
from girginosvm.features.backup.recovery.commands import RecoverVm
from girginosvm.features.backup.vm_backup.commands import RunVmBackup
from girginosvm.features.backup.vm_restore.commands import ReportRestoredDisks
from girginosvm.features.backup.vm_restore.older_backups import TakeOlderBackup
from girginosvm.features.cluster.node.commands import ConfirmNode, ReportReachability
from girginosvm.features.storage.pool.commands import ReportPool
from girginosvm.features.vm.boot_wait.reports import ReportStartWithoutQuorum
from girginosvm.features.vm.migration.former_host.reports import ReportOldGuest
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE, Engine
from tests.support.log_recorder import LogRecorder
from tests.support.member_records import add_member
from tests.support.policy_cluster import PolicyCluster

SPARE = "9a000000-0000-4000-8000-000000000009"


def add_spare_node(engine: Engine, *, free_gb: int = 100) -> None:
    """Add the node "spare", with the default pool."""
    add_member(engine, SPARE, "spare")
    pool = engine.reader.value("SELECT id FROM pool WHERE name = 'default'")
    space = {"capacity_bytes": free_gb * GIB, "free_bytes": free_gb * GIB, "allocated_bytes": 0}
    engine.run(ReportPool(pool=pool, node=SPARE, **space), node=SPARE)


def end_recovery(engine: Engine, vm: str, node: str, *, fails: bool = False) -> None:
    """Send the reports with which a node ends the restore of a VM."""
    ids = {"vm": vm, "node": node, "task": engine.reader.value("SELECT created_index FROM vm_task WHERE vm = ?", (vm,))}
    if fails:
        engine.run(ReportTask(**ids, problem_code="destination-failed", problem="it is away"), node=node)
    else:
        engine.run(ReportRestoredDisks(**ids), node=node)
        engine.run(ReportTask(**ids, result={}), node=node)


def record_recoveries(log: LogRecorder) -> None:
    if log.engine.reader.level < 4:
        return
    cluster = PolicyCluster(log.engine, "outside", shared=True)
    vm = cluster.create_vm("recovered")
    log.run(RunVmBackup(vm=vm, destination=cluster.destination))
    cluster.finish(vm)
    if log.engine.reader.level >= 5:
        log.run(RunVmBackup(vm=vm, destination=cluster.destination))
        cluster.finish(vm)
    add_spare_node(log.engine)
    log.expect_refusal("node-answers", RecoverVm(vm=vm))
    log.run(ReportReachability(node=NODE, away=True), node=SPARE)
    for fails in (True, False):
        backup = log.run(RecoverVm(vm=vm, node=SPARE), node=SPARE)["backup"]
        if log.engine.reader.level >= 5:
            task = log.engine.reader.value("SELECT created_index FROM vm_task WHERE vm = ?", (vm,))
            assert (
                log.run(TakeOlderBackup(vm=vm, node=SPARE, task=task, damaged=backup), node=SPARE)["backup"] != backup
            )
        end_recovery(log.engine, vm, SPARE, fails=fails)
    log.run(ReportReachability(node=NODE, away=False))
    log.run(ReportOldGuest(vm=vm, name="recovered", node=NODE, ended_ago_ms=0))
    log.run(ReportReachability(node=SPARE, away=True))
    assert log.run(RecoverNode(node=SPARE, target=NODE, live=False))["accepted"] == 1
    end_recovery(log.engine, vm, NODE)
    cluster.delete_vm(vm)
    if log.engine.reader.level >= 5:
        log.run(ConfirmNode(node=NODE))
        log.run(ReportStartWithoutQuorum(node=NODE, user="root", requested_ms=1_000, vms="recovered"))
