"""VMs as table, tree and grid, with mouse and keyboard."""

from __future__ import annotations

from typing import Any

import pytest
from playwright.sync_api import expect

from tests.support.sample_cluster import add_vm, node_id

pytestmark = pytest.mark.web
VIEWS = {"table": "tr[data-id='{}']", "tree": "[data-line='vm {}']", "grid": "[data-cell='vm {}']"}


@pytest.fixture
def vm_count() -> int:
    return 1000


@pytest.fixture
def node_count() -> int:
    """The nodes are in eight racks."""
    return 30


def node_line(name: str) -> str:
    return f"[data-line='node {node_id(name)}']"


def active_text(page: Any) -> str:
    """The first line of the active item."""
    active_id = page.locator("[role=tree], [role=grid]").get_attribute("aria-activedescendant")
    return str(page.locator(f"id={active_id}").inner_text().split("\n")[0]) if active_id else ""


def press(page: Any, *keys: str) -> str:
    for key in keys:
        page.keyboard.press(key)
    return active_text(page)


@pytest.mark.parametrize("view", VIEWS)
def test_every_layout_follows_new_changed_and_removed_vm(open_page: Any, daemon: Any, view: str) -> None:
    page = open_page(f"#/machines?view={view}&q=crm-0006")
    element = page.locator(VIEWS[view].format("vm-00061"))
    expect(element).to_contain_text("Running")
    daemon.report("vm-00061", "crashed")
    expect(element).to_contain_text("Crashed")
    daemon.report("vm-00061")
    expect(element).to_contain_text("Running")
    new_vm = add_vm(daemon.engine, 1008, "n30", name="crm-00060")
    expect(page.locator(VIEWS[view].format(new_vm))).to_contain_text("crm-00060")
    daemon.delete_vm(new_vm)
    expect(page.locator(VIEWS[view].format(new_vm))).to_have_count(0)


def test_change_is_highlighted_once_in_tree_and_grid(open_page: Any, daemon: Any) -> None:
    for view, changed in (("tree", ".branch.changed"), ("grid", ".tile.changed")):
        page = open_page(f"#/machines?view={view}&q=crm-0006")
        page.wait_for_selector(VIEWS[view].format("vm-00061"))
        daemon.report("vm-00061", "paused")
        expect(page.locator(changed)).to_contain_text("Paused")
        expect(page.locator(changed)).to_have_count(0)
        daemon.report("vm-00061")
        expect(page.locator(changed)).to_contain_text("Running")


def test_layout_is_kept_in_address_and_browser(open_page: Any) -> None:
    page = open_page("#/machines")
    expect(page.get_by_role("grid")).to_have_attribute("aria-rowcount", "1001")
    page.get_by_role("button", name="Tree").click()
    page.get_by_role("tree", name="VMs").wait_for()
    assert "view=tree" in page.url
    page.get_by_role("button", name="Needs attention").click()
    assert "view=tree" in page.url
    assert "show=attention" in page.url
    base = page.url.partition("#")[0]
    page.goto(f"{base}#/nodes")
    page.goto(f"{base}#/machines")
    page.get_by_role("tree").wait_for()
    assert page.url.endswith("#/machines?view=tree")
    page.reload()
    page.get_by_role("tree").wait_for()
    # The address has priority over the stored layout. In old addresses `view` names the view.
    page.goto(f"{base}#/machines?view=grid")
    page.wait_for_selector(".tile")
    page.goto(f"{base}#/machines?view=attention")
    page.wait_for_selector(".views [aria-current]:has-text('Needs attention')")
    assert "view=tree" in page.url
    page.get_by_role("button", name="Table").click()
    page.goto(f"{base}#/machines")
    page.wait_for_selector("tr[data-id]")


def open_focused_tree(open_page: Any) -> Any:
    """Open the tree and focus it."""
    page = open_page("#/machines?view=tree")
    page.wait_for_selector(".branch")
    page.get_by_role("tree").focus()
    return page


