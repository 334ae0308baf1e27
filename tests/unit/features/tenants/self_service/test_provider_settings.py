"""What the provider has set for a VM stays in force, whatever a tenant resizes or restores."""

from __future__ import annotations

import pytest

from girginosvm.core.host.host_types import Limits
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.firewall.groups import SetGroup
from girginosvm.features.network.firewall.rules import FirewallRule
from girginosvm.features.network.firewall.service import get_firewall
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.vm.options import get_options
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


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_restore_by_a_tenant_joins_no_security_group(hosting: Hosting, is_deleted: bool) -> None:
    for name in ("admins", "guests"):
        hosting.run(SetGroup(name=name, rules=(FirewallRule(protocol="tcp", ports="22"),)))
    own = FirewallRule(protocol="tcp", ports="443")
    withdrawn, kept = FirewallRule(source="group:admins"), FirewallRule(action="drop", source="group:guests")
    hosting.run(SetFirewall(vm=hosting.vm, rules=(withdrawn, kept, own), groups=("admins", "guests")))
    backup = hosting.back_up(hosting.vm)
    hosting.run(SetFirewall(vm=hosting.vm, rules=(kept,), groups=("guests",)))
    by_operator = hosting.run(RestoreBackup(backup=backup, name="check"))["vm"]
    if is_deleted:
        await hosting.ada.send("DELETE", "/v1/vms/acme-vm", {})
        hosting.report(hosting.vm, "gone")
    copy = (await hosting.ada.send("POST", f"/v1/backups/{backup}/restore", {"name": "copy"})).json["vm"]
    now_ms, reader = hosting.engine.now_ms, hosting.engine.reader
    policy = get_firewall(reader, copy).policy_at(now_ms)
    assert (policy.groups, policy.rules, policy.default_in) == ((), (kept, own), "drop")
    assert get_firewall(reader, by_operator).policy_at(now_ms).groups == ("admins", "guests")
