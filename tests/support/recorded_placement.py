"""The part of the recorded log about the placement of VMs, and their migrations."""

from __future__ import annotations

import msgspec

from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.batch.commands import MigrateVms
from girginosvm.features.cluster.node.commands import (
    BeginMaintenance,
    CordonNode,
    EndMaintenance,
    ReportNode,
    ReportReachability,
    SetFailureDomain,
    UncordonNode,
)
from girginosvm.features.storage.image.commands import ReportImage
from girginosvm.features.vm.migration.automatic.return_end import EndReturn
from girginosvm.features.vm.migration.commands import CancelMigration, MigrateVm
from girginosvm.features.vm.migration.evacuation import BringVmBack, MoveVmAway
from girginosvm.features.vm.migration.reports import (
    CompleteMigration,
    EndMigration,
    ReportLeftover,
    ReportMigrationStep,
    ReportTargetReady,
)
from girginosvm.features.vm.vm.desired_state import REQUEST_TIMEOUT_MS
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.reports import ExpireRequest, ReportVm
from tests.support.feature_engine import FACTS, NODE
from tests.support.log_recorder import ADA, LogRecorder
from tests.support.recorded_replicas import record_replicas
from tests.support.recorded_resources import pool_report
from tests.support.recorded_vms import new_vm


def record_nodes(log: LogRecorder) -> None:
    """Placement on two nodes, and what administrators set on nodes."""
    log.run(pool_report(log, "default", node="n2"), node="n2")
    log.run(SetFailureDomain(node="n2", domain="rack2"), actor=ADA)
    log.run(SetFailureDomain(node=NODE, domain="rack1"))
    log.run(SetFailureDomain(node=NODE, domain=""))
    first = log.run(new_vm(log, name="db1", anti_affinity="db"))["node"]
    assert {first, log.run(new_vm(log, name="db2", anti_affinity="db"))["node"]} == {NODE, "n2"}
    log.expect_refusal("group-apart", new_vm(log, name="db3", anti_affinity="db"))
    log.run(CordonNode(node=NODE), actor=ADA)
    log.run(BeginMaintenance(node="n2"), actor=ADA)
    log.expect_refusal("node-cordoned", new_vm(log, name="db3"))
    log.run(EndMaintenance(node="n2"))
    assert log.run(new_vm(log, name="pinned", node="n2"))["node"] == "n2"
    tiny = log.id("image", "tiny")
    failure = {"problem_code": "node-unreachable", "problem": "h1 is not reached", "state": "failed"}
    log.run(ReportImage(image=tiny, node="n2", sequence=1, **failure), node="n2")
    log.run(ReportImage(image=tiny, node="n2", state="ready", sequence=2), node="n2")
    log.expect_refusal("report-late", ReportImage(image=tiny, node="n2", sequence=1, **failure), node="n2")
    log.expect_refusal("node-cordoned", new_vm(log, name="db3", node=NODE))
    log.run(UncordonNode(node=NODE))
    log.expect_refusal("node-missing", CordonNode(node="n9"))
    log.run(ReportReachability(node="n2", away=True))
    log.expect_refusal("node-unheard", new_vm(log, name="lost", node="n2"))
    log.run(ReportReachability(node="n2", away=False), node="n2")
    log.advance_time(200_000)
    log.expect_refusal("node-unheard", new_vm(log, name="late", node="n2"))
    old_facts = msgspec.structs.replace(FACTS, firmwares=("bios",))
    log.run(ReportNode(node=NODE, name="h1", facts=old_facts, reserve_bytes=2 * GIB))
    log.expect_refusal("firmware-missing", new_vm(log, name="late", firmware="uefi", node=NODE))
    vm = log.engine.rows("SELECT id FROM vm WHERE name IN ('db1', 'db2') AND node = ?", NODE)[0]["id"]
    log.run(StopVm(vm=vm))
    for _ in range(2):
        log.run(ExpireRequest(vm=vm, node=NODE, generation=2))
        log.advance_time(REQUEST_TIMEOUT_MS)
    assert log.engine.rows("SELECT power, generation FROM vm WHERE id = ?", vm) == [{"power": "on", "generation": 3}]


