"""The part of the recorded log about customers, projects and suspensions."""

from __future__ import annotations

from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.access.customer.commands import ChangeCustomer, CreateCustomer, RemoveCustomer
from girginosvm.features.access.customer.project_commands import ChangeProject, CreateProject, RemoveProject
from girginosvm.features.storage.pool.commands import ReportDisk
from girginosvm.features.storage.pool.expiry import ExpireDisks
from girginosvm.features.tenants.suspension.commands import SuspendCustomer, SuspendVm, UnsuspendCustomer, UnsuspendVm
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.power import StartVm
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def record_customers(log: LogRecorder) -> None:
    if log.engine.reader.level < 3:
        return
    log.run(RecordToken(name="invoices", role="billing", token_hash="b" * 64))
    customer = log.run(CreateCustomer(name="bakery", email="it@bakery.example", external_id="7"))["id"]
    log.run(ChangeCustomer(customer=customer, self_service=True))
    project = log.run(CreateProject(name="ovens"))["id"]
    for owner in (customer, "", customer):
        log.run(ChangeProject(project=project, customer=owner, notes="rented"))
    names = {
        noun: log.id(noun, name) for noun, name in (("image", "tiny"), ("network", "default"), ("pool", "default"))
    }
    vm = log.run(CreateVm(name="till", project="bakery", node=NODE, memory_mb=64, **names))["vm"]
    log.report_vm(vm, "running", observed_generation=1)
    log.run(ChangeVm(vm=vm, project="ovens"))
    log.run(SuspendVm(vm=vm))
    log.run(SuspendCustomer(customer=customer))
    log.run(UnsuspendVm(vm=vm))
    log.expect_refusal("vm-suspended", StartVm(vm=vm))
    log.run(UnsuspendCustomer(customer=customer))
    log.run(DestroyVm(vm=vm, force=True, purge_after="1s"))
    log.report_vm(vm, "gone", observed_generation=4)
    log.expect_refusal("customer-in-use", RemoveCustomer(customer=customer))
    log.advance_time(1000)
    log.run(ExpireDisks(node=NODE))
    (disk,) = log.engine.rows("SELECT id FROM disk_kept WHERE project = 'ovens'")
    log.run(ReportDisk(disk=disk["id"], node=NODE))
    log.run(RemoveProject(project=project))
    log.run(RemoveCustomer(customer=customer))
