"""Saved SSH keys, passwords, names and port forwards in the tenant portal, and the offer of ports in the panel."""

from __future__ import annotations

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.panel import test_portal_vms
from tests.panel.test_portal_vms import KEY, OTHER_LOOKS
from tests.panel.test_real_daemon import sign_in_first_time
from tests.support.accessibility import check
from tests.support.panel_sessions import choose, press
from tests.support.portal import PortalNode
from tests.support.portal_pages import (
    DESKTOP,
    MARKUP,
    PHONE,
    Look,
    Visits,
    add_customer,
    call,
    confirm,
    dismiss,
    faults_of,
    line,
    refresh,
    send_form,
    visit,
)

pytestmark = pytest.mark.web
node, visits = test_portal_vms.node, test_portal_vms.visits
OFFER = {"first_port": 10000, "last_port": 10999, "per_vm": 12, "address": "nat.example.net"}


def add_vm_behind_nat(node: PortalNode, customer: str) -> str:
    return str(call(node, "POST", "/v1/vms", name="web", project=customer, plan="small", image="alma")["vm"])


def test_saved_key_and_password_go_into_a_new_vm_that_is_then_renamed(visits: Visits, node: PortalNode) -> None:
    page = visits.enter(add_customer(node, self_service=True), "account/keys")
    press(page, "Add key…")
    send_form(page, public_key="my key")
    expect(page.locator("[name=public_key]")).to_have_attribute("aria-invalid", "true")
    confirm(page, "The key was saved.", public_key=f"{KEY[:50]}\n{KEY[50:]}")
    choose(line(page, "ada@laptop"), "Rename…")
    confirm(page, "Saved.", name="İş")
    visit(page, "create")
    page.get_by_role("checkbox", name="İş").check()
    send_form(page, name="shop", password="a long password")
    dismiss(page, "shop is ready.")
    assert call(node, "GET", "/v1/vms/shop")["ssh_keys"] == [KEY]
    visit(page, "vms/shop/manage")
    press(page, "Rename…")
    confirm(page, "The VM is now named store.", name="store")
    expect(page.locator("h1")).to_have_text("store")
    visit(page, "account/keys")
    choose(line(page, "İş"), "Delete…")
    confirm(page, "İş was deleted.")
    expect(page.get_by_text("No saved SSH keys")).to_be_visible()


def test_tenant_forwards_changes_and_deletes_ports(visits: Visits, node: PortalNode) -> None:
    customer = add_customer(node)
    vm = add_vm_behind_nat(node, customer)
    call(node, "POST", "/v1/port-offers", customer=customer, **OFFER)
    page = visits.enter(customer, f"vms/{vm}/network")
    press(page, "Forward a port…")
    send_form(page, vm_port="22", port="22")
    expect(page.locator("dialog")).to_contain_text("You can use only the ports 10000-10999")
    confirm(page, "The port is forwarded.", port="10500", count="3")
    expect(line(page, "TCP 10500-10502 → 22-24")).to_contain_text("nat.example.net:10500-10502")
    choose(line(page, "TCP 10500-10502"), "Change…")
    confirm(page, "Saved.", count="1")
    choose(line(page, "TCP 10500 → 22"), "Delete…")
    confirm(page, "TCP 10500 was deleted.")
    expect(page.get_by_text("No port is forwarded")).to_be_visible()


def test_page_of_a_vm_shows_its_ssh_command_once_a_port_is_forwarded(visits: Visits, node: PortalNode) -> None:
    customer = add_customer(node)
    call(node, "PATCH", "/v1/images/alma", login="almalinux")
    fields = {"name": "web", "project": customer, "plan": "small", "image": "alma", "ssh_keys": [KEY]}
    vm = call(node, "POST", "/v1/vms", **fields)["vm"]
    call(node, "POST", "/v1/port-offers", customer=customer, **OFFER)
    page = visits.enter(customer, f"vms/{vm}/network")
    press(page, "Forward a port…")
    confirm(page, "The port is forwarded.", vm_port="22", port="10500")
    visit(page, f"vms/{vm}")
    expect(page.get_by_role("main")).to_contain_text("ssh -p 10500 almalinux@nat.example.net")