def record_migrations(log: LogRecorder) -> None:
    """One that fails, and one that is completed."""
    log.run(ReportNode(node="n2", name="h2", facts=FACTS), node="n2")
    vm = log.run(new_vm(log, name="mover", node=NODE))["vm"]
    log.expect_refusal("vm-off", MigrateVm(vm=vm))
    log.report_vm(vm, "running", observed_generation=1)
    log.expect_refusal("same-node", MigrateVm(vm=vm, target=NODE))
    log.run(MigrateVm(vm=vm), actor=ADA)
    log.expect_refusal("vm-migrating", StopVm(vm=vm))
    log.run(CancelMigration(vm=vm), actor=ADA)
    log.run(
        EndMigration(
            vm=vm, node=NODE, generation=1, problem_code="migration-cancelled", problem="the migration was cancelled"
        )
    )
    log.expect_refusal("migration-missing", CancelMigration(vm=vm))
    log.report_vm(vm, "running", observed_generation=2)
    log.expect_refusal("leftover-exists", MigrateVm(vm=vm))
    log.run(ReportLeftover(vm=vm, node="n2", generation=1), node="n2")
    log.run(pool_report(log, "thin", node="n2"), node="n2")
    log.run(MigrateVm(vm=vm, target="n2", pool=log.id("pool", "thin")))
    log.run(ReportMigrationStep(vm=vm, node="n2", generation=2, step=message("step.bridge", bridge="br0")), node="n2")
    log.run(ReportTargetReady(vm=vm, node="n2", generation=2, port=49152), node="n2")
    log.expect_refusal("not-your-row", CompleteMigration(vm=vm, node=NODE, generation=2), node="n2")
    log.run(CompleteMigration(vm=vm, node=NODE, generation=2))
    log.run(ReportVm(vm=vm, node="n2", state="running", observed_generation=3), node="n2")
    log.run(ReportLeftover(vm=vm, node=NODE, generation=2))
    _record_evacuation(log, vm)


def _record_evacuation(log: LogRecorder, vm: str) -> None:
    """The VM is on n2, which is evacuated, and returns."""
    log.run(ReportNode(node=NODE, name="h1", facts=FACTS, reserve_bytes=2 * GIB))
    log.expect_refusal("evacuation-over", MoveVmAway(vm=vm, node="n2"), node="n2")
    log.run(BeginMaintenance(node="n2"), actor=ADA)
    log.run(MoveVmAway(vm=vm, node="n2"), node="n2")
    log.run(ReportTargetReady(vm=vm, node=NODE, generation=3, port=49152))
    log.run(CompleteMigration(vm=vm, node="n2", generation=3), node="n2")
    log.report_vm(vm, "running", observed_generation=4)
    log.run(ReportLeftover(vm=vm, node="n2", generation=3), node="n2")
    log.run(EndMaintenance(node="n2"))
    log.run(BringVmBack(vm=vm, node="n2"), node="n2")
    log.run(
        EndMigration(vm=vm, node=NODE, generation=4, problem_code="libvirt-refused", problem="the connection was lost")
    )
    log.run(ReportLeftover(vm=vm, node="n2", generation=4), node="n2")
    log.report_vm(vm, "running", observed_generation=5)
    if log.engine.reader.level >= 5:
        why = phrase("its return would break the placement rule {rule}", rule="apart")
        assert log.run(EndReturn(vm=vm, node="n2", why=why), node="n2")["accepted"]
    log.run(MigrateVms(vms=(vm,)))
    log.run(
        EndMigration(vm=vm, node=NODE, generation=5, problem_code="libvirt-refused", problem="the connection was lost")
    )
    log.expect_refusal("evacuation-over", BringVmBack(vm=vm, node="n2"), node="n2")
    log.run(ReportLeftover(vm=vm, node="n2", generation=5), node="n2")
    log.report_vm(vm, "running", observed_generation=6)
    record_replicas(log, vm, log.id("pool", "fast"))
