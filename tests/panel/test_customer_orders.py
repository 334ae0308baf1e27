"""What plans include, orders, locations and the quota of new customers, in the panel and the portal of a real node."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from tests.support.accessibility import LOOK_PARAMS, check
from tests.support.node_processes import create_qcow2
from tests.support.panel_sessions import OpenPanel, add_users, choose, panel_sessions, press, submit
from tests.support.portal import PortalNode, run_portal
from tests.support.portal_pages import Look, add_customer, call, dismiss, portal_visits, send_form, visit

pytestmark = pytest.mark.web


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PortalNode]:
    """The plan "large" has two locations, and the VM "shop" of customer acme has an order."""
    with run_portal(tmp_path_factory.mktemp("orders")) as node:
        add_users(node)
        node.upload_image("alma", create_qcow2(node.root / "alma.qcow2"))
        call(node, "POST", f"/v1/nodes/{call(node, 'GET', '/v1/nodes')['items'][0]['id']}/tags", tags=["ank", "ist"])
        for name, memory_mb in (("small", 256), ("large", 512)):
            call(node, "POST", "/v1/plans", name=name, vcpu=1, memory_mb=memory_mb, disk_gb=2)
        call(node, "POST", "/v1/plans/large/contents", snapshots=5, addresses=2, locations=["ank", "ist"])
        call(node, "POST", "/v1/offers", plans=["small", "large"], images=["alma"], networks=["default"])
        call(node, "POST", "/v1/customers", name="acme", email="ops@acme.example")
        call(node, "POST", "/v1/vms", name="shop", project="acme", image="alma", plan="large", extra_backups=2)
        call(node, "POST", "/v1/vms/shop/order", extra_traffic_gb=500)  # the plan has no volume
        yield node


@pytest.fixture
def open_panel(chromium: Browser, node: PortalNode) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def failures(node: PortalNode) -> list[object]:
    """Wait for the end of all operations, and return why some have failed."""
    ended = node.wait_for("/v1/operations", lambda answer: all(row["state"] != "running" for row in answer["items"]))
    return [(row["kind"], row["problem"]) for row in ended["items"] if row["state"] == "failed"]


def test_contents_and_order_are_set_shown_and_removed(open_panel: OpenPanel, node: PortalNode) -> None:
    vm = call(node, "POST", "/v1/vms", name="web", project="acme", image="alma", plan="small")["vm"]
    page = open_panel(f"#/machines/{vm}")
    choose(page.locator(".detail-head"), "Extras beyond the plan")
    submit(page, extra_addresses="1", extra_disk_gb="3")
    order = call(node, "GET", "/v1/vms/web/order")
    assert (len(order["addresses"]), order["disk_gb"]) == (2, 5)
    page.evaluate("location.hash = '#/plans'")
    plan = page.locator(".plan-line", has_text="small")
    press(plan, "Contents")
    submit(page, snapshots="0", backups="4")
    expect(plan).to_contain_text("Snapshots: 0 · Backups: 4")
    press(plan, "Contents")
    expect(page.locator("dialog [name=snapshots]")).to_have_value("0")
    submit(page, snapshots="")
    expect(plan).not_to_contain_text("Snapshots")
    assert failures(node) == []
    line = page.locator("li", has=page.get_by_role("button", name="More for web"))
    choose(line, "Remove order")
    submit(page)
    expect(line).to_have_count(0)
    assert (failures(node), len(call(node, "GET", "/v1/vms/web/order")["addresses"])) == ([], 1)


def test_node_gets_tags_and_contracts_are_switched(open_panel: OpenPanel, node: PortalNode) -> None:
    page = open_panel(f"#/nodes/{call(node, 'GET', '/v1/nodes')['items'][0]['name']}")
    choose(page.locator("main"), "Tags")
    submit(page, tags="ank\nist\nnvme")
    expect(page.locator("main")).to_contain_text("ank, ist, nvme")
    page.evaluate("location.hash = '#/customers/portal'")
    for is_strict in (False, True):
        press(page, "Change rule")
        page.set_checked("dialog [name=strict_contracts]", is_strict)
        submit(page)
        expect(page.locator("section", has_text="Strict contracts")).to_contain_text("On" if is_strict else "Off")
        assert call(node, "GET", "/v1/portal")["strict_contracts"] is is_strict


def test_customer_with_self_service_is_proposed_a_quota(open_panel: OpenPanel, node: PortalNode) -> None:
    page = open_panel("#/customers/portal")
    press(page, "Change quota")
    submit(page, vms="", memory_mb="", backups="")
    page.evaluate("location.hash = '#/customers'")
    press(page, "Create customer")
    expect(page.locator("dialog [name=vms]")).to_be_hidden()
    page.check("dialog [name=self_service]")
    submit(page, name="bakery", email="it@bakery.example", vcpu="8")
    expect(page.locator(".quota")).to_contain_text("Not limited: Backups")
    limits = {line["resource"]: line["limit"] for line in call(node, "GET", "/v1/customers/bakery/quota")["items"]}
    # The node has 32 GiB of memory and 1000 GiB of storage, less than the limits, so a quarter is proposed.
    assert (limits["vms"], limits["vcpu"], limits["memory"], limits["disk"]) == (10, 8, 8 << 30, 250 << 30)


def test_panel_says_what_has_no_effect_and_what_a_move_leaves(open_panel: OpenPanel, node: PortalNode) -> None:
    page = open_panel("#/plans")
    expect(page.locator(".loaded-list li", has_text="shop")).to_contain_text("no effect: traffic is unlimited")
    page.evaluate(f"location.hash = '#/machines/{call(node, 'GET', '/v1/vms/shop')['id']}'")
    page.get_by_role("button", name="Edit…", exact=True).click()
    page.fill("dialog [name=project]", "default")
    expect(page.locator("dialog")).to_contain_text("that customer can still log in")
    assert check(page, "move-to-project") == []


def test_tenant_chooses_a_location_and_sees_the_order(chromium: Browser, node: PortalNode) -> None:
    with portal_visits(chromium, node) as visits:
        page = visits.enter(add_customer(node, self_service=True), "create")
        expect(page.locator("[name=location]")).to_have_count(0)
        page.check("[name=plan][value=large]")
        page.check("[name=location][value=ist]")
        send_form(page, name="blog")
        dismiss(page, "blog is ready.")
        expect(page.locator("main")).to_contain_text("Locationist")
        call(node, "POST", "/v1/vms/blog/order", extra_addresses=1)
        page.reload()
        expect(page.locator("main")).to_contain_text("3, with 1 ordered extra")
        visit(page, "quota")
        expect(page.locator(".meters li", has_text="Backups")).to_contain_text("Each VM has the limit of its plan")


@pytest.mark.parametrize("look", LOOK_PARAMS)
def test_pages_are_accessible(chromium: Browser, open_panel: OpenPanel, node: PortalNode, look: Look) -> None:
    page = open_panel("#/plans", look=look)
    menu = page.locator(".loaded-list li", has_text="shop").get_by_role("button").first
    menu.scroll_into_view_if_needed()
    faults = check(page, f"orders-{look[0]}")
    menu.click()
    page.get_by_role("menuitem").first.click()
    expect(page.locator("dialog [name=extra_backups]")).to_have_value("2")
    faults += check(page, f"order-dialog-{look[0]}")
    page.keyboard.press("Escape")
    page.locator(".plan-line", has_text="large").get_by_role("button").nth(1).click()
    expect(page.locator("dialog [name=snapshots]")).to_have_value("5")
    faults += check(page, f"plan-contents-{look[0]}")
    page.keyboard.press("Escape")
    page.evaluate("location.hash = '#/customers/portal'")
    page.locator("[data-key=default-quota]").scroll_into_view_if_needed()
    faults += check(page, f"default-quota-{look[0]}")
    page.evaluate("location.hash = '#/customers'")
    press(page, "Create customer" if look[2] == "en-US" else "Müşteri oluştur")
    page.check("dialog [name=self_service]")
    page.locator("dialog [name=addresses]").scroll_into_view_if_needed()
    faults += check(page, f"new-customer-{look[0]}")
    with portal_visits(chromium, node) as visits:
        customer = add_customer(node, self_service=True)
        body = {"name": customer, "project": customer, "image": "alma", "plan": "large", "extra_disk_gb": 1}
        vm = call(node, "POST", "/v1/vms", **body)["vm"]
        page = visits.enter(customer, "create", look)
        page.check("[name=plan][value=large]")
        faults += check(page, f"portal-locations-{look[0]}")
        visit(page, f"vms/{vm}")
        page.locator(".facts").last.scroll_into_view_if_needed()
        faults += check(page, f"portal-included-{look[0]}")
    assert faults == []
