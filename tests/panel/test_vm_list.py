"""The table of VMs: load, filters, columns, the menu of a row and ranges; and the texts of other lists."""

from __future__ import annotations

from typing import Any

import pytest
from playwright.sync_api import Page, expect

from tests.support.accessibility import LOOK_PARAMS, check

pytestmark = pytest.mark.web
ROWS = "tr[data-id]"
CUT = "elements => elements.filter((e) => e.scrollWidth > e.clientWidth).map((e) => e.textContent)"


def measure(page: Page, cpu_percent: dict[str, int]) -> None:
    """Let the page get this load, as it does when its tab is shown again."""
    rates = dict.fromkeys(("read_bytes_s", "written_bytes_s", "received_bytes_s", "sent_bytes_s"), 3 << 20)
    items = [
        {"id": vm, "cpu_percent": value, "memory_bytes": 512 << 20, "uptime_s": 97_200, **rates}
        for vm, value in cpu_percent.items()
    ]
    page.route("**/v1/load?*", lambda route: route.fulfill(json={"items": items}))
    with page.expect_response(lambda answer: "/v1/load?" in answer.url and answer.ok):
        page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")


def ids(page: Page) -> list[str]:
    return list(page.locator(ROWS).evaluate_all("rows => rows.map((row) => row.dataset.id)"))


def choose(page: Page, button: str, item: str) -> None:
    page.locator(".tools-row").get_by_role("button", name=button, exact=True).click()
    page.locator(":popover-open").get_by_text(item, exact=True).click()


def test_load_sorts_the_rows_but_moves_none_under_the_pointer(open_page: Any) -> None:
    page = open_page()
    measure(page, {"vm-00000": 10, "vm-00001": 95, "vm-00009": 99})  # the last one is stopped
    page.get_by_role("button", name="CPU load").click()
    first = page.locator(ROWS).first
    expect(first.locator(".figure")).to_have_text(["95%", "512 MiB", "1 d 3 h"])
    first.hover()
    measure(page, {"vm-00000": 80, "vm-00001": 5})
    expect(first.locator(".c-cpu")).to_have_text("5%")
    assert ids(page)[:2] == ["vm-00001", "vm-00000"]
    page.keyboard.press("j")
    active = page.locator("tr.active").get_attribute("data-id")
    page.mouse.move(2, 2)
    expect(first).to_have_attribute("data-id", "vm-00000")
    expect(page.locator("tr.active")).to_have_attribute("data-id", active)


def test_filters_are_combined_and_kept_in_the_address(open_page: Any, daemon: Any) -> None:
    daemon.post("/v1/networks", name="vlan1", bridge="br-vlan1")
    for number in range(1, 40, 2):
        daemon.post(f"/v1/vms/vm-{number:05}/nics", network="vlan1")
    page = open_page()
    choose(page, "Tag", "web")
    choose(page, "Other filters", "Network")
    page.get_by_role("menuitemcheckbox", name="vlan1").click()
    expect(page.locator(ROWS)).to_have_count(7)
    choose(page, "Other filters", "External ID")
    page.get_by_role("searchbox", name="External ID").fill("bill-21")
    page.keyboard.press("Enter")
    assert page.url.endswith("#/machines?tag=web&network=vlan1&external_id=bill-21")
    page.reload()
    expect(page.locator(ROWS)).to_have_attribute("data-id", "vm-00021")
    expect(page.locator(".chip.on")).to_have_text(["Tag: web", "Network: vlan1", "External ID: bill-21"])


def test_chosen_columns_are_remembered(open_page: Any) -> None:
    page = open_page()
    headers = page.locator("thead")
    choose(page, "Columns", "Plan")
    page.get_by_role("menuitemcheckbox", name="Address").click()
    assert check(page, "vm-columns") == []
    assert page.locator(".scroll").evaluate("list => list.scrollWidth <= list.clientWidth")
    page.reload()
    expect(headers).to_contain_text("Plan")
    expect(headers).not_to_contain_text("Address")
    choose(page, "Columns", "Default columns")
    expect(headers).to_contain_text("Address")
    expect(headers).not_to_contain_text("Plan")


def test_shift_selects_a_range_in_the_order_of_the_screen(open_page: Any) -> None:
    page = open_page("#/machines?sort=name.down")
    boxes = page.locator("[data-selects]")
    boxes.nth(1).click()
    boxes.nth(5).click(modifiers=["Shift"])
    page.locator(ROWS).nth(4).locator(".k-b").click(modifiers=["Shift"])
    checked = page.locator("[data-selects]:checked").evaluate_all("boxes => boxes.map((box) => box.dataset.selects)")
    assert checked == ids(page)[1:4]


def test_menu_of_a_row_fits_its_state_and_opens_by_key(open_page: Any) -> None:
    page = open_page("#/machines?q=shop-db-00009")
    page.get_by_role("button", name="Actions for shop-db-00009").click()
    expect(page.get_by_role("menuitem", name="Start")).to_be_visible()
    expect(page.get_by_role("menuitem", name="Reboot")).to_have_count(0)
    page.keyboard.press("Escape")
    expect(page.locator(".row-menu")).to_have_count(0)
    page.keyboard.press(".")
    with page.expect_request("**/v1/vms/vm-00009/start"):
        page.get_by_role("menuitem", name="Start").click()
    expect(open_page(user="viewer").locator(".k-menu")).to_have_count(0)


@pytest.mark.parametrize("look", LOOK_PARAMS)
def test_no_state_of_a_tile_and_no_text_of_an_event_is_cut(open_page: Any, daemon: Any, look: Any) -> None:
    for n in range(150):  # each new problem is an event
        daemon.report("vm-00015", "stopped", problem_code="start-failed", problem="word " * (n % 70 + 1))
    page = open_page("#/machines?view=grid&node=n3", width=look[0], scheme=look[1], locale=look[2])
    daemon.set_unreachable("n3")
    page.wait_for_selector(".tile.unknown")
    assert page.locator(".tile .state .clip").evaluate_all(CUT) == []
    daemon.set_unreachable()
    page.evaluate("location.hash = '#/events'")
    expect(page.get_by_role("grid")).to_contain_text("word word")  # the key does nothing before the rows are there
    page.get_by_role("grid").focus()
    page.keyboard.press("End")
    expect(page.locator("tr.active")).to_be_in_viewport(ratio=0.9)
    assert page.locator(f"{ROWS} .k-name").evaluate_all(CUT) == []
    assert page.locator(ROWS).count() < 60


def test_button_of_a_dialog_on_top_of_another_one_submits_its_own_form(open_page: Any) -> None:
    page = open_page()
    page.evaluate("""async () => {
        const { confirm } = await import("./components/forms/dialog.js");
        for (const name of ["lower", "upper"])
            confirm({ title: name, body: [], button: name, action: () => (document.body.dataset.done = name) });
    }""")
    page.get_by_role("button", name="upper").click()
    expect(page.locator("body")).to_have_attribute("data-done", "upper")
