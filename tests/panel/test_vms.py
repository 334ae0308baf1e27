"""The panel as a whole, in Chromium: sign-in, list of VMs, keyboard, live updates and accessibility."""

from __future__ import annotations

import re
from typing import Any

import pytest
from playwright.sync_api import expect

from tests.support.accessibility import LOOKS, check
from tests.support.lab.namespaces import wait_until
from tests.support.node_records import add_pool
from tests.support.panel_sessions import PASSWORD
from tests.support.sample_cluster import IMAGE, add_user, node_id

pytestmark = pytest.mark.web
READY = "tr[data-id], .branch, .tile, .form fieldset, .capacity, .facts, .serial, .log"
PAGES = {
    "overview": "#/overview",
    "tree": "#/machines?view=tree",
    "grid": "#/machines?view=grid",
    "tree-found": "#/machines?view=tree&q=crm-0007",
    "grid-found": "#/machines?view=grid&show=attention&q=vpn-000",
    "machines": "#/machines?view=table",
    "machine": "#/machines/vm-00003",
    "serial": "#/machines/vm-00003/console/serial",
    "disks": "#/machines/vm-00003/hardware/disks",
    "nics": "#/machines/vm-00003/hardware/network",
    "history": "#/machines/vm-00004/events",
    "failed": "#/machines/vm-00015",
    "create": "#/machines/new",
    "nodes": "#/nodes",
    "node": "#/nodes/n1",
    "images": "#/images",
    "image": f"#/images/{IMAGE}",
    "pull": "#/images/new",
    "upload": "#/images/upload",
    "network": "#/network",
    "net": "#/network/{network}",
    "network-new": "#/network/new",
    "storage": "#/storage",
    "pool": "#/storage/{pool}",
    "kept": "#/storage/kept",
    "storage-new": "#/storage/new",
    "cluster": "#/cluster",
    "operations": "#/operations",
    "events": "#/events",
    "settings": "#/settings",
    "user-new": "#/settings/users/new",
    "token-new": "#/settings/tokens/new",
}


@pytest.fixture
def vm_count() -> int:
    return 160


def grow_to_10_000_vms(daemon: Any) -> None:
    """Unmanaged VMs are rows of the same list, and a node reports a thousand of them in one command."""
    daemon.add_unmanaged_vms("n2", *(f"old-{number:05}" for number in range(160, 10_000)))


def names(page: Any, max_names: int = 5) -> list[str]:
    return list(page.locator("tr[data-id] .k-name").all_inner_texts()[:max_names])


def test_wrong_password_is_reported_and_right_one_signs_in(open_page: Any, daemon: Any) -> None:
    add_user(daemon.engine, "new", "admin", must_change=True)
    page = open_page(signed_in=False)
    expect(page.locator(".first-sign-in")).to_contain_text("Sign in as admin@local.")
    page.fill("[name=username]", "new@example.org")
    page.fill("[name=password]", "wrong")
    page.keyboard.press("Enter")
    expect(page.get_by_role("alert")).to_contain_text("wrong e-mail address or password")
    page.fill("[name=password]", PASSWORD)
    page.keyboard.press("Enter")
    page.locator("[name=new-password]").wait_for()
    expect(page.get_by_role("alert")).to_be_hidden()
    expect(page.locator("[name=password]")).not_to_have_attribute("aria-invalid", "true")
    page.reload()
    page.fill("[name=username]", "admin@example.org")
    page.fill("[name=password]", PASSWORD)
    page.keyboard.press("Enter")
    page.wait_for_selector(".cluster.fault")
    assert page.evaluate("document.cookie") == ""


def test_ten_thousand_vms_need_few_elements(open_page: Any, page_errors: list[str], daemon: Any) -> None:
    grow_to_10_000_vms(daemon)
    page = open_page()
    expect(page.get_by_role("grid")).to_have_attribute("aria-rowcount", "10001")
    assert page.locator("tr[data-id]").count() < 80
    page.locator(".scroll").evaluate("e => e.scrollTop = e.scrollHeight")
    page.wait_for_selector("tr[aria-rowindex='10001']")
    assert page.locator("tr[data-id]").count() < 80
    assert page_errors == []


def test_filter_finds_address_and_announces_count(open_page: Any) -> None:
    page = open_page()
    page.keyboard.press("/")
    page.keyboard.type("10.0.77.7")
    expect(page.locator("tr[data-id]")).to_have_count(1)
    assert names(page) == ["crm-00077"]
    assert "q=10.0.77.7" in page.url


