"""The part of the recorded log in which a VM is sold with a location, and with more than its plan."""

from __future__ import annotations

from girginosvm.features.access.quota.commands import SetDefaultQuota
from girginosvm.features.cluster.node.commands import SetNodeTags
from girginosvm.features.vm.hardware.plan_commands import AddPlan, RemovePlan
from girginosvm.features.vm.interface.commands import CommitInterfaceChange
from girginosvm.features.vm.order.commands import RemoveOrder, SetOrder
from girginosvm.features.vm.order.plan_commands import SetPlanContents
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.node_records import create_vm
from tests.support.recorded_vm_changes import settle


def record_orders(log: LogRecorder) -> None:
    if log.engine.reader.level < 4:
        return
    log.run(SetDefaultQuota(vms=50, unlimited=("backups",)))
    log.run(SetNodeTags(node=NODE, tags=("istanbul",)))
    log.run(AddPlan(name="sold", vcpu=1, memory_mb=64, disk_gb=2))
    log.run(SetPlanContents(plan="sold", snapshots=1, locations=("istanbul",)))
    vm = create_vm(log.engine, "sold", plan="sold", location="istanbul", extra_backups=1)["vm"]
    settle(log, vm)
    for command in (SetOrder(vm=vm, extra_addresses=2, extra_disk_gb=1), RemoveOrder(vm=vm)):
        log.run(command)
        (task,) = log.engine.rows("SELECT created_index AS task FROM vm_task WHERE vm = ?", vm)
        log.run(CommitInterfaceChange(vm=vm, node=NODE, **task))
        log.run(ReportTask(vm=vm, node=NODE, result={}, **task))
        settle(log, vm)
    log.run(DestroyVm(vm=vm, force=True, purge=True))
    settle(log, vm, "gone")
    log.run(RemovePlan(plan="sold"))
    log.run(SetNodeTags(node=NODE, tags=()))
