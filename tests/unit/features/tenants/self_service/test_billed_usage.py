"""Usage follows what a customer has ordered, can use and can end."""

from __future__ import annotations

import pytest

from girginosvm.features.access.quota.commands import SetQuota
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.tenants.usage.queries import ListUsage, ListUsageIntervals
from girginosvm.features.tenants.usage.responses import UsageTotal
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.desired_state import VmSize
from girginosvm.features.vm.vm.power import StartVm
from tests.support.feature_engine import NODE
from tests.support.node_records import add_node
from tests.support.self_service import Hosting
from tests.support.usage_records import billed_now

HOUR_MS = 3_600_000


@pytest.fixture
def hosting(new_hosting: Hosting) -> Hosting:
    return new_hosting


def totals(hosting: Hosting, name: str) -> list[UsageTotal]:
    hosting.run(SetQuota(customer=hosting.beta, vms=99))  # an entry that brings the time into the log
    return ListUsage(start="2027-01", end="2027-02", filter=f"name={name}").fetch(hosting.engine.reader).items


async def test_cancelled_vm_is_not_billed_while_its_node_is_down_unless_that_is_taken_back(hosting: Hosting) -> None:
    vm = hosting.add_vm("shop")
    add_node(hosting.engine, "n2")
    hosting.run(ReportReachability(node=NODE, away=True), node="n2")
    hosting.advance_time(HOUR_MS)
    hosting.run(DestroyVm(vm=vm, force=True, purge_after="7d"), node="n2")
    hosting.advance_time(10 * HOUR_MS)
    assert [round(row.hours) for row in totals(hosting, "shop")] == [1]
    hosting.run(StartVm(vm=vm), node="n2")
    hosting.advance_time(2 * HOUR_MS)
    assert [(round(row.hours), round(row.vcpu_hours)) for row in totals(hosting, "shop")] == [(3, 3)]


async def test_failed_creation_is_not_billed_but_keeps_its_place_in_the_quota(hosting: Hosting) -> None:
    hosting.run(SetQuota(customer=hosting.acme, vms=2))
    vm = hosting.run(hosting.creation("shop"))["vm"]
    hosting.advance_time(HOUR_MS)
    hosting.report_vm(vm, "stopped", problem_code="pool-full", problem="no space", failed_generation=1)
    hosting.report_vm(vm, "stopped", step="creating the disk")
    hosting.advance_time(HOUR_MS)
    assert totals(hosting, "shop") == []
    assert ListUsageIntervals(start="2027-01", filter="name=shop").fetch(hosting.engine.reader).items == []
    assert hosting.refusal(hosting.creation("next")) == "quota-exceeded"
    hosting.report(vm, "stopped")
    hosting.advance_time(HOUR_MS)
    assert [round(row.hours) for row in totals(hosting, "shop")] == [1]


async def test_vm_that_has_lost_its_domain_keeps_the_hours_that_it_had(hosting: Hosting) -> None:
    vm = hosting.add_vm("shop")
    hosting.advance_time(HOUR_MS)
    hosting.report_vm(vm, "stopped", problem_code="pool-full", problem="no space")
    assert [round(row.hours) for row in totals(hosting, "shop")] == [1]


async def test_smaller_plan_is_billed_when_the_guest_has_its_size(hosting: Hosting) -> None:
    hosting.run(AddPlan(name="large", vcpu=2, memory_mb=64))
    vm = hosting.add_vm("shop", plan="large")
    hosting.run(ChangeVm(vm=vm, plan="acme-plan"))
    if hosting.engine.rows("SELECT 1 FROM vm_task"):
        hosting.finish_task(vm)

    def billed() -> list[tuple[str, int]]:
        return [(use.plan, use.vcpu) for use in billed_now(hosting.engine, hosting.acme) if use.object == vm]

    assert billed() == [("large", 2)]
    hosting.report(vm, "running", guest_size=VmSize(1, 64 << 20))
    assert billed() == [("acme-plan", 1)]


async def test_backups_and_retained_disks_have_the_external_id_of_their_vm(hosting: Hosting) -> None:
    vm = hosting.add_vm("shop", external_id="41")
    hosting.back_up(vm)
    hosting.run(ChangeVm(vm=vm, external_id="42"))
    hosting.run(DestroyVm(vm=vm, force=True))
    hosting.report(vm, "gone")
    hosting.add_vm("shop", external_id="43")
    hosting.advance_time(HOUR_MS)
    rows = {(row.kind, row.external_id) for row in totals(hosting, "shop")}
    assert rows == {("vm", "42"), ("backup", "42"), ("disk", "42"), ("vm", "43")}