def test_tree_is_operated_by_keyboard(open_page: Any) -> None:
    page = open_focused_tree(open_page)
    assert press(page) == "rack1"
    assert press(page, "ArrowDown") == "n1"
    n1 = page.locator(node_line("n1"))
    expect(n1).to_have_attribute("aria-expanded", "false")
    assert press(page, "ArrowRight") == "n1"  # expands
    expect(n1).to_have_attribute("aria-expanded", "true")
    assert press(page, "ArrowRight") == "billing-00090"  # the first child
    vm_element = page.locator("[data-line='vm vm-00090']")
    assert vm_element.get_attribute("aria-level") == "3"
    assert vm_element.get_attribute("aria-posinset") == "1"
    assert vm_element.get_attribute("aria-setsize") == "34"
    assert press(page, "ArrowLeft") == "n1"  # the parent
    assert press(page, "ArrowLeft") == "n1"  # collapses
    expect(n1).to_have_attribute("aria-expanded", "false")
    assert press(page, "ArrowLeft") == "rack1"
    assert press(page, "ArrowLeft") == "rack1"
    assert press(page, "ArrowDown") == "rack2"
    assert press(page, "j", "j") == "n5"
    assert press(page, "k", "Home") == "rack1"
    assert press(page, "End") == "n30"
    expect(page.locator(node_line("n30"))).to_be_in_viewport()
    assert press(page, "Home") == "rack1"
    expect(page.locator("[data-line='domain rack1']")).to_have_attribute("aria-expanded", "false")
    assert press(page, " ", "ArrowDown", "ArrowDown", "*") == "n2"  # expands all nodes of the rack, and stays visible
    expect(page.locator(node_line("n2"))).to_be_in_viewport()
    assert press(page, "ArrowUp") == "shop-web-00960"


def test_enter_opens_active_vm_and_escape_returns_focus(open_page: Any) -> None:
    page = open_focused_tree(open_page)
    assert press(page, "ArrowDown", "ArrowRight", "ArrowRight") == "billing-00090"
    page.keyboard.press("Enter")
    page.wait_for_selector("#detail h2:has-text('billing-00090')")
    page.keyboard.press("Escape")
    expect(page.locator("[data-line='vm vm-00090']")).to_have_attribute("aria-selected", "true")
    assert page.evaluate("document.activeElement.getAttribute('role')") == "tree"
    press(page, "Home", "ArrowDown")
    page.keyboard.press("Enter")
    page.wait_for_selector("h1:has-text('n1')")
    assert page.url.endswith("#/nodes/n1")


def test_grid_is_operated_by_keyboard(open_page: Any) -> None:
    page = open_page("#/machines?view=grid")
    page.wait_for_selector(".tile")
    grid = page.get_by_role("grid")
    grid.focus()
    assert press(page) == "n1"
    assert press(page, "ArrowDown") == "billing-00090"
    assert press(page, "ArrowRight") == "billing-00210"
    column_count = int(grid.get_attribute("aria-colcount"))
    names = page.locator(".tile a").all_inner_texts()
    assert press(page, "ArrowDown") == names[column_count + 1]
    assert press(page, "ArrowUp", "ArrowLeft") == "billing-00090"
    assert press(page, "ArrowUp") == "n1"
    press(page, "End")
    expect(page.locator(".tile.active")).to_be_in_viewport()
    press(page, "Home", "ArrowDown")
    page.keyboard.press("Enter")
    page.wait_for_selector("#detail h2:has-text('billing-00090')")


def test_filter_expands_matches_and_hides_the_rest(open_page: Any) -> None:
    page = open_page("#/machines?view=tree")
    page.fill(".filter-field input", "vpn-00031")
    expect(page.locator(".branch.vm")).to_have_count(1)
    expect(page.locator(".branch.node")).to_have_count(1)
    expect(page.locator(".branch.node")).to_contain_text("1 found")
    page.fill(".filter-field input", "")
    expect(page.locator(".branch.vm")).to_have_count(0)
    page.fill(".filter-field input", "no such machine")
    page.get_by_text("No matches").wait_for()
    page.get_by_role("button", name="Show all").click()
    expect(page.locator("[data-line='domain rack1']")).to_be_visible()


def test_order_is_chosen_and_reversed_in_menu(open_page: Any) -> None:
    page = open_page("#/machines?view=grid&q=crm-")
    page.wait_for_selector(".tile")

    def sizes() -> list[str]:
        first = page.locator(".tile-row").first
        return list(first.locator(".size").all_inner_texts())

    for _ in range(2):
        page.get_by_role("button", name="Sort:").click()
        page.get_by_role("menuitemcheckbox", name="Memory", exact=True).click()
    assert "sort=memory.down" in page.url
    numbers = [int(text.split()[0]) for text in sizes()]
    assert numbers == sorted(numbers, reverse=True)
    page.get_by_role("button", name="Table").click()
    page.wait_for_selector("th[aria-sort=descending] >> text=Memory")


