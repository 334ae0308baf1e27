"""What the provider has set for a VM stays in force, whatever a tenant resizes or restores."""

from __future__ import annotations

from girginosvm.core.host.host_types import Limits
from girginosvm.features.hardware.commands import ChangeVm
from girginosvm.features.offer.commands import AddOffers
from girginosvm.features.vm.options import get_options
from girginosvm.features.vm_plan.commands import AddPlan
from tests.support.self_service import Hosting


def applied_limits(hosting: Hosting) -> Limits:
    if hosting.engine.rows("SELECT 1 FROM vm_task"):
        hosting.finish_task(hosting.vm)
    hosting.report(hosting.vm, "running")
    return get_options(hosting.engine.reader, hosting.vm).limits


async def limits_after_resize(hosting: Hosting, plan: str) -> Limits:
    answer = await hosting.ada.send("POST", "/v1/vms/acme-vm/resize", {"plan": plan})
    assert answer.status == 202, answer.text
    return applied_limits(hosting)


async def test_resize_by_a_tenant_lifts_no_limit_of_the_provider(hosting: Hosting) -> None:
    hosting.run(AddPlan(name="slow", vcpu=1, memory_mb=64, disk_gb=2, disk_iops=500, disk_mib_s=50, network_mbit_s=100))
    hosting.run(AddOffers(plans=("slow",)))
    assert await limits_after_resize(hosting, "slow") == Limits(disk_iops=500, disk_mib_s=50, network_mbit_s=100)
    hosting.run(ChangeVm(vm=hosting.vm, disk_iops=100, disk_mib_s=80))
    own = applied_limits(hosting)
    assert await limits_after_resize(hosting, "slow") == own == Limits(disk_iops=100, disk_mib_s=80, network_mbit_s=100)
    assert await limits_after_resize(hosting, "acme-plan") == Limits(disk_iops=100, disk_mib_s=80)
    assert await limits_after_resize(hosting, "slow") == own
    hosting.run(ChangeVm(vm=hosting.vm, plan="slow"))
    assert applied_limits(hosting).disk_iops == 500