def open_dialog(page: Page, opener: str) -> None:
    page.locator(opener).click()
    expect(page.locator("dialog")).to_be_visible()


@pytest.mark.parametrize("look", [DESKTOP, PHONE, *OTHER_LOOKS], ids=str)
def test_pages_with_keys_and_ports_have_no_faults(visits: Visits, node: PortalNode, look: Look) -> None:
    customer = add_customer(node, self_service=True)
    vm = add_vm_behind_nat(node, customer)
    call(node, "POST", "/v1/port-offers", customer=customer, **OFFER)
    port = 2000 + len(call(node, "GET", "/v1/port-forwards")["items"])
    call(node, "POST", "/v1/port-forwards", vm=vm, port=port, vm_port=22)
    page, faults, name = visits.enter(customer, "account/keys", look), [], f"{look[1]}-{look[2]}"
    open_dialog(page, "main .btn.primary")
    faults += faults_of(page, f"new-key-{name}")
    confirm(page, ".", public_key=KEY, name=MARKUP)
    expect(line(page, MARKUP)).to_be_visible()
    faults += faults_of(page, f"keys-{name}")
    visit(page, "create")
    expect(page.locator("[name=password]")).to_be_visible()
    faults += faults_of(page, f"create-with-keys-{name}")
    visit(page, f"vms/{vm}/network")
    open_dialog(page, ".card:has(.rows) header .btn >> nth=0")
    faults += faults_of(page, f"new-forward-{name}")
    send_form(page, vm_port="5060-5069", count="3")
    expect(page.locator("dialog .err")).to_contain_text("10")
    confirm(page, ".", vm_port="5060-5069")
    expect(line(page, "5060-5069")).to_be_visible()
    faults += faults_of(page, f"forwards-{name}")
    visit(page, f"vms/{vm}/manage")
    open_dialog(page, "[data-key=rebuild] .btn")
    assert faults + faults_of(page, f"rebuild-with-keys-{name}") == []


@pytest.mark.parametrize("look", [DESKTOP, PHONE], ids=str)
def test_warning_is_shown_while_the_portal_is_cut_off(visits: Visits, node: PortalNode, look: Look) -> None:
    page = visits.enter(add_customer(node), "availability", look)
    identity = page.evaluate("fetch('/v1/auth/whoami').then((answer) => answer.json())")
    page.route("**/v1/auth/whoami", lambda route: route.fulfill(json=identity | {"outdated": True}))
    refresh(page)
    expect(page.locator(".outdated")).to_be_visible()
    assert faults_of(page, "outdated") == []
    page.unroute("**/v1/auth/whoami")
    refresh(page)
    expect(page.locator(".outdated")).to_be_hidden()


def test_administrator_offers_ports_and_forwards_a_range(chromium: Browser, node: PortalNode) -> None:
    vm = add_vm_behind_nat(node, add_customer(node))
    with chromium.new_context(
        ignore_https_errors=True, locale="en-US", viewport={"width": 1440, "height": 900}
    ) as context:
        page, errors = context.new_page(), []
        page.on("pageerror", lambda error: errors.append(str(error)))
        sign_in_first_time(page, node.root)
        base = page.url.partition("#")[0]
        page.goto(f"{base}#/offers")
        press(page, "Offer ports")
        for field, value in (OFFER | {"first_port": 12000, "last_port": 12999}).items():
            page.fill(f"#f-{field}", str(value))
        faults = check(page, "port-offer")
        press(page, "Save offer")
        press(page, "Edit… 12000-12999")
        page.fill("#f-per_vm", "5")
        press(page, "Save offer")
        expect(page.locator("main")).to_contain_text("5 for each VM")
        faults += check(page, "port-offers")
        press(page, "Withdraw 12000-12999")
        page.locator("dialog").get_by_role("button", name="Withdraw", exact=True).click()
        expect(page.locator("main")).not_to_contain_text("12000-12999")

        page.goto(f"{base}#/machines/{vm}/hardware/network")
        press(page, "Forward a port…")
        page.get_by_label("Port on the nodes").fill("3000")
        page.get_by_label("Number of ports").fill("10")
        press(page, "Forward port")
        expect(page.get_by_text("TCP 3000-3009")).to_be_visible()
        assert errors + faults == []