@pytest.mark.parametrize(("view", "element"), [("tree", ".branch.node"), ("grid", ".tile-head")])
def test_tree_and_grid_show_node_tags(open_page: Any, daemon: Any, view: str, element: str) -> None:
    page = open_page(f"#/machines?view={view}")
    node_element = page.locator(element, has_text="n2").first
    expect(page.locator(element).first).to_contain_text("Leader")
    daemon.post("/v1/nodes/n2/cordon")
    expect(node_element).to_contain_text("Cordoned")
    daemon.post("/v1/nodes/n2/uncordon")
    daemon.miss_heartbeats("n2")
    expect(node_element).to_contain_text("No report")
    daemon.send_heartbeats()
    daemon.set_unreachable("n2")
    expect(node_element).to_contain_text("Unreachable")
    expect(node_element).to_contain_text("of 34 were running")
    daemon.set_unreachable()
    expect(node_element).to_contain_text("Up")
    daemon.post("/v1/membership/drain", node="n2")
    expect(node_element).to_contain_text("Preparing shutdown")
    for vm in daemon.items("/v1/vms?filter=node=n2"):
        daemon.delete_vm(vm["id"])
    expect(node_element).to_contain_text("Ready for shutdown")


def test_tree_without_failure_domains_begins_with_nodes(open_page: Any, daemon: Any) -> None:
    for node in daemon.hosts:
        daemon.post(f"/v1/nodes/{node}/domain", domain="")
    page = open_page("#/machines?view=tree")
    first = page.locator(".branch").first
    expect(first).to_contain_text("n1")
    assert first.get_attribute("aria-level") == "1"
    daemon.post("/v1/nodes/n1/domain", domain="cellar")
    expect(page.locator(".branch").first).to_contain_text("cellar")
    expect(page.locator(".branch.domain").last).to_contain_text("No failure domain")


def visible_names(page: Any) -> list[str]:
    return list(page.locator(".branch.vm a, .tile a").all_inner_texts())


@pytest.mark.parametrize("view", ["tree", "grid"])
def test_tree_and_grid_keep_order_under_pointer(open_page: Any, daemon: Any, view: str) -> None:
    # Sorted by state, so that a change of state would move the VM to the front.
    page = open_page(f"#/machines?view={view}&q=crm-00&sort=state")
    element = page.locator(VIEWS[view].format("vm-00901"))
    element.hover()
    before, names = element.bounding_box(), visible_names(page)
    for vm in ("vm-00901", "vm-00301"):
        daemon.report(vm, "crashed")
    expect(element).to_contain_text("Crashed")
    add_vm(daemon.engine, 1008, "n1", name="crm-00000")
    expect(page.locator(".branch.node, .tile-head").filter(has_text="n1").first).to_contain_text("1 found")
    page.wait_for_timeout(300)
    after = element.bounding_box()
    assert abs(after["y"] - before["y"]) <= 1  # lines were added above it, and the scroll position changed
    assert [name for name in visible_names(page) if name in names] == [
        name for name in names if name in visible_names(page)
    ]
    page.mouse.move(2, 2)
    expect(page.locator(".branch.vm, .tile").first).to_contain_text("crm-00000")
    expect(page.locator(".branch.vm, .tile").nth(1)).to_contain_text("crm-00301")


def test_thousand_vms_need_few_elements_and_scroll_smoothly(open_page: Any) -> None:
    for view, max_elements in (("tree", 90), ("grid", 300)):
        page = open_page(f"#/machines?view={view}")
        page.wait_for_selector(".branch, .tile")
        page.get_by_role("tree" if view == "tree" else "grid").focus()
        if view == "tree":
            press(page, "Home", "*")
        count = page.locator(".branch, .tile").count()
        assert 10 < count < max_elements, count
        # The longest of 60 frames while the whole list is scrolled, in ms. The limit allows for busy hosts.
        worst = page.evaluate(
            """() => new Promise((done) => {
              const scroll = document.querySelector(".scroll"), all = scroll.scrollHeight - scroll.clientHeight;
              let n = 0, before = performance.now(), worst = 0;
              requestAnimationFrame(function step(now) {
                worst = Math.max(worst, n > 1 ? now - before : 0);
                before = now;
                scroll.scrollTop = all * (n += 1) / 60;
                n < 60 ? requestAnimationFrame(step) : done(worst);
              });
            })"""
        )
        assert worst < 1000, (view, worst)
        assert page.locator(".branch, .tile").count() < max_elements
