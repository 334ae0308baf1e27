"""Tenants get what the plan and the order of a VM include, and new customers a quota."""

from __future__ import annotations

from contextlib import closing

import pytest

from girginosvm.features.access.auth.commands import CreateUser
from girginosvm.features.access.portal.commands import ChangePortal
from girginosvm.features.access.portal.queries import ShowPortal
from girginosvm.features.access.quota.commands import SetDefaultQuota
from girginosvm.features.access.quota.service import customer_quota
from girginosvm.features.cluster.node.commands import SetNodeTags
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.order.commands import SetOrder
from girginosvm.features.vm.order.plan_commands import SetPlanContents
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from tests.support.customer_cluster import CustomerCluster
from tests.support.feature_engine import NODE
from tests.support.node_records import add_node
from tests.support.self_service import BILLING, Hosting


@pytest.fixture
def hosting(new_hosting: Hosting) -> Hosting:
    """The VM of acme has one snapshot and one backup. The plan "other" is offered, too."""
    new_hosting.run(AddPlan(name="other", vcpu=1, memory_mb=64, disk_gb=2))
    new_hosting.run(AddOffers(plans=("other",)))
    return new_hosting


def limits_of(cluster: CustomerCluster, customer: str) -> dict[str, int | None]:
    return {line.resource: line.limit for line in customer_quota(cluster.engine.reader, customer)}


async def test_plan_limits_the_snapshots_of_tenants_but_not_of_operators(hosting: Hosting) -> None:
    path = f"/v1/vms/{hosting.vm}/snapshots"
    assert (await hosting.get(path))["limit"] == 3
    hosting.run(ChangePortal(strict_contracts=False))
    assert (await hosting.get(path))["limit"] == 64
    hosting.run(SetPlanContents(plan="acme-plan", snapshots=2))
    assert (await hosting.ada.send("POST", path, {"name": "second"})).code == ""
    hosting.finish_task(hosting.vm, consistency="crash", allocated_bytes=0)
    assert (await hosting.ada.send("POST", path, {"name": "third"})).code == "quota-exceeded"
    assert hosting.refusal(CreateSnapshot(vm=hosting.vm, name="third")) == ""


async def test_order_adds_backups_to_those_of_the_plan_and_the_tenant_sees_it(hosting: Hosting) -> None:
    path = f"/v1/vms/{hosting.vm}"
    hosting.run(SetPlanContents(plan="acme-plan", backups=1))
    assert (await hosting.ada.send("POST", f"{path}/backups", {})).code == "quota-exceeded"
    hosting.run(SetOrder(vm=hosting.vm, extra_backups=1), actor=BILLING)
    assert (await hosting.ada.send("POST", f"{path}/backups", {})).code == ""
    shown = await hosting.get(path)
    assert (shown["included"]["backups"], shown["extras"]["backups"]) == (2, 1)


async def test_tenant_chooses_only_among_the_locations_of_the_plan(hosting: Hosting) -> None:
    hosting.run(SetNodeTags(node=NODE, tags=("ist", "old-disks")))
    hosting.run(SetPlanContents(plan="other", locations=("ist",)))
    offers = await hosting.get("/v1/offers")
    assert {plan["name"]: plan["locations"] for plan in offers["plans"]} == {"acme-plan": [], "other": ["ist"]}
    body = {"name": "new", "image": "acme-image"}
    for plan in ("acme-plan", "other"):
        tries = ({"plan": plan, "location": tag} for tag in ("old-disks", "mars"))
        answers = [await hosting.ada.send("POST", "/v1/vms", body | each) for each in tries]
        assert {answer.json["detail"] for answer in answers} == {"this plan is not available in that location"}
    await hosting.ada.send("POST", "/v1/vms", body | {"plan": "other", "location": "ist"})
    assert (await hosting.get("/v1/vms/new"))["location"] == "ist"


async def test_tenant_takes_no_addresses_or_nodes_along_to_a_plan_without_them(hosting: Hosting) -> None:
    async def resize(plan: str) -> str:
        answer = await hosting.ada.send("POST", f"/v1/vms/{hosting.vm}/resize", {"plan": plan})
        hosting.report(hosting.vm, "running")
        return answer.code and answer.json["detail"]

    add_node(hosting.engine, "n2")
    hosting.run(SetNodeTags(node="n2", tags=("ank",)))
    hosting.run(SetPlanContents(plan="other", addresses=2, locations=("ank",)))
    assert "not available in the location" in await resize("other")
    hosting.run(SetPlanContents(plan="other", locations=()))
    assert await resize("other") == ""
    assert "more addresses than this plan includes" in await resize("acme-plan")


async def test_new_cluster_limits_every_resource_of_a_new_customer(hosting: Hosting) -> None:
    assert None not in limits_of(hosting, hosting.acme).values()
    hosting.run(SetDefaultQuota(vms=2, unlimited=("vpcs",)))
    late = limits_of(hosting, hosting.add_customer("late"))
    assert (late["vms"], late["vpcs"], limits_of(hosting, hosting.acme)["vms"]) == (2, None, 25)
    items = (await hosting.get("/v1/quota"))["items"]
    assert [item["resource"] for item in items if item["for_each_vm"]] == ["snapshots", "backups"]


def test_upgraded_cluster_gets_neither_a_default_quota_nor_strict_contracts() -> None:
    cluster = CustomerCluster(level=3)
    with closing(cluster.engine):
        cluster.run(CreateUser(email="ada@example.org", password="a long hashed password", role="admin"))
        cluster.engine.raise_level(4)
        assert set(limits_of(cluster, cluster.add_customer("late")).values()) == {None}
        assert not ShowPortal().fetch(cluster.engine.reader).strict_contracts
