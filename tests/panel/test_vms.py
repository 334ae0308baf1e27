"""The panel as a whole, in Chromium: sign-in, list of VMs, keyboard, live updates and accessibility."""

from __future__ import annotations

import re
from typing import Any

import pytest
from playwright.sync_api import expect

from tests.support.accessibility import LOOKS, check
from tests.support.lab.namespaces import wait_until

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
    "serial": "#/machines/vm-00003/serial",
    "disks": "#/machines/vm-00003/disks",
    "nics": "#/machines/vm-00003/network",
    "history": "#/machines/vm-00004/history",
    "failed": "#/machines/vm-00015",
    "create": "#/machines/new",
    "nodes": "#/nodes",
    "node": "#/nodes/n1",
    "images": "#/images",
    "image": "#/images/im-1",
    "pull": "#/images/new",
    "upload": "#/images/upload",
    "network": "#/network",
    "net": "#/network/net-1",
    "network-new": "#/network/new",
    "storage": "#/storage",
    "pool": "#/storage/pool-1",
    "kept": "#/storage/kept",
    "storage-new": "#/storage/new",
    "cluster": "#/cluster",
    "operations": "#/operations",
    "events": "#/events",
    "settings": "#/settings",
    "user-new": "#/settings/users/new",
    "token-new": "#/settings/tokens/new",
}


def names(page: Any, max_names: int = 5) -> list[str]:
    return list(page.locator("tr[data-id] .k-name").all_inner_texts()[:max_names])


def test_wrong_password_is_reported_and_right_one_signs_in(open_page: Any) -> None:
    page = open_page(signed_in=False)
    expect(page.locator(".first-sign-in")).to_contain_text("Sign in as admin@local.")
    page.fill("[name=username]", "operator")
    page.fill("[name=password]", "wrong")
    page.keyboard.press("Enter")
    page.get_by_role("alert").get_by_text("the name or the password is wrong").wait_for()
    page.fill("[name=password]", "given")
    page.keyboard.press("Enter")
    page.locator("[name=new-password]").wait_for()
    expect(page.get_by_role("alert")).to_be_hidden()
    expect(page.locator("[name=password]")).not_to_have_attribute("aria-invalid", "true")
    page.reload()
    page.fill("[name=username]", "operator")
    page.fill("[name=password]", "right")
    page.keyboard.press("Enter")
    page.wait_for_selector(".cluster.fault")
    assert page.evaluate("document.cookie") == ""


def test_ten_thousand_vms_need_few_elements(open_page: Any, page_errors: list[str]) -> None:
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
    page.wait_for_selector("h1:has-text('Events')")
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
    page = open_page("#/events", width=390)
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
    daemon.change("vm-00077", state="starting")
    expect(page.locator("#detail .btn.primary")).to_be_disabled()
    daemon.change("vm-00077", state="stopped")
    expect(page.locator("#detail .btn.primary")).to_be_enabled()
    daemon.change("vm-00077", state="running")


def test_change_in_daemon_is_shown_and_highlighted_once(open_page: Any, daemon: Any) -> None:
    page = open_page()
    page.fill(".filter-field input", "crm-00077")
    expect(page.locator("tr[data-id]")).to_have_count(1)
    page.wait_for_selector(".cluster.fault")
    row = page.locator("tr[data-id='vm-00077']")
    daemon.change("vm-00077", state="crashed")
    expect(page.locator("tr.changed")).to_contain_text("Crashed")
    expect(page.locator("tr.changed")).to_have_count(0)
    page.fill(".filter-field input", "crm-000")
    daemon.change("vm-00061", state="crashed")
    expect(page.locator("tr.changed[data-id='vm-00061']")).to_be_visible()
    assert "changed" not in (row.get_attribute("class") or "")  # although it was built again
    for vm in ("vm-00061", "vm-00077"):
        daemon.change(vm, state="running")


