"""Nested virtualization reaches tenants only through a plan, or by the choice of an operator."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from girginosvm.core.converter.settings import DescribedVm, KeptSettings
from girginosvm.core.errors import Forbidden
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.transfer.vm_import.kept_settings import choose_kept
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan, ChangePlan
from tests.support.self_service import BILLING, Hosting
from tests.unit.features.cluster.processor.test_nesting import is_nested
from tests.unit.features.tenants.self_service.test_admission import change, hosting, imported, order, restore_as_new
from tests.unit.features.tenants.self_service.test_contracts import finish_work

__all__ = ["hosting"]


async def test_tenant_and_billing_get_it_only_through_a_plan(hosting: Hosting) -> None:
    vm = order(hosting, "shop")
    for actor in (hosting.actor_of(hosting.ada, hosting.acme), BILLING):
        with pytest.raises(Forbidden):
            hosting.engine.run(ChangeVm(vm=vm, nested=True), actor=actor)
    hosting.run(ChangePlan(plan="acme-plan", nested=True))
    assert (is_nested(hosting.engine, vm), is_nested(hosting.engine, order(hosting, "lab"))) == (False, True)


async def test_no_series_of_plans_gives_a_tenant_what_an_operator_has_forbidden(hosting: Hosting) -> None:
    vm = order(hosting, "shop")
    change(hosting, ChangeVm(vm=vm, nested=False))
    for name, nested in (("locked", False), ("lab", True)):
        hosting.run(AddPlan(name=name, vcpu=1, memory_mb=64, disk_gb=2, nested=nested))
        hosting.run(AddOffers(plans=(name,)))
        hosting.engine.run(ChangeVm(vm=vm, plan=name), actor=hosting.actor_of(hosting.ada, hosting.acme))
        finish_work(hosting, vm)
    assert not is_nested(hosting.engine, vm)


async def test_backup_brings_it_back_for_an_operator_but_not_for_a_tenant(hosting: Hosting) -> None:
    vm = order(hosting, "shop")
    change(hosting, ChangeVm(vm=vm, nested=True))
    backup = hosting.back_up(vm)
    change(hosting, ChangeVm(vm=vm, nested=False))
    by_tenant = (await restore_as_new(hosting, backup, "first")).json["vm"]
    by_operator = hosting.run(RestoreBackup(backup=backup, name="second"))["vm"]
    assert [is_nested(hosting.engine, each) for each in (by_tenant, by_operator, vm)] == [False, True, False]


@pytest.mark.parametrize("is_asked_for", [True, False])
async def test_import_gets_it_if_its_source_asks_for_it(hosting: Hosting, is_asked_for: bool) -> None:
    vm = hosting.run(replace(imported(hosting), kept=KeptSettings(nested=is_asked_for)))["vm"]
    assert is_nested(hosting.engine, vm) is is_asked_for


@pytest.mark.parametrize(("level", "remark"), [(4, "cannot keep nested virtualization"), (5, "gets nested")])
def test_import_promises_it_only_at_a_feature_level_that_stores_it(level: int, remark: str) -> None:
    source = DescribedVm(platform="file", name="lab", disks=(), kept=KeptSettings(nested=True))
    kept, remarks = choose_kept(source, can_keep=True, level=level)
    assert kept.nested is (level == 5)
    assert remark in remarks[0].text
