"""The page of a VM, its dialogs and the form that creates one, in a cluster of three nodes on fake hosts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.panel.test_vm_changes import button, create_vm, run, visit
from tests.support.accessibility import LOOK_PARAMS, LOOKS, check
from tests.support.node_cluster import run_nodes, start_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import OpenPanel, add_users, expect_toast, panel_sessions, submit

pytestmark = pytest.mark.web
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl ada@<b>desk"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with run_nodes(tmp_path_factory.mktemp("page")) as start_node:
        node = start_voters(start_node, 3)["n1"]
        node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
        add_users(node)
        yield node


@pytest.fixture(scope="module")
def open_panel(chromium: Browser, node: Node) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


@pytest.fixture(scope="module")
def page(open_panel: OpenPanel) -> Page:
    return open_panel("#/machines", "operator")


@pytest.fixture(scope="module")
def web(node: Node) -> str:
    """A running VM on n1, in a network with IPv4, IPv6 and a name server."""
    settings = {"cidr": "10.91.0.0/22", "gateway": "10.91.0.1", "dns": ["10.91.0.53"], "dhcp": False}
    settings6 = {"cidr6": "2001:db8:1::/64", "gateway6": "2001:db8:1::1"}
    node.call("POST", "/v1/networks", {"name": "office", "bridge": "br-office", **settings, **settings6})
    return create_vm(node, "web", node="n1", network="office", address="10.91.0.7", memory_mb=128, firewall="web")


def test_list_opens_the_page_and_gets_its_filter_and_row_back(page: Page, web: str) -> None:
    visit(page, "machines?q=we&show=running")
    page.locator(f"tr[data-id='{web}'] .k-name").click()
    expect(page.locator("h1")).to_have_text("webRunning")
    tabs = page.locator("#detail .tabs a")
    places = "tabs => tabs.map((tab) => [tab.getBoundingClientRect().x, tab.getBoundingClientRect().y])"
    page.locator("#detail").evaluate("page => { page.scrollTop = page.scrollHeight; }")
    before = tabs.evaluate_all(places)
    assert len({y for _, y in before}) == 1
    for name in ("Firewall", "Backups", "Hardware"):
        tabs.filter(has_text=name).click()
        expect(page.locator("#detail [aria-current]")).to_have_text(name)
        assert tabs.evaluate_all(places) == before
    page.locator(".vm-back").click()
    expect(page.get_by_role("searchbox")).to_have_value("we")
    expect(page.locator(".views [aria-current]")).to_contain_text("Running")
    expect(page.locator("[role=grid]:focus tr.active")).to_have_attribute("data-id", web)


def test_summary_has_load_addresses_and_protection(page: Page, node: Node, web: str) -> None:
    rates = {"read_bytes_s": 2**20, "written_bytes_s": 2**21, "received_bytes_s": 300, "sent_bytes_s": 0}
    load = {"id": web, "cpu_percent": 42.4, "memory_bytes": 2**26, "uptime_s": 3 * 86_400 + 7200, **rates}
    page.route("**/v1/nodes/n1/load", lambda route: route.fulfill(json={"items": [load]}))
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    visit(page, f"machines/{web}")
    figures = ["CPU42%of 1 vCPU", "Memory64 MiBof 128 MiB", "Disk3 MiB/sread 1 MiB/s · write 2 MiB/s"]
    expect(page.locator(".vm-load .vm-tile")).to_have_text([*figures, "Network300 B/sin 300 B/s · out 0 B/s"])
    expect(page.locator(".vm-load")).to_contain_text("Uptime: 3 d 2 h")
    page.unroute("**/v1/nodes/n1/load")
    button(page, "Copy 10.91.0.7").click()
    expect_toast(page, "10.91.0.7 was copied")
    assert page.evaluate("navigator.clipboard.readText()") == "10.91.0.7"
    expect(page.locator(".detail-body")).not_to_contain_text(re.compile("TPM|Running"))

    tiles = page.locator(".vm-protection .vm-tile")
    expect(tiles).to_contain_text(["WebTCP 80, 443", "ProtectionNot protected", "No policy", "SnapshotsNone"])
    run(node, "POST", f"/v1/vms/{web}/snapshots", {"name": "first"})
    tiles.filter(has_text="Snapshots1Newest").click()
    expect(page.locator(".loaded-list li")).to_contain_text("first")


def test_network_tab_has_what_an_installer_asks_for(page: Page, node: Node, web: str) -> None:
    visit(page, f"machines/{web}/hardware/network")
    facts = page.locator("[data-section=network] .facts").first
    expect(facts).to_contain_text("Address10.91.0.7Prefix/22 · netmask 255.255.252.0Gateway10.91.0.1")
    expect(facts).to_contain_text("IPv6 prefix/64IPv6 gateway2001:db8:1::1DNS servers10.91.0.53DHCPOff")

    routed = {"name": "routed", "kind": "routed", "bridge": "br-routed", "cidr6": "2001:db8:2::/56"}
    node.call("POST", "/v1/networks", {**routed, "addresses": ["192.0.2.9"]})
    visit(page, f"machines/{create_vm(node, 'routed', network='routed', node='n1')}/hardware/network")
    expect(facts).to_contain_text("Address192.0.2.9Prefix/32 · netmask 255.255.255.255Gateway169.254.0.1")
    expect(facts).to_contain_text("IPv6 address2001:db8:2:1::1IPv6 prefix/64IPv6 gatewayfe80::1")


def test_console_says_connecting_before_its_scripts_arrive(page: Page, web: str) -> None:
    held: list[Any] = []
    page.route("**/console/page.js", lambda route: held.append(route))  # noqa: PLW0108
    visit(page, f"machines/{web}/console")
    expect(page.locator(".console-waiting")).to_have_text("Connecting…")
    page.unroute("**/console/page.js")  # this lets the held request go on
    expect(page.locator(".console-waiting")).to_have_count(0)
    button(page, "Insert ISO image…").click()
    expect_toast(page, "There is no ISO image yet")


def test_migration_lists_targets_with_reasons_and_names_the_new_node(page: Page, node: Node) -> None:
    vm = create_vm(node, "mover", node="n1")
    node.call("POST", "/v1/nodes/n2/cordon", {})
    visit(page, f"machines/{vm}")
    expect(page.locator("#detail .facts").first).to_contain_text("Machine type")  # the details are loaded
    button(page, "More for mover").click()
    page.get_by_role("menuitem", name="Migrate…").click()
    choices = page.locator("dialog .copy-choice")
    expect(choices).to_have_text(
        [re.compile(r"^n3.* GiB free for VMs"), re.compile(r"^n2.*Not possible: n2 is cordoned")]
    )
    expect(choices.last.get_by_role("radio")).to_be_disabled()
    page.get_by_label("Target storage pool").select_option("default")
    page.get_by_label("Bandwidth").fill("50")
    expect(page.locator("dialog pre").first).to_have_text(
        "girginosvm vm migrate mover --node n3 --pool default --bandwidth 50"
    )
    with page.expect_request("**/migrate") as request:
        submit(page)
    assert request.value.post_data_json == {"target": "n3", "pool": "default", "bandwidth_mib_s": 50}
    expect_toast(page, "mover is now on n3.")
    node.call("POST", "/v1/nodes/n2/uncordon", {})


def test_form_shows_the_main_choices_and_offers_a_used_key_again(page: Page, node: Node) -> None:
    visit(page, "machines/new")
    labels = page.locator(".form > fieldset > .row > :first-child")
    expect(labels).to_have_text(
        ["Name", "Image", "Size", "Disk", "Storage", "Network", "SSH keys", "Incoming connections", "", "Backups"]
    )
    page.fill("#f-name", "keyed")
    page.select_option("#f-image", "tiny")
    page.fill("#f-ssh_keys", KEY)
    page.get_by_text("More options", exact=True).click()
    page.fill("#f-address", "192.0.2.200")
    page.get_by_text("More options", exact=True).click()
    button(page, "Create keyed").click()
    expect(page.locator("#e-address")).to_be_visible()
    page.fill("#f-address", "")
    button(page, "Create keyed").click()
    expect(page.locator("h1")).to_contain_text("keyed")

    visit(page, "machines/new?node=n2")
    expect(page.locator("#f-node")).to_be_visible()
    expect(page.locator("#f-ssh_keys")).to_have_value("")
    button(page, "ada@<b>desk").click()
    expect(page.locator(".equivalent pre").nth(1)).to_contain_text(KEY)


def test_schedule_is_proposed_in_the_time_zone_of_the_browser(open_panel: OpenPanel, web: str) -> None:
    page = open_panel("#/overview", "operator")
    page.context.new_cdp_session(page).send("Emulation.setTimezoneOverride", {"timezoneId": "Europe/Berlin"})
    visit(page, f"machines/{web}/protection/schedules")
    button(page, "Add schedule…").click()
    line = page.locator("dialog pre").first
    expect(line).to_contain_text("--cron '0 3 * * *'")
    expect(line).to_contain_text("--schedule-zone Europe/Berlin")
    expect(page.locator("#f-cron")).to_be_hidden()
    page.select_option("#f-repeat", "weekly")
    page.select_option("#f-weekday", label="Monday")
    page.fill("#f-time", "00:30")
    expect(line).to_contain_text("--cron '30 0 * * 1'")
    submit(page)
    expect(page.locator(".loaded-list li")).to_contain_text("Every Monday at 00:30 (Europe/Berlin)")


def test_protected_vm_is_not_offered_for_deletion_from_a_row_of_the_list(page: Page, node: Node) -> None:
    vm = create_vm(node, "kept", start=False)
    node.call("POST", f"/v1/vms/{vm}/settings", {"delete_protection": True})
    (row,) = node.call("GET", f"/v1/vms?filter=id={vm}")["items"]
    page.evaluate("row => import('/pages/vm/vm_actions.js').then(({ deleteVm }) => deleteVm(row))", row)
    expect_toast(page, "kept is locked against deletion")
    expect(page.locator("dialog")).to_have_count(0)


def test_address_with_a_name_leads_to_the_page_of_the_id(open_panel: OpenPanel, web: str) -> None:
    expect(open_panel("#/machines/web/backups/snapshots", "viewer")).to_have_url(
        re.compile(f"#/machines/{web}/backups/snapshots$")
    )


def test_address_of_a_section_brings_it_into_view(open_panel: OpenPanel, web: str) -> None:
    phone = open_panel(f"#/machines/{web}/protection/schedules", "viewer", LOOKS[1])
    expect(phone.locator("[data-section=start-order] h3")).to_have_count(2)
    expect(phone.locator("[data-section=schedules] h3")).to_be_in_viewport()


def test_suspension_is_offered_for_customers_and_named_in_the_list(page: Page, node: Node, web: str) -> None:
    node.call_ok("POST", "/v1/customers", {"name": "acme", "email": "it@acme.example"})
    sold = create_vm(node, "sold", project="acme", start=False)
    for vm, name, count in ((web, "web", 0), (sold, "sold", 2)):
        visit(page, f"machines/{vm}")
        expect(page.locator("#detail .facts").first).to_contain_text("Firmware")
        button(page, f"More for {name}").click()
        expect(page.get_by_role("menuitem", name="Clone…")).to_be_visible()
        expect(page.get_by_role("menuitem", name=re.compile("^Suspend|^Extras"))).to_have_count(count)
    page.get_by_role("menuitem", name="Suspend").click()
    submit(page)
    visit(page, "machines")
    expect(page.locator(f"tr[data-id='{sold}'] .k-state")).to_have_text("Suspended")


def test_dialog_stays_if_an_error_moves_its_button_during_the_click(open_panel: OpenPanel, web: str) -> None:
    page = open_panel(f"#/machines/{web}/backups/snapshots", "operator")
    page.get_by_role("button", name="Create snapshot…").click()
    page.fill("dialog [name=name]", "Before Upgrade")
    page.locator("dialog [type=submit]").click(delay=50)
    expect(page.locator("dialog .err:visible")).to_have_count(1)


def test_disks_of_a_deleted_vm_can_be_kept_for_some_days(page: Page, node: Node) -> None:
    row = node.call("GET", f"/v1/vms/{create_vm(node, 'brief', start=False)}")
    page.evaluate("row => import('/pages/vm/vm_actions.js').then(({ deleteVm }) => deleteVm(row))", row)
    page.get_by_label("Keep its disks").select_option("7")
    page.fill("#typed-name", "brief")
    expect(page.locator("dialog pre").first).to_contain_text("vm delete brief --purge-after 7d")
    submit(page)
    node.wait_for("/v1/disks", lambda disks: any(disk["vm"] == "brief" and disk["purge_at"] for disk in disks["items"]))


@pytest.mark.parametrize("look", LOOK_PARAMS)
def test_page_is_accessible_and_notes_cover_nothing(open_panel: OpenPanel, web: str, look: Any) -> None:
    page = open_panel(f"#/machines/{web}", "operator", look)
    expect(page.locator(".vm-protection .state.ok").first).to_be_visible()
    page.evaluate("import('/components/toast.js').then(({ toast }) => { toast('An error. '.repeat(9), 'fault'); })")
    assert check(page, f"vm-summary-{look[0]}") == []
    note = page.locator(".toasts").bounding_box()
    for part in (".main", ".sidebar"):
        box = page.locator(part).bounding_box()
        assert note
        assert box
        is_beside = note["x"] + note["width"] <= box["x"]
        assert is_beside or box["y"] + box["height"] <= note["y"] or note["y"] + note["height"] <= box["y"], part