def test_serial_output_is_live_and_without_control_sequences(open_page: Any) -> None:
    page = open_page("#/machines/vm-00003/serial")
    page.wait_for_selector(".serial:has-text('Started sshd')")
    assert "\x1b" not in page.locator(".serial").inner_text()
    assert "[  OK  ] Started sshd" in page.locator(".serial").inner_text()

    def refuse(route: Any) -> None:
        route.fulfill(status=502, json={"detail": "node n2 did not answer"})

    page.route("**/serial?*", refuse)
    page.goto(page.url.partition("#")[0] + "#/machines/vm-00004/serial")
    expect(page.locator(".serial")).to_have_attribute("data-empty", "node n2 did not answer")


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
    problem = {"problem": "no such directory"}
    healthy = {**daemon.fake.rows["pools"]["pool-1"], "id": "pool-9", "name": "scratch"}
    pool = {**healthy, **problem, "nodes": [node | problem for node in healthy["nodes"]]}
    daemon.put("pools", "pool", healthy)
    page.goto(page.url.partition("#")[0] + "#/storage")
    page.wait_for_selector("tr[data-id='pool-9']")
    daemon.put("pools", "pool", pool)
    page.wait_for_selector("tr.changed >> text=Failed")
    page.locator("tr[data-id='pool-9']").click()
    page.wait_for_selector("#detail .status-note.fault:has-text('no such directory')")


def test_rows_keep_their_place_under_pointer(open_page: Any, daemon: Any) -> None:
    page = open_page("#/machines?sort=state&q=vpn-000")
    page.wait_for_selector("tr[data-id='vm-00007']")
    page.locator("tr[data-id='vm-00007']").hover()
    before = page.locator("tr[data-id]").evaluate_all("rows => rows.map((row) => row.dataset.id)")
    assert len(before) > 5
    daemon.change("vm-00007", state="crashed")
    page.wait_for_selector("tr[data-id='vm-00007'] >> text=Crashed")
    assert page.locator("tr[data-id]").evaluate_all("rows => rows.map((row) => row.dataset.id)") == before
    page.mouse.move(2, 2)
    # Not wait_for_function: it evaluates a string in the page, which the content security policy forbids.
    expect(page.locator("tr[data-id]").first).to_have_attribute("data-id", "vm-00007", timeout=30_000)
    daemon.change("vm-00007", state="running")


def test_change_during_loading_of_a_long_list_is_not_lost(open_page: Any, daemon: Any) -> None:
    """The first part of the list is older than the change, and the last part arrives after it."""
    page = open_page("#/machines?q=vpn-000")
    row = page.locator("tr[data-id='vm-00007']")
    expect(row).to_contain_text("Running")
    last_parts: list[Any] = []
    page.route(re.compile(r"/v1/vms\?.*cursor=9000"), lambda route: last_parts.append(route))  # noqa: PLW0108
    page.evaluate("import('/store.js').then((store) => store.reloadSoon('vms'))")
    wait_until(lambda: page.wait_for_timeout(20) or last_parts, 30, "the request for the last part")
    daemon.change("vm-00007", state="crashed")
    try:
        expect(row).to_contain_text("Crashed")
        last_parts[0].fulfill(json={"items": [daemon.fake.rows["vms"]["vm-00007"] | {"id": "vm-last"}], "next": ""})
        page.wait_for_selector("tr[data-id='vm-last']")
        expect(row).to_contain_text("Crashed")
    finally:
        daemon.change("vm-00007", state="running")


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


def test_palette_finds_actions_on_vms(open_page: Any) -> None:
    page = open_page()
    page.keyboard.press("Control+k")
    page.get_by_role("combobox", name="Search").fill("serial crm-00077")
    page.get_by_role("option", name="Serial log crm-00077").wait_for()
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
def test_every_page_is_accessible(open_page: Any, page_errors: list[str], width: int, scheme: str, locale: str) -> None:
    page = open_page(signed_in=False, width=width, scheme=scheme, locale=locale)
    violations = check(page, f"signin-{width}-{scheme}")
    page = open_page(width=width, scheme=scheme, locale=locale)
    for name, address in PAGES.items():
        page.goto(page.url.partition("#")[0] + address)
        page.evaluate("new Promise(requestAnimationFrame)")  # until then, the previous page may still be shown
        page.wait_for_selector(f".main :is({READY})")
        violations += check(page, f"{name}-{width}-{scheme}")
    assert violations == []
    assert page_errors == []
