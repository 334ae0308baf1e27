"""The part of the recorded log in which a VM meets its quota, and is slowed down for its traffic."""

from __future__ import annotations

from girginosvm.core.parsing.units import GIB
from girginosvm.features.access.customer.commands import CreateCustomer, RemoveCustomer
from girginosvm.features.access.customer.project_commands import CreateProject
from girginosvm.features.access.quota.commands import SetCustomerQuota, SetQuota
from girginosvm.features.tenants.availability.gaps import ReportAbsence
from girginosvm.features.tenants.customer_end.commands import ContinueCustomerEnd, EndCustomer
from girginosvm.features.tenants.usage.commands import (
    AdjustThrottle,
    RemoveTrafficVolume,
    ReportTraffic,
    SetTrafficVolume,
)
from girginosvm.features.tenants.usage.traffic import Account
from girginosvm.features.vm.hardware.disks import AddDisk
from girginosvm.features.vm.hardware.plan_commands import AddPlan, RemovePlan
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.node_records import create_vm
from tests.support.recorded_vm_changes import settle


def record_usage(log: LogRecorder) -> None:
    if log.engine.reader.level < 3:
        return
    customer = log.run(CreateCustomer(name="metered", email="ops@metered.example"))["id"]
    log.run(SetCustomerQuota(customer=customer, vms=1, disk_gb=2))
    log.run(SetQuota(project=log.id("project", "metered"), vpcs=0))
    log.run(AddPlan(name="metered", vcpu=1, memory_mb=64, disk_gb=2))
    log.run(SetTrafficVolume(plan="metered", volume_gb=1, throttled_mbit_s=10))
    vm = create_vm(log.engine, "metered", project="metered", plan="metered", node=NODE)["vm"]
    settle(log, vm)
    log.expect_refusal("quota-exceeded", AddDisk(vm=vm, size_gb=1))
    log.run(SetQuota(customer=customer, unlimited=("disk",)))
    log.run(ReportTraffic(node=NODE, vms=((vm, GIB, 2 * GIB),)))
    _adjust_speed(log, vm)
    log.run(RemoveTrafficVolume(plan="metered"))
    _adjust_speed(log, vm)
    if log.engine.reader.level >= 4:
        log.run(ReportAbsence(node=NODE, since_ms=log.engine.now_ms - 5, has_booted=True))
    log.run(DestroyVm(vm=vm, force=True, purge=True))
    settle(log, vm, "gone")
    log.run(RemovePlan(plan="metered"))
    log.run(RemoveCustomer(customer=customer))
    if log.engine.reader.level > 3:
        _record_end_of_customer(log)


def _record_end_of_customer(log: LogRecorder) -> None:
    customer = log.run(CreateCustomer(name="leaving", email="ops@leaving.example"))["id"]
    log.run(AddPlan(name="leaving", vcpu=1, memory_mb=64, disk_gb=2))
    log.run(SetTrafficVolume(plan="leaving", volume_gb=1, period="order"))
    vm = create_vm(log.engine, "leaving", project="leaving", plan="leaving", node=NODE)["vm"]
    settle(log, vm)
    account = Account(log.engine.now_ms, customer, "leaving", "leaving")
    log.run(ReportTraffic(node=NODE, vms=((vm, 0, GIB),), accounts=(account,)))
    log.run(EndCustomer(customer=customer))
    log.expect_refusal("customer-ending", CreateProject(name="late", customer=customer))
    settle(log, vm, "gone")
    log.run(ContinueCustomerEnd(customer=customer, node=NODE))
    log.run(RemovePlan(plan="leaving"))


def _adjust_speed(log: LogRecorder, vm: str) -> None:
    log.run(AdjustThrottle(vm=vm, node=NODE))
    (task,) = log.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)
    log.run(ReportTask(vm=vm, node=NODE, task=task["created_index"], result={}))
    settle(log, vm)
