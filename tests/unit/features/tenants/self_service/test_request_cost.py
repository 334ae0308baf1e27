"""The limits of tenants count the work that a request causes, and refuse it before that work is done."""

from __future__ import annotations

import asyncio
import base64
import gzip
import itertools
from types import SimpleNamespace
from typing import Any

import pytest

from girginosvm.daemon.api import right_of_way
from girginosvm.daemon.tenants import change_limit, read_limit
from girginosvm.features.access.customer.commands import ChangeCustomer
from girginosvm.features.access.portal.commands import ChangePortal
from girginosvm.features.network.firewall import handlers
from girginosvm.features.tenants.self_service import pages
from girginosvm.features.vm.vm import user_data
from girginosvm.http import decode
from girginosvm.http.tenants.backend import Credential
from tests.support.self_service import Hosting

FIREWALL = "/v1/vms/acme-vm/firewall"
NEW_VM = {"name": "new", "plan": "acme-plan", "image": "acme-image"}
PACKED = base64.b64encode(gzip.compress(b"#cloud-config\n{}")).decode()


def rules(count: int, addresses: int) -> dict[str, Any]:
    sources = (",".join(f"10.{rule}.{n // 250}.{n % 250}" for n in range(addresses)) for rule in range(count))
    return {"rules": [{"source": source} for source in sources]}


async def test_large_firewall_is_refused_before_its_addresses_are_parsed(new_hosting: Hosting, monkeypatch) -> None:
    assert (await new_hosting.ada.send("POST", FIREWALL, rules(100, 5))).status == 202
    monkeypatch.delattr(handlers, "normalize")
    ranges = {"rules": [{"source": "::1 - ffff::, 1::1-fffe::, 2::1-fffd::, 3::1-fffc::"}]}
    for body in (rules(101, 1), rules(1, 501), ranges):
        answer = await new_hosting.ada.send("POST", FIREWALL, body)
        assert (answer.code, "100 rules with 500 addresses" in answer.text) == ("rules-invalid", True)


async def test_firewall_from_before_strict_contracts_can_change_but_not_grow(new_hosting: Hosting) -> None:
    new_hosting.run(ChangePortal(strict_contracts=False))
    assert (await new_hosting.ada.send("POST", FIREWALL, rules(120, 5))).status == 202
    new_hosting.run(ChangePortal(strict_contracts=True))
    codes = [(await new_hosting.ada.send("POST", FIREWALL, rules(count, 5))).code for count in (119, 120)]
    assert codes == ["", "rules-invalid"]


async def test_yaml_with_many_values_is_refused_only_with_strict_contracts(new_hosting: Hosting) -> None:
    text = "#cloud-config\npackages: [" + "a," * 3000 + "a]"
    body = NEW_VM | {"user_data": base64.b64encode(gzip.compress(text.encode())).decode()}
    assert "more than 3,000 keys and values" in (await new_hosting.ada.send("POST", "/v1/vms", body)).text
    new_hosting.run(ChangePortal(strict_contracts=False))
    assert (await new_hosting.ada.send("POST", "/v1/vms", body)).status == 202


async def test_long_list_continues_on_the_next_page(new_hosting: Hosting, monkeypatch) -> None:
    events = (await new_hosting.get("/v1/events"))["items"]
    monkeypatch.setattr(pages, "MAX_ROWS", len(events) - 1)
    first = await new_hosting.get("/v1/events")
    assert (first["items"], (await new_hosting.get(f"/v1/events?cursor={first['next']}"))["items"]) == (
        events[:-1],
        events[-1:],
    )


async def test_slow_reads_use_up_the_time_of_their_customer_only(hosting: Hosting, monkeypatch) -> None:
    hosting.portal.ms_per_request = 0
    monkeypatch.setattr(read_limit, "time", SimpleNamespace(thread_time=itertools.count().__next__))  # 1 s for each
    answers = [
        await client.send("GET", "/v1/events") for client in (hosting.ada, hosting.ada, hosting.ada, hosting.bob)
    ]
    assert [answer.code for answer in answers] == ["", "", "too-many", ""]


async def test_tenant_waits_for_the_change_of_an_operator_but_not_for_long(hosting: Hosting, monkeypatch) -> None:
    way = hosting.portal.executor.right_of_way
    with way.take():
        assert (await hosting.ada.send("GET", "/v1/vms")).status == 200
    monkeypatch.setattr(right_of_way, "MAX_WAIT_S", 60)
    with way.take():
        reading = asyncio.create_task(hosting.portal.backend.authenticate(Credential("session", hosting.ada.session)))
        await asyncio.sleep(0)
        assert not reading.done()
    assert (await reading).customer == hosting.acme


async def test_user_data_is_not_parsed_for_a_customer_who_may_create_no_vm(hosting: Hosting, monkeypatch) -> None:
    hosting.run(ChangeCustomer(customer=hosting.acme, self_service=False))
    monkeypatch.delattr(user_data, "normalize_user_data")
    assert (await hosting.ada.send("POST", "/v1/vms", NEW_VM | {"user_data": PACKED})).code == "provider-only"


@pytest.mark.parametrize(
    ("path", "body", "admitted"),
    [
        ("/v1/vms/acme-vm/start", {"unknown": "x" * 150_000}, 2),
        ("/v1/vms", NEW_VM | {"user_data": PACKED}, 2),
        (FIREWALL, rules(1, 2000), 2),
        ("/v1/vms/acme-vm/start", {}, 10),
    ],
    ids=["bytes", "packed", "firewall", "plain"],
)
async def test_costly_requests_use_up_the_limit_of_their_customer_only(hosting: Hosting, path, body, admitted) -> None:
    hosting.portal.ms_per_request = 0
    answers = [await hosting.ada.send("POST", path, body) for _ in range(admitted + 1)]
    assert [answer.code == "too-many" for answer in answers] == [False] * admitted + [True]
    assert (await hosting.bob.send("POST", "/v1/vms/beta-vm/stop", {})).status == 202
    hosting.portal.clock.passed_ms += 1000 * int(answers[-1].headers["Retry-After"])
    assert (await hosting.ada.send("POST", path, body)).code not in ("too-many", "portal-busy")


async def test_many_customers_share_a_limit_that_leaves_room_for_the_others(hosting: Hosting, monkeypatch) -> None:
    hosting.portal.ms_per_request = 0
    clients = [hosting.portal.tenant(hosting.add_customer(f"c{number}")) for number in range(4)]
    large = ("POST", "/v1/tokens", {"unknown": "x" * 150_000})
    assert [(await client.send(*large)).code for client in clients] == ["body-invalid"] * 4
    with monkeypatch.context() as patch:
        patch.delattr(decode, "decode_body")
        codes = [(await client.send(*large)).code for client in clients[::-1]]
    assert codes == ["portal-busy"] * 4
    assert (await hosting.bob.send("POST", "/v1/vms/beta-vm/stop", {})).status == 202


async def test_changes_of_tenants_take_turns_and_none_waits_for_ever(monkeypatch) -> None:
    limit, begun = change_limit.ChangeLimit(SimpleNamespace(monotonic_ms=lambda: 0)), []

    async def change(name: str) -> None:
        async with limit.turn():
            begun.append(name)

    async with limit.turn():
        waiting = asyncio.create_task(change("patient"))
        await asyncio.sleep(0)
        monkeypatch.setattr(change_limit, "MAX_WAIT_FOR_TURN_S", 0)
        await change("overdue")
        assert begun == ["overdue"]
    await waiting
    assert begun == ["overdue", "patient"]
