"""The part of the recorded log in which moves of balancing are dropped, and one begins."""

from __future__ import annotations

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.monitoring.balance.commands import CancelBalance, SetBalance
from girginosvm.features.monitoring.balance.plan_types import LoadChange, PlannedMove
from girginosvm.features.monitoring.balance.reports import (
    DropBalanceMove,
    RecordBalancePlan,
    ReportBusyLevel,
    StartBalanceMove,
)
from girginosvm.features.vm.migration.reports import ReportLeftover
from girginosvm.features.vm.vm.commands import DestroyVm
from tests.support.feature_engine import FACTS, NODE
from tests.support.log_recorder import ADA, LogRecorder
from tests.support.recorded_vms import new_vm


def _move(vm: str, name: str) -> PlannedMove:
    return PlannedMove(
        vm_ids=(vm,),
        vms=(name,),
        cause="cpu",
        reason_said=phrase("shortage of processor time on node {node} ({percent} % needed)", node="h1", percent=120),
        cost_bytes=1 << 30,
        source=LoadChange(id=NODE, name="h1", cpu_before=120, cpu_after=95, memory_before=50, memory_after=49),
        target=LoadChange(id="n2", name="h2", cpu_before=5, cpu_after=30, memory_before=20, memory_after=21),
    )


def record_balancing(log: LogRecorder) -> None:
    if log.engine.reader.level < 4:
        return
    log.advance_time(61_000)
    log.run(ReportNode(node="n2", name="h2", facts=FACTS), node="n2")
    log.run(SetBalance(hours="22-6", minutes=1, place_by_load=True), actor=ADA)
    log.run(ReportBusyLevel(node=NODE, level=2))
    vms = {
        name: log.run(new_vm(log, name=name, node=NODE, memory_mb=128))["vm"] for name in ("busy1", "busy2", "busy3")
    }
    log.report_vm(vms["busy1"], "running", observed_generation=1)
    moves = tuple(_move(vm, name) for name, vm in vms.items())
    plan = RecordBalancePlan(moves=moves, is_automatic=False, measured_at_ms=log.engine.now_ms)
    log.run(plan, actor=ADA)
    log.expect_refusal("balance-waits", plan)
    assert log.run(StartBalanceMove(node=NODE, number=1))["accepted"]
    log.run(DropBalanceMove(node=NODE, number=2, reason=phrase("the shortage has ended")))
    log.run(CancelBalance(), actor=ADA)
    log.run(ReportBusyLevel(node=NODE, level=0))
    for vm in vms.values():
        log.run(DestroyVm(vm=vm, purge=True, force=True))
        generation = log.engine.reader.value("SELECT generation FROM vm WHERE id = ?", (vm,))
        log.report_vm(vm, "gone", observed_generation=generation)
    log.run(ReportLeftover(vm=vms["busy1"], node="n2", generation=1), node="n2")