def test_changed_query_in_address_is_applied_to_open_list(open_page: Any) -> None:
    page = open_page("#/machines?q=10.0.77.7")
    expect(page.locator("tr[data-id]")).to_have_count(1)
    page.goto(page.url.partition("#")[0] + "#/machines?show=running&q=10.0.80.7&sort=vcpu.down")
    page.wait_for_selector("tr[data-id='vm-00080']")
    assert page.locator(".filter-field input").input_value() == "10.0.80.7"
    assert "Running" in page.locator(".views [aria-current]").inner_text()
    page.wait_for_selector("th[aria-sort=descending] >> text=vCPU")
    page.go_back()
    page.wait_for_selector("tr[data-id='vm-00077']")


def test_second_click_on_column_sorts_descending(open_page: Any) -> None:
    page = open_page()
    page.get_by_role("button", name="Memory", exact=True).click()
    page.wait_for_selector("th[aria-sort=ascending] >> text=Memory")
    assert page.locator("tr[data-id] td.num").nth(1).inner_text() == "1 GiB"
    page.get_by_role("button", name="Memory", exact=True).click()
    page.wait_for_selector("th[aria-sort=descending] >> text=Memory")
    assert page.locator("tr[data-id] td.num").nth(1).inner_text() == "16 GiB"


def test_shortcuts_move_open_close_and_navigate(open_page: Any) -> None:
    page = open_page()
    for key in ("j", "j", "k", "j", "Enter"):
        page.keyboard.press(key)
    name = page.locator("#detail h1 > span").first.inner_text()
    page.keyboard.press("Escape")
    expect(page.locator("tr[aria-selected=true] .k-name")).to_contain_text([name])
    page.keyboard.press("g")
    page.keyboard.press("e")
    page.wait_for_selector("[aria-current=page]:text-is('Events')")
    page.keyboard.press("?")
    page.get_by_role("dialog", name="Keyboard shortcuts").wait_for()
    expect(page.get_by_role("dialog", name="Keyboard shortcuts")).not_to_contain_text(
        "Create"
    )  # this page has nothing to create
    page.keyboard.press("Escape")
    page.keyboard.press("Control+k")
    page.get_by_role("combobox", name="Search").fill("crm-00077")
    page.keyboard.press("Enter")
    page.wait_for_selector("#detail h2:has-text('crm-00077')")


def test_j_marks_row_after_click_in_navigation_and_escape_closes_menu_first(open_page: Any) -> None:
    page = open_page("#/nodes")
    page.locator(".nav-link[data-place=machines]").first.click()
    page.wait_for_selector("tr[data-id='vm-00002']")
    page.keyboard.press("j")
    page.keyboard.press("j")
    expect(page.locator("[role=grid]:focus tr.active")).to_have_attribute("aria-rowindex", "3")
    page.keyboard.press("Enter")
    page.locator("#detail .btns [aria-haspopup=menu]").click()
    expect(page.locator(":popover-open")).to_be_visible()
    page.keyboard.press("Escape")
    expect(page.locator(":popover-open")).to_have_count(0)
    expect(page.locator("#detail")).to_be_visible()
    page.keyboard.press("Escape")
    expect(page.locator("#detail")).to_have_count(0)


def test_menu_of_narrow_window_closes_by_tap_beside_it(open_page: Any) -> None:
    page = open_page("#/storage", width=390)
    more = page.locator(".more > button")
    expect(more).to_have_attribute("aria-current", "page")
    more.click()
    expect(page.locator("#more-pages")).to_be_visible()
    page.mouse.click(40, 300)
    expect(page.locator("#more-pages")).to_be_hidden()
    page.locator(".nav-link[data-place=nodes]").first.click()
    expect(more).not_to_have_attribute("aria-current", "page")


def test_start_is_disabled_while_vm_starts(open_page: Any, daemon: Any) -> None:
    page = open_page("#/machines/vm-00077")
    daemon.report("vm-00077", "stopped", reason="destroyed")
    expect(page.locator("#detail .btn.primary")).to_be_disabled()
    daemon.report("vm-00077", "stopped", reason="shutdown")
    expect(page.locator("#detail .btn.primary")).to_be_enabled()


def test_change_in_daemon_is_shown_and_highlighted_once(open_page: Any, daemon: Any) -> None:
    page = open_page()
    page.fill(".filter-field input", "crm-00077")
    expect(page.locator("tr[data-id]")).to_have_count(1)
    page.wait_for_selector(".cluster.fault")
    row = page.locator("tr[data-id='vm-00077']")
    daemon.report("vm-00077", "crashed")
    expect(page.locator("tr.changed")).to_contain_text("Crashed")
    expect(page.locator("tr.changed")).to_have_count(0)
    page.fill(".filter-field input", "crm-000")
    daemon.report("vm-00061", "crashed")
    expect(page.locator("tr.changed[data-id='vm-00061']")).to_be_visible()
    assert "changed" not in (row.get_attribute("class") or "")  # although it was built again


