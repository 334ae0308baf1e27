"""The part of the recorded log in which the cluster, a project and a plan get defaults for new VMs."""

from __future__ import annotations

from girginosvm.features.access.customer.project_commands import ChangeProject, CreateProject
from girginosvm.features.access.vm_defaults.commands import SetVmDefaults
from girginosvm.features.storage.pool.commands import AddPool, RemovePool
from girginosvm.features.vm.hardware.plan_commands import AddPlan, ChangePlan, RemovePlan
from tests.support.log_recorder import LogRecorder


def record_vm_defaults(log: LogRecorder) -> None:
    """The pool and the plan are removed again, and the project keeps its protection."""
    pool = log.run(AddPool(name="preferred", path="/srv/preferred"))["pool"]
    log.run(SetVmDefaults(pool=pool, firewall="ssh-only"))
    log.run(ChangeProject(project=log.run(CreateProject(name="careful"))["id"], pool=pool, protection="on"))
    log.run(AddPlan(name="careful", vcpu=1, memory_mb=64))
    log.run(ChangePlan(plan="careful", firewall="web"))
    log.run(RemovePlan(plan="careful"))
    log.run(RemovePool(pool=pool))
    log.expect_refusal("pool-missing", SetVmDefaults(pool=pool))
    log.run(SetVmDefaults(pool=log.id("pool", "default"), firewall="auto"))
