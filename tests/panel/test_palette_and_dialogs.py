"""What Ctrl+K finds on a real node, and what all dialogs have in common."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from tests.support.crash_cases import run_operation
from tests.support.node_cluster import run_nodes
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import OpenPanel, add_users, panel_sessions, press

pytestmark = pytest.mark.web


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    folder = tmp_path_factory.mktemp("palette")
    with run_nodes(folder) as start:
        node = start("n1").ready()
        add_users(node)
        node.upload_image("tiny", create_qcow2(folder / "tiny.qcow2"))
        network = {"name": "lan", "bridge": "br0", "cidr": "10.7.0.0/24", "gateway": "10.7.0.1", "cidr6": "fd00:7::/64"}
        node.call_ok("POST", "/v1/networks", network)
        node.call_ok("POST", "/v1/customers", {"name": "acme", "email": "it@acme.example"})
        vm = {"image": "tiny", "memory_mb": 128, "network": "lan"}
        run_operation(node, "POST", "/v1/vms", vm | {"name": "web", "tags": ["frontend"], "project": "acme"})
        run_operation(node, "POST", "/v1/vms", vm | {"name": "db"})
        yield node


@pytest.fixture
def open_panel(chromium: Browser, node: Node) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def search(page: Page, text: str) -> Locator:
    if not page.locator("dialog").count():
        page.keyboard.press("Control+k")
    page.get_by_role("combobox", name="Search").fill(text)
    return page.locator("#palette-list").get_by_role("option")


@pytest.mark.parametrize("has_list", [True, False])
def test_palette_finds_addresses_tags_customers_and_projects(open_panel: OpenPanel, node: Node, has_list: bool) -> None:
    page = open_panel("#/settings", "viewer")
    if not has_list:  # as while a long one is on its way
        page.route(lambda url: "/v1/vms?" in url and "filter=" not in url, lambda route: None)
        page.reload()
        page.wait_for_selector("main h1", state="attached")
    (vm,) = node.call("GET", "/v1/vms?filter=name=web")["items"]
    (nic,) = node.call("GET", f"/v1/vms/{vm['id']}")["nics"]
    digits, address6 = nic["mac"].replace(":", "").upper(), nic["address6"].upper()
    macs = (nic["mac"].upper().replace(":", "-"), f"{digits[:4]}.{digits[4:8]}.{digits[8:]}")
    for text in (f"{nic['address']}/24", f"[{address6.replace('FD00:7:', 'FD00:0007:')}]", *macs):
        expect(search(page, "no such thing")).to_have_count(0)
        expect(search(page, text).locator("b")).to_have_text(["web"])
    expect(search(page, "ACM").locator(".end")).to_have_text(["Customer", "Project"])
    expect(search(page, "FRONT").locator(".end")).to_have_text(["Tag"])
    page.keyboard.press("Enter")
    page.wait_for_url("**/machines?tag=frontend*")
    if has_list:
        expect(page.locator("tr[data-id]")).to_contain_text(["web"])
        expect(page.locator("tr[data-id]")).to_have_count(1)


def test_dialog_closes_with_its_page_unless_it_shows_a_secret(open_panel: OpenPanel) -> None:
    page = open_panel("#/alerts/silences")
    press(page, "Silence alerts…")
    expect(page.locator("dialog")).to_be_visible()
    page.evaluate("location.hash = '#/settings/tokens/new'")
    expect(page.locator("dialog")).to_have_count(0)
    page.locator("#f-name").fill("script")
    page.keyboard.press("Enter")
    page.wait_for_url("**/settings/tokens")
    page.evaluate("location.hash = '#/nodes'")
    expect(page.locator("tr[data-id]")).to_have_count(1)
    expect(page.locator("dialog .secret")).to_be_visible()


def test_refusal_names_the_field_and_not_the_option(open_panel: OpenPanel) -> None:
    page = open_panel("#/alerts/silences")
    press(page, "Silence alerts…")
    expect(page.locator("dialog")).to_be_visible()
    rewrite = """text => import("/components/forms/fields.js").then(
      ({ withFieldNames }) => withFieldNames(text, document.querySelector("dialog")))"""
    label = page.locator("label[for=f-duration]").inner_text()
    text = "give --duration or --other: girginosvm alert silence create --duration 2h"
    assert page.evaluate(rewrite, text) == f"give “{label}” or --other: girginosvm alert silence create --duration 2h"
    refusal = {"code": "alert-invalid", "detail": "refused", "hint": "shorten --duration"}
    page.route("**/v1/alert-silences", lambda route: route.fulfill(status=422, json=refusal))
    page.locator("#f-duration").fill("2h")
    page.locator("dialog [type=submit]").click()
    expect(page.locator("dialog .form-error .hint")).to_have_text(f"shorten “{label}”")


def test_list_of_vms_has_a_column_for_the_last_backup(open_panel: OpenPanel) -> None:
    page = open_panel("#/machines", "viewer")
    press(page, "Columns")
    page.get_by_role("menuitemcheckbox", name="Last backup").click()
    expect(page.locator("tr[data-id]")).to_contain_text(["never", "never"])
