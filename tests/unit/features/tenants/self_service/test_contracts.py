"""A customer gets what the provider has sold, and no more, and pays for nothing that has ended."""

from __future__ import annotations

from typing import Any

import pytest

from girginosvm.core.parsing.units import GIB
from girginosvm.features.backup.deleted.commands import SetDeletionRules
from girginosvm.features.backup.vm_restore.commands import ReportRestoredDisks, RestoreBackup
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.tenants.customer_end.commands import EndCustomer
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import AddDisk, GrowDisk
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.vm.commands import DestroyVm
from tests.support.feature_engine import NODE
from tests.support.node_records import add_node, add_pool
from tests.support.self_service import BILLING, Hosting
from tests.support.tenant_api import TenantClient
from tests.support.usage_records import billed_now


@pytest.fixture
def hosting(new_hosting: Hosting) -> Hosting:
    """The plan "large" is offered, too. Its disk has 4 GiB, and that of acme-plan 2 GiB."""
    new_hosting.run(AddPlan(name="large", vcpu=2, memory_mb=256, disk_gb=4))
    new_hosting.run(AddOffers(plans=("large",)))
    return new_hosting


def order(hosting: Hosting, name: str, project: str = "acme", **fields: Any) -> str:
    """Create a running VM as a billing system does, and return its ID."""
    fields = {"plan": "acme-plan", "network": hosting.own["network-id"]} | fields
    vm = str(hosting.run(hosting.creation(name, project, **fields), actor=BILLING)["vm"])
    hosting.report(vm, "running")
    return vm


def add_client(hosting: Hosting, name: str) -> TenantClient:
    """Add a customer as a billing system does, without self-service and quota, and return its owner."""
    return hosting.portal.tenant(hosting.add_customer(name))


def finish_work(hosting: Hosting, vm: str) -> None:
    """Report that the node has carried out the last change of a VM."""
    for task in hosting.engine.rows("SELECT created_index, kind FROM vm_task WHERE vm = ?", vm):
        if task["kind"].startswith("vm.restore"):
            hosting.run(ReportRestoredDisks(vm=vm, node=NODE, task=task["created_index"]))
        hosting.finish_task(vm)
    hosting.report(vm, "running")


async def attempt(hosting: Hosting, vm: str, path: str, **body: Any) -> None:
    """Send a change of a VM as ada, and let the node carry it out unless it is refused."""
    await hosting.ada.send("POST", path, body)
    finish_work(hosting, vm)


def enlarge(hosting: Hosting, vm: str) -> None:
    """Give a VM the large plan with its disk, as a billing system does."""
    for command in (ChangeVm(vm=vm, plan="large"), GrowDisk(vm=vm, size_gb=4)):
        hosting.run(command, actor=BILLING)
        finish_work(hosting, vm)


async def test_vpc_of_a_tenant_has_no_gateway_unless_one_is_offered(hosting: Hosting) -> None:
    owner = add_client(hosting, "client")
    body = {"name": "out", "cidr": "10.9.0.0/24"}
    hosting.run(AddOffers(services=("vpc-gateway",), customer=hosting.acme))
    assert [(await each.send("GET", "/v1/vpcs")).json["gateway_offered"] for each in (owner, hosting.ada)] == [
        False,
        True,
    ]
    assert (await owner.send("POST", "/v1/vpcs", body)).code == "provider-only"
    assert (await owner.send("POST", "/v1/vpcs", body | {"isolated": True})).json["isolated"]
    assert not (await hosting.ada.send("POST", "/v1/vpcs", body)).json["isolated"]


async def test_snapshots_of_one_small_vm_leave_room_for_the_next_order(hosting: Hosting) -> None:
    add_pool(hosting.engine, NODE, free_gb=1000)
    hosting.run(AddPlan(name="vps", vcpu=1, memory_mb=64, disk_gb=40))
    owner = add_client(hosting, "client")
    vm = order(hosting, "vps", "client", plan="vps")
    for number in range(30):
        if (await owner.send("POST", f"/v1/vms/{vm}/snapshots", {"name": f"s{number}"})).code:
            break
        hosting.finish_task(vm, consistency="crash", allocated_bytes=30 * GIB)
    assert hosting.refusal(hosting.creation("next", "beta", plan="vps"), actor=BILLING) == ""


