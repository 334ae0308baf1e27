"""The part of the recorded log in which a VM is paused and hibernated."""

from __future__ import annotations

from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.pause.commands import HibernateVm, PauseVm, ResumeVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.recorded_vms import new_vm


def record_pauses(log: LogRecorder) -> None:
    """The VM is deleted again."""
    vm = log.run(new_vm(log, name="sleeper"))["vm"]
    log.report_vm(vm, "running", reason="booted", observed_generation=1)
    log.run(PauseVm(vm=vm))
    log.report_vm(vm, "paused", reason="user", observed_generation=2)
    log.run(ResumeVm(vm=vm))
    log.report_vm(vm, "running", reason="unpaused", observed_generation=3)
    log.expect_refusal("vm-not-hibernated", HibernateVm(vm=vm, discard_memory=True))
    log.run(HibernateVm(vm=vm))
    (task,) = log.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)
    log.run(ReportTask(vm=vm, node=NODE, task=task["created_index"], result={}))
    log.report_vm(vm, "stopped", reason="saved", observed_generation=4)
    log.expect_refusal("vm-hibernated", ChangeVm(vm=vm, vcpu=2))
    log.run(HibernateVm(vm=vm, discard_memory=True))
    log.run(DestroyVm(vm=vm, purge=True))
    log.report_vm(vm, "gone", observed_generation=5)
