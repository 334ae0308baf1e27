"""The part of the recorded log about plans and batches."""

from __future__ import annotations

from girginosvm.core.parsing.units import GIB
from girginosvm.features.administration.batch.commands import (
    DeleteVms,
    MigrateVms,
    RebootVms,
    SnapshotVms,
    StartVms,
    StopVms,
)
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan, ChangePlan, RemovePlan
from girginosvm.features.vm.vm.commands import CreateVm
from tests.support.feature_engine import FACTS, NODE
from tests.support.log_recorder import LogRecorder
from tests.support.numa_records import capabilities
from tests.support.recorded_vm_changes import end_task, settle


def record_plans(log: LogRecorder) -> None:
    log.run(ReportNode(node=NODE, name="h1", facts=FACTS, reserve_bytes=2 * GIB, capabilities=capabilities(sockets=1)))
    log.run(AddPlan(name="vds-tiny", vcpu=3, memory_mb=1024, disk_iops=100))
    log.expect_refusal("plan-exists", AddPlan(name="vds-tiny", vcpu=1, memory_mb=1024))
    names = {"image": "tiny", "network": "default", "pool": "default"}
    options = {"node": NODE, "plan": "vds-tiny", **{noun: log.id(noun, name) for noun, name in names.items()}}
    vm = log.run(CreateVm(name="dedicated", tpm=True, secure_boot=True, firmware="uefi", **options))["vm"]
    log.expect_refusal("numa-node-full", CreateVm(name="second", **options))
    log.run(ChangePlan(plan="vds-tiny", vcpu=2, disk_iops=0))
    log.run(RemovePlan(plan="vds-tiny"))
    log.expect_refusal("plan-missing", RemovePlan(plan="vds-tiny"))
    settle(log, vm)
    vms = (vm, "missing")
    assert log.run(MigrateVms(vms=vms))["accepted"] == 0
    log.run(SnapshotVms(vms=vms, name="all"))
    end_task(log, vm)
    for command, state in ((RebootVms(vms=vms), "running"), (StopVms(vms=(vm,), force=True), "stopped")):
        log.run(command)
        settle(log, vm, state)
    log.run(ChangeVm(vm=vm, plan="", tpm=False))
    log.expect_refusal("group-apart", ChangeVm(vm=vm, anti_affinity="db"))
    log.run(ChangeVm(vm=vm, anti_affinity="own", anti_affinity_soft=True, delete_protection=True))
    assert log.run(DeleteVms(vms=vms, force=True))["accepted"] == 0
    log.run(ChangeVm(vm=vm, delete_protection=False))
    for command, state in ((StartVms(vms=vms), "running"), (DeleteVms(vms=vms, force=True, purge=True), "gone")):
        log.run(command)
        settle(log, vm, state)