async def test_restore_makes_no_second_vm_with_one_external_id(hosting: Hosting) -> None:
    ended = order(hosting, "shop", external_id="service-42")
    backup = hosting.back_up(ended)
    hosting.run(DestroyVm(vm=ended, force=True, purge=True), actor=BILLING)
    hosting.report(ended, "gone")
    order(hosting, "shop", external_id="service-42")
    hosting.refusal(RestoreBackup(backup=backup, name="old-files"))  # a refusal is right, too
    assert hosting.engine.reader.column("SELECT name FROM vm WHERE external_id = 'service-42'") == ["shop"]


async def test_restore_as_a_new_vm_keeps_to_the_offered_plans(hosting: Hosting) -> None:
    hosting.run(AddPlan(name="not-offered", vcpu=4, memory_mb=64, disk_gb=2))
    backup = hosting.back_up(order(hosting, "shop", plan="not-offered"))
    answer = await hosting.ada.send("POST", f"/v1/backups/{backup}/restore", {"name": "copy"})
    if not answer.code:
        finish_work(hosting, answer.json["vm"])
        assert (await hosting.get("/v1/vms/copy"))["plan"] in ("acme-plan", "large")


async def test_restore_gives_a_small_plan_no_large_disk(hosting: Hosting) -> None:
    vm = hosting.add_vm("shop", plan="acme-plan")
    small = hosting.back_up(vm)
    enlarge(hosting, vm)
    large = hosting.back_up(vm)
    await attempt(hosting, vm, f"/v1/backups/{small}/restore", confirm=True)
    await attempt(hosting, vm, f"/v1/vms/{vm}/resize", plan="acme-plan")
    await attempt(hosting, vm, f"/v1/backups/{large}/restore", confirm=True)
    shown = await hosting.get(f"/v1/vms/{vm}")
    assert shown["disk_gb"] <= shown["plan_disk_gb"]


async def test_restore_keeps_the_disks_that_were_bought_later(hosting: Hosting) -> None:
    vm = order(hosting, "shop")
    backup = hosting.back_up(vm)
    enlarge(hosting, vm)
    hosting.run(AddDisk(vm=vm, size_gb=1))
    finish_work(hosting, vm)
    await attempt(hosting, vm, f"/v1/backups/{backup}/restore", confirm=True)
    assert [disk["size_gb"] for disk in (await hosting.get(f"/v1/vms/{vm}"))["disks"]] == [4, 1]


async def test_tenant_does_not_resize_a_vm_that_is_sold_at_a_fixed_price(hosting: Hosting) -> None:
    vm = order(hosting, "shop", external_id="service-7")
    await attempt(hosting, vm, f"/v1/vms/{vm}/resize", plan="large")
    assert (await hosting.get(f"/v1/vms/{vm}"))["plan"] == "acme-plan"


async def test_billing_system_ends_a_customer_who_has_a_backup_and_a_vpc(hosting: Hosting) -> None:
    hosting.run(DestroyVm(vm=hosting.vm, force=True, purge=True), actor=BILLING)
    hosting.report(hosting.vm, "gone")
    hosting.run(SetDeletionRules(keep="7d"))
    refusal = hosting.refusal(EndCustomer(customer=hosting.acme), actor=BILLING)
    assert (refusal, billed_now(hosting.engine, hosting.acme)) == ("", [])


async def test_cancelled_vm_on_an_unreachable_node_is_no_longer_billed_as_running(hosting: Hosting) -> None:
    add_node(hosting.engine, "n2")
    hosting.run(ReportReachability(node=NODE, away=True), node="n2")
    hosting.run(DestroyVm(vm=hosting.vm, force=True, purge_after="7d"), actor=BILLING, node="n2")
    assert [use.name for use in billed_now(hosting.engine, hosting.acme) if use.kind == "vm"] == []
