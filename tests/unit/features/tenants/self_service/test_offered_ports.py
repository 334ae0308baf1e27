"""Tenants forward offered ports to their own VMs. ``tests/drivers/test_port_forwards.py`` sends packets."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Invalid
from girginosvm.features.access.portal.commands import ReportPortal
from girginosvm.features.network.ipam.port_forward_commands import AddForward, ChangeForward, RemoveForward
from girginosvm.features.network.ipam.port_forward_queries import ListForwards
from girginosvm.features.tenants.port_offer.commands import RemovePortOffer, SetPortOffer
from girginosvm.features.tenants.suspension.commands import SuspendVm
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.interfaces import AddInterface
from tests.support.feature_engine import NODE
from tests.support.self_service import Hosting

OFFER = SetPortOffer(first_port=10000, last_port=10009, per_vm=4, address=" NAT.example.net. ")
PATH = "/v1/vms/web/port-forwards"


@pytest.fixture
def offering(new_hosting: Hosting) -> Hosting:
    """Each customer has a VM "web" behind NAT, and ten ports are offered to all."""
    new_hosting.vm = new_hosting.add_vm("web", "acme")
    new_hosting.add_vm("web", "beta")
    new_hosting.run(OFFER)
    return new_hosting


async def add(hosting: Hosting, **body: Any) -> str:
    """Forward ports as ada, and return the name of the forward, or the code of the error."""
    answer = await hosting.ada.send("POST", PATH, body)
    assert hosting.secrets_in(answer.text) == []
    return answer.code or answer.json["name"]


async def change(hosting: Hosting, name: str, **body: Any) -> str:
    answer = await hosting.ada.send("PATCH", f"/v1/port-forwards/{name}", body)
    return answer.code or answer.json["name"]


def made_by(hosting: Hosting) -> dict[str, str]:
    return {each.name: each.made_by for each in ListForwards().fetch(hosting.engine.reader).items}


async def test_tenant_forwards_changes_and_deletes_a_range(offering: Hosting) -> None:
    assert await add(offering, port=10002, vm_port=5060, count=3, protocol="udp") == "udp-10002-10004"
    shown = await offering.get(PATH)
    assert [shown[name] for name in ("address", "limit", "used", "nics")] == ["nat.example.net", 4, 3, [0]]
    assert await change(offering, "udp-10002-10004", port=10003, count=4) == "udp-10003-10006"
    assert made_by(offering) == {"udp-10003-10006": "tenant"}
    assert (await offering.ada.send("DELETE", "/v1/port-forwards/udp-10003", {})).status == 204
    assert [event["text"] for event in (await offering.get("/v1/events?limit=3"))["items"]] == [
        "the port forward udp-10003-10006 to VM web was removed",
        "the port forward udp-10002-10004 was changed: udp-10003-10006 leads to 5060-5063 on VM web",
        "the port forward udp-10002-10004 was added: it leads to 5060-5062 on VM web",
    ]


async def test_forwards_keep_to_the_offer(offering: Hosting) -> None:
    for outside in ({"port": 22}, {"port": 9999}, {"port": 10010}, {"port": 10008, "count": 3}):
        assert await add(offering, **outside) == "body-invalid", outside
    assert await add(offering, port=10000, count=5) == "quota-exceeded"
    assert await add(offering, port=10006, count=3) == "tcp-10006-10008"
    assert await add(offering, count=2, protocol="udp") == "quota-exceeded"
    assert await change(offering, "tcp-10006", port=10008) == "body-invalid"
    assert await change(offering, "tcp-10006", port=10000, count=5) == "quota-exceeded"
    offering.run(replace(OFFER, per_vm=1))
    assert await change(offering, "tcp-10006", count=2) == "tcp-10006-10007"
    offering.run(replace(OFFER, per_vm=0, customer=offering.acme))
    assert await add(offering, port=10000) == "provider-only"
    assert (await offering.bob.send("POST", PATH, {})).status == 201
    for customer in (offering.acme, ""):
        offering.run(RemovePortOffer(customer=customer))
    assert await change(offering, "tcp-10006", count=1) == "provider-only"
    assert (await offering.ada.send("DELETE", "/v1/port-forwards/tcp-10006", {})).status == 204


async def test_ports_of_another_customer_and_of_the_portal_are_never_given(offering: Hosting) -> None:
    offering.run(
        ChangeVm(
            vm=offering.engine.rows("SELECT id FROM vm WHERE name = 'web' AND project = 'beta'")[0]["id"],
            name="beta-web",
        )
    )
    assert (
        await offering.bob.send("POST", "/v1/vms/beta-web/port-forwards", {"port": 10002, "count": 4})
    ).status == 201
    offering.run(ReportPortal(node=NODE, state="serving", bind="[::]:10008"))
    for taken in ({"port": 10005}, {"port": 10001, "count": 2}, {"port": 10008}):
        assert await add(offering, **taken) == "forward-port-taken", taken
    assert await change(offering, "tcp-10002", vm_port=22) == "forward-missing"
    assert await add(offering, count=3) == "quota-exceeded"
    assert {await add(offering, count=2) for _ in range(2)} == {"tcp-10000-10001", "tcp-10006-10007"}


async def test_forward_of_an_operator_is_shown_and_kept_from_tenants(offering: Hosting) -> None:
    vm, vpc = offering.vm, offering.own["vpc-id"]
    offering.run(AddInterface(vm=vm, network=vpc))
    offering.finish_task(vm)
    forward = offering.run(AddForward(vm=vm, port=10000, count=5, nic=1))["forward"]
    shown = await offering.get(PATH)
    assert ([each["by_provider"] for each in shown["items"]], shown["used"]) == ([True], 0)
    assert await change(offering, forward, vm_port=22) == "provider-only"
    for path in (f"/v1/port-forwards/{forward}", f"/v1/vms/web/vpcs/{vpc}"):
        assert (await offering.ada.send("DELETE", path, {})).code == "provider-only", path
    offering.run(RemoveForward(forward=forward))
    assert await add(offering, port=10000, nic=1) == "tcp-10000"
    assert (await offering.ada.send("DELETE", f"/v1/vms/web/vpcs/{vpc}", {})).status == 202
    offering.finish_task(vm)
    assert made_by(offering) == {}


async def test_forward_stays_the_tenants_only_with_its_vm_and_customer(offering: Hosting) -> None:
    given, _ = [(await offering.ada.send("POST", PATH, {"port": port})).json["id"] for port in (10000, 10001)]
    offering.run(ChangeForward(forward=given, vm_port=22))
    assert made_by(offering) == {"tcp-10000": "tenant", "tcp-10001": "tenant"}
    offering.run(ChangeForward(forward=given, vm=offering.add_vm("other", "beta")))
    offering.run(ChangeVm(vm=offering.vm, project="beta", name="gift"))
    assert made_by(offering) == {"tcp-10000": "operator"}


async def test_vm_that_is_suspended_or_not_behind_nat_gets_no_forward(offering: Hosting) -> None:
    assert (await offering.ada.send("POST", "/v1/vms/acme-vm/port-forwards", {})).code == "forward-unsupported"
    name = await add(offering)
    offering.run(SuspendVm(vm=offering.vm))
    assert [await add(offering), await change(offering, name, vm_port=22)] == ["vm-suspended"] * 2


async def test_tenant_forwards_nothing_at_level_3(hosting: Hosting) -> None:
    """A node with release 0.3.0 refuses these entries, so all others must."""
    vm, actor = hosting.add_vm("web", "acme"), hosting.actor_of(hosting.ada, hosting.acme)
    forward = hosting.run(AddForward(vm=vm, port=2222))["forward"]
    for command in (
        AddForward(vm=vm, port=80),
        ChangeForward(forward=forward, port=80),
        RemoveForward(forward=forward),
    ):
        assert hosting.refusal(command, actor=actor) == "provider-only"
    assert (await hosting.get(PATH))["limit"] == 0


async def test_offer_has_no_port_of_the_nodes(offering: Hosting) -> None:
    assert offering.refusal(replace(OFFER, last_port=17000)) == "forward-port-taken"
    for wrong in ({"last_port": 9999}, {"address": "https://nat.example.net"}, {"address": ""}):
        with pytest.raises(Invalid):
            replace(OFFER, **wrong).validate()