def test_serial_output_is_live_and_without_control_sequences(open_page: Any, daemon: Any) -> None:
    daemon.write_serial_log("vm-00003")
    page = open_page("#/machines/vm-00003/console/serial")
    page.wait_for_selector(".serial:has-text('Started sshd')")
    assert "\x1b" not in page.locator(".serial").inner_text()
    assert "[  OK  ] Started sshd" in page.locator(".serial").inner_text()
    page.goto(page.url.partition("#")[0] + "#/machines/vm-00004/console/serial")
    expect(page.locator(".serial")).to_have_attribute(
        "data-empty", re.compile("node n2, which has the VM, is unreachable")
    )


def test_names_with_markup_are_shown_as_text(open_page: Any, page_errors: list[str]) -> None:
    page = open_page("#/machines/vm-00003")
    page.wait_for_selector("#detail h2 >> text=onerror")
    page.get_by_role("button", name=re.compile("^More for")).click()
    page.get_by_role("menuitem", name="Delete…").click()
    page.wait_for_selector("dialog h2 >> text=onerror")
    assert page.locator("img").count() == 0
    assert page_errors == []


def test_attention_items_show_reason_and_link(open_page: Any, daemon: Any) -> None:
    page = open_page("#/overview")
    assert page.locator(".attention-list li").first.locator(".shape.fault").count() == 1
    assert "2 GiB free, the disk needs 8 GiB more" in page.locator(".attention-list").inner_text()
    daemon.post("/v1/pools", name="scratch", path="/srv/scratch")
    row = f"tr[data-id='{daemon.id_of('pool', 'scratch')}']"
    for node in daemon.hosts:
        add_pool(daemon.engine, node_id(node), pool="scratch")
    page.goto(page.url.partition("#")[0] + "#/storage")
    page.wait_for_selector(row)
    for node in daemon.hosts:
        add_pool(daemon.engine, node_id(node), pool="scratch", problem="no such directory")
    page.wait_for_selector("tr.changed >> text=Failed")
    page.locator(row).click()
    page.wait_for_selector("#detail .status-note.fault:has-text('no such directory')")


def test_rows_keep_their_place_under_pointer(open_page: Any, daemon: Any) -> None:
    page = open_page("#/machines?sort=state&q=vpn-000")
    page.wait_for_selector("tr[data-id='vm-00007']")
    page.locator("tr[data-id='vm-00007']").hover()
    before = page.locator("tr[data-id]").evaluate_all("rows => rows.map((row) => row.dataset.id)")
    assert len(before) > 5
    daemon.report("vm-00007", "crashed")
    page.wait_for_selector("tr[data-id='vm-00007'] >> text=Crashed")
    assert page.locator("tr[data-id]").evaluate_all("rows => rows.map((row) => row.dataset.id)") == before
    page.mouse.move(2, 2)
    # Not wait_for_function: it evaluates a string in the page, which the content security policy forbids.
    expect(page.locator("tr[data-id]").first).to_have_attribute("data-id", "vm-00007", timeout=30_000)


def test_change_during_loading_of_a_long_list_is_not_lost(open_page: Any, daemon: Any) -> None:
    """The first part of the list is older than the change, and the last part arrives after it."""
    grow_to_10_000_vms(daemon)
    page = open_page("#/machines?q=vpn-000")
    row = page.locator("tr[data-id='vm-00007']")
    expect(row).to_contain_text("Running")
    page.wait_for_selector(".views .tab:has-text('10,000')")
    last_parts: list[Any] = []

    def hold_last_part(route: Any) -> None:
        answer = route.fetch()
        if answer.json()["next"]:
            route.fulfill(response=answer)
        else:
            last_parts.append((route, answer.json()))

    page.route(re.compile(r"/v1/vms\?.*cursor="), hold_last_part)
    page.evaluate("import('/store.js').then((store) => store.reloadSoon('vms'))")
    wait_until(lambda: page.wait_for_timeout(20) or last_parts, 30, "the request for the last part")
    daemon.report("vm-00007", "crashed")
    expect(row).to_contain_text("Crashed")
    route, part = last_parts[0]
    part["items"][-1] |= {"id": "vm-last", "name": "vpn-000-last"}  # shows when the page has used this part
    route.fulfill(json=part)
    page.wait_for_selector("tr[data-id='vm-last']")
    expect(row).to_contain_text("Crashed")


