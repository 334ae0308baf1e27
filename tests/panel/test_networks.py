"""Networks, addresses, firewalls and security groups in the panel, with a real daemon on a fake host."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

import msgspec
import pytest
from playwright.sync_api import Browser, Page, expect

from girginosvm.features.network.firewall.rules import PRESETS
from tests.support.accessibility import check
from tests.support.node_processes import Node, create_qcow2
from tests.support.sample_cluster import MARKUP

pytestmark = pytest.mark.web

FIREWALL = "/v1/vms/web01/firewall"
USER = {"email": "admin@example.org", "password": "a password of my own"}
BRIDGES = {"br0": {"name": "br0", "up": True, "ports": ["eth0"]}}
NEIGHBOURS = {"192.0.2.1": ["02:00:00:00:00:01"], "192.0.2.77": ["02:00:00:00:00:77"]}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    root = tmp_path_factory.mktemp("networks")
    (root / "var/lib/girginosvm").mkdir(parents=True)
    (root / "var/lib/girginosvm/fake-host.json").write_text(json.dumps({"neighbours": NEIGHBOURS, "bridges": BRIDGES}))
    with Node(root) as node:
        node.ready().upload_image("tiny", create_qcow2(root / "image.qcow2"))
        addresses = {"cidr": "192.0.2.0/24", "gateway": "192.0.2.1", "cidr6": "2001:db8:1::/64"}
        node.call("POST", "/v1/networks", {"name": "public", "bridge": "br-public", "vlan": 4001, **addresses})
        assert "vm" in node.call("POST", "/v1/vms", {"name": "web01", "image": "tiny", "network": "public"})
        node.call("POST", "/v1/users", {**USER, "role": "admin", "must_change": False})
        yield node


@pytest.fixture(scope="module")
def page(chromium: Browser, node: Node) -> Iterator[Page]:
    with chromium.new_context(
        reduced_motion="reduce",
        base_url=f"https://127.0.0.1:{node.port}/",
        ignore_https_errors=True,
        locale="en-US",
        timezone_id="Europe/Istanbul",
        viewport={"width": 1440, "height": 900},
    ) as context:
        page = context.new_page()
        errors: list[str] = []
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.goto("/")
        page.fill("[name=username]", USER["email"])
        page.fill("[name=password]", USER["password"])
        page.keyboard.press("Enter")
        page.wait_for_selector(".app")
        yield page
        assert errors == []


def press(page: Page, name: str) -> None:
    page.get_by_role("button", name=name, exact=True).press("Enter")


def open_vm(page: Page, node: Node, tab: str) -> None:
    page.goto(f"#/machines/{node.call('GET', '/v1/vms/web01')['id']}/{tab}")


def test_rules_are_edited_confirmed_and_tested(page: Page, node: Node) -> None:
    presets = page.evaluate("import('/firewall_rules.js').then((module) => module.PRESETS)")
    assert presets == json.loads(msgspec.json.encode(PRESETS))
    open_vm(page, node, "firewall")
    press(page, "Load a preset")
    page.get_by_role("menuitem", name="Web").click()
    press(page, "Add rule")
    page.get_by_label("Rule 2: Ports").fill("99999")
    page.get_by_label("Rule 2: Comment").fill(MARKUP)
    press(page, "Save rules")
    expect(page.locator("#rule-error-1")).to_contain_text("'99999' is not a port")
    press(page, "Rule 2: Move up")
    page.get_by_label("Rule 1: Ports").fill("23, 22")
    page.get_by_label("Undo unless confirmed").check()
    press(page, "Save rules")
    expect(page.locator(".observed tbody tr").first).to_contain_text(f"TCP 22,23own rule · {MARKUP}")
    expect(page.get_by_label("Rule 1: Ports")).to_have_value("22,23")
    expect(page.get_by_role("timer")).to_contain_text("apply again in 1 min")
    page.fill(".packet-test [name=remote]", "203.0.113.9")
    page.fill(".packet-test [name=port]", "443")
    press(page, "Test")
    expect(page.locator(".packet-test")).to_contain_text("Accepted. Rule 2 decides")
    assert check(page, "firewall") == []
    page.set_viewport_size({"width": 390, "height": 844})
    assert page.locator("#detail").evaluate("(detail) => detail.scrollWidth <= detail.clientWidth")
    page.set_viewport_size({"width": 1440, "height": 900})
    press(page, "Confirm")
    expect(page.get_by_role("timer")).to_be_hidden()
    assert [rule["ports"] for rule in node.call("GET", FIREWALL)["policy"]["rules"]] == ["22,23", "80,443"]


def test_unsaved_rules_survive_change_by_another_user(page: Page, node: Node) -> None:
    node.call("POST", f"{FIREWALL}/preset", {"name": "ssh-only"})
    open_vm(page, node, "firewall")
    ports = page.get_by_label("Rule 1: Ports")
    expect(ports).to_have_value("22")
    ports.fill("2222")
    node.call("POST", f"{FIREWALL}/preset", {"name": "db"})
    expect(page.locator(".observed")).to_contain_text("3306")
    assert ports.input_value() == "2222"
    expect(ports).to_be_focused()
    expect(page.get_by_role("button", name="Save rules")).to_be_disabled()
    revision = node.call("GET", FIREWALL)["revision"]
    press(page, "Keep my version")
    with page.expect_request(lambda request: request.method == "POST") as sent:
        press(page, "Save rules")
    body: Any = sent.value.post_data_json
    assert body["revision"] == revision
    expect(page.locator(".observed")).to_contain_text("2222")


def test_security_group_is_created_joined_edited_and_deleted(page: Page, node: Node) -> None:
    node.call("POST", "/v1/security-groups", {"name": "unused"})
    page.goto("#/network/groups/new")
    page.fill("input[name=name]", "unused")
    press(page, "Add rule")
    press(page, "Create security group")
    expect(page.get_by_role("alert")).to_have_text("Security group unused already exists.")
    page.fill("input[name=name]", "admins")
    press(page, "Create security group")
    page.get_by_role("link", name="unused").click()
    press(page, "Delete…")
    press(page, "Delete unused")
    expect(page.locator("tr[data-id]:not(.removed)")).to_have_text([re.compile("admins")])
    open_vm(page, node, "firewall")
    page.get_by_label("admins").check()
    press(page, "Save rules")
    expect(page.locator(".observed")).to_contain_text("group admins")
    page.goto("#/network/groups/admins/rules")
    expect(page.locator("main")).to_contain_text("these VMs: web01")
    page.get_by_label("Rule 1: Remote addresses").fill("198.51.100.0/24")
    page.get_by_label("Rule 1: Direction").select_option("out")
    press(page, "Save rules")
    expect(page.get_by_text("Not saved")).to_be_hidden()
    assert node.call("GET", "/v1/security-groups/admins")["rules"][0]["destination"] == "198.51.100.0/24"
    assert check(page, "security-group") == []


def test_addresses_are_reserved_synced_pinned_announced_and_looked_up(page: Page, node: Node) -> None:
    page.goto(f"#/network/{node.call('GET', '/v1/networks/public')['id']}")
    details, dialog = page.locator("#detail"), page.locator("dialog")
    press(page, "Reserve…")
    page.fill("dialog [name=address]", "192.0.2.150")
    press(page, "Reserve address")
    expect(dialog).to_have_count(0)
    press(page, "Release 192.0.2.150")
    dialog.get_by_role("button", name="Release").click()
    expect(details).to_contain_text("No address is reserved.")
    press(page, "Sync or repair…")
    expect(dialog).to_contain_text("Differences: 1. Corrected: 0.")
    press(page, "Sync")
    expect(dialog).to_contain_text("Corrected: 1.")
    page.keyboard.press("Escape")
    expect(details).to_contain_text("192.0.2.77")
    press(page, "Pin gateway…")
    press(page, "Pin gateway")
    expect(details).to_contain_text("02:00:00:00:00:01")
    assert check(page, "network-addresses") == []
    details.get_by_role("link", name="192.0.2.2", exact=True).click()
    expect(page.locator(".address-history li")).to_contain_text("web01")
    page.fill("[name=at]", "2020-05-18T14:30")
    press(page, "Look up")
    expect(page.locator("main")).to_contain_text("No assignment was found.")
    assert "at=2020-05-18T11%3A30" in page.url
    open_vm(page, node, "network")
    expect(details).to_contain_text("2001:db8:1:")
    press(page, "Announce addresses")
    expect(page.locator(".toasts")).to_contain_text("The addresses of web01 were announced.")


def test_forms_create_routed_network_and_vpc(page: Page) -> None:
    page.goto("#/network/new?name=extra&bridge=br-extra&kind=routed&cidr=203.0.113.8/29&cidr6=wrong")
    press(page, "Create extra")
    expect(page.locator("#e-cidr6")).to_be_visible()  # among the folded fields
    page.fill("#f-cidr6", "2001:db8:2::/56")
    press(page, "Create extra")
    expect(page.get_by_role("row", name="extra")).to_contain_text(re.compile("Routed.*2001:db8:2::/56.*Locked"))
    page.get_by_role("link", name="Create VPC").click()
    page.fill("#f-name", "acme")
    page.fill("#f-cidr", "10.0.0.0/24")
    press(page, "Create acme")
    expect(page.get_by_role("row", name="acme")).to_contain_text("VPC")
    with page.expect_response(re.compile(r"/v1/placement\?.*network=extra")) as preview:
        page.goto("#/machines/new?network=extra")
    assert preview.value.ok
    expect(page.locator("#f-firewall")).to_have_value("locked")


def test_bridge_is_chosen_from_those_of_the_host_and_a_wrong_one_is_reported(page: Page, node: Node) -> None:
    page.goto("#/network/new")
    note = page.locator("#s-bridge")
    expect(note).to_have_text("Bridges with a card: br0.")
    expect(page.locator("#v-bridge option")).to_have_attribute("value", "br0")
    for name, text in (("br0", "Connected through eth0."), ("eth0", "is not a bridge"), ("vmbr0", "no network card")):
        page.fill("[name=bridge]", name)
        expect(note).to_contain_text(text)
    page.fill("[name=name]", "typo")
    page.click("form [type=submit]")
    page.get_by_role("row", name="typo").click()
    expect(page.locator(".detail .status-note")).to_contain_text("vmbr0 has no network card")
    page.goto(f"#/nodes/{node.call('GET', '/v1/nodes')['items'][0]['name']}")
    lines = page.locator(".host-network li")
    expect(lines.filter(has_text="vmbr0")).to_contain_text("No card")
    expect(lines.filter(has_text="Bridge · eth0")).to_contain_text("br0")
    assert check(page, "node-network-devices") == []