def test_vm_is_created_by_keyboard_with_visible_focus(open_page: Any, daemon: Any) -> None:
    page = open_page("#/overview")

    def is_focus_visible() -> bool:
        return bool(
            page.evaluate(
                "(() => { const e = document.activeElement, s = getComputedStyle(e);"
                " return e !== document.body && s.outlineStyle !== 'none' && parseFloat(s.outlineWidth) >= 2; })()"
            )
        )

    for key in ("g", "m"):
        page.keyboard.press(key)
    page.wait_for_selector("tr[data-id]")
    page.keyboard.press("c")
    page.wait_for_selector("#f-name:focus")
    page.keyboard.type("by-keys")
    hidden = []
    for _ in range(page.locator("form :is(input, select, textarea, button, summary, a)").count()):
        page.keyboard.press("Tab")
        if not is_focus_visible():
            hidden.append(page.evaluate("document.activeElement.outerHTML.slice(0, 120)"))
        if page.evaluate("document.activeElement.matches('.form-foot .primary')"):
            break
    assert hidden == []
    page.keyboard.press("Enter")
    page.wait_for_selector("#detail h2:has-text('by-keys')")
    page.keyboard.press("Escape")
    page.wait_for_selector("#detail", state="detached")
    assert page.evaluate("document.activeElement.getAttribute('role')") == "grid"


def test_palette_finds_actions_on_vms(open_page: Any, daemon: Any) -> None:
    daemon.write_serial_log("vm-00021")
    page = open_page()
    page.keyboard.press("Control+k")
    page.get_by_role("combobox", name="Search").fill("serial crm-00021")
    page.get_by_role("option", name="Serial log crm-00021").wait_for()
    page.keyboard.press("Enter")
    expect(page.locator(".serial")).to_contain_text("Started sshd")


def test_palette_finds_all_named_objects_and_single_actions(open_page: Any) -> None:
    page = open_page()
    page.keyboard.press("Control+k")
    field = page.get_by_role("combobox", name="Search")
    field.fill("almalinux")
    expect(page.get_by_role("option")).to_contain_text(["almalinux-10"])
    field.fill("default")
    expect(page.get_by_role("option")).to_have_count(2)  # a network and a pool
    field.fill("reboot")
    expect(page.get_by_role("option").first).to_contain_text("Reboot")
    field.fill("no such thing")
    expect(page.locator(".no-results")).to_be_visible()


def test_language_and_theme_survive_reload(open_page: Any) -> None:
    page = open_page()
    page.get_by_role("button", name="Türkçe").first.click()
    page.wait_for_selector("h1:has-text('Sanal makineler')")
    assert page.locator("html").get_attribute("lang") == "tr"
    before = page.evaluate("getComputedStyle(document.documentElement).backgroundColor")
    page.get_by_role("button", name="Açık ya da koyu").first.click()
    assert page.evaluate("getComputedStyle(document.documentElement).backgroundColor") != before
    page.reload()
    page.wait_for_selector("h1:has-text('Sanal makineler')")
    assert page.locator("html").get_attribute("data-theme") == "dark"


def test_lost_stream_shows_age_of_data_until_reconnected(open_page: Any, daemon: Any) -> None:
    page = open_page()
    page.wait_for_selector(".cluster.fault")
    daemon.cut(True)
    expect(page.locator(".disconnected")).to_contain_text("The data shown is")
    expect(page.locator(".cluster.attn")).to_contain_text("No connection")
    daemon.cut(False)
    expect(page.locator(".disconnected")).to_have_count(0, timeout=20_000)
    expect(page.locator(".cluster.fault")).to_be_visible()


@pytest.mark.parametrize(("width", "scheme", "locale"), LOOKS)
def test_every_page_is_accessible(
    open_page: Any, page_errors: list[str], width: int, scheme: str, locale: str, daemon: Any
) -> None:
    for node in ("n2", "n3"):
        daemon.start_api(node)
    daemon.write_serial_log("vm-00003")
    daemon.delete_vm("vm-00159", purge=False)
    daemon.create_vm("shop-1")
    daemon.fail_creation("shop-2")
    daemon.post("/v1/tokens", name="billing", role="operator")
    page = open_page(signed_in=False, width=width, scheme=scheme, locale=locale)
    page.wait_for_selector("main.sign-in")
    violations = check(page, f"signin-{width}-{scheme}")
    page = open_page(width=width, scheme=scheme, locale=locale)
    for name, address in PAGES.items():
        page.goto(
            page.url.partition("#")[0] + address.format(network=daemon.id_of("network"), pool=daemon.id_of("pool"))
        )
        page.evaluate("new Promise(requestAnimationFrame)")  # until then, the previous page may still be shown
        page.wait_for_selector(f".main :is({READY})")
        violations += check(page, f"{name}-{width}-{scheme}")
    assert violations == []
    assert page_errors == []
