"""Pages say what is so: old rows are found, sizes are those of the guest, and refusals are known before the dialog."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import date, timedelta
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.panel.test_vm_changes import button, create_vm, node, page, run, sign_in, signed_in_page, visit
from tests.support.node_processes import Node

__all__ = ["node", "page", "signed_in_page"]
pytestmark = pytest.mark.web
NEWEST_ROWS = 200


@pytest.fixture(scope="module")
def busy_vm(node: Node) -> str:
    """A VM whose events and operations have pushed those of ``app-4`` out of the newest rows."""
    create_vm(node, "app-4", external_id="INV-2044")
    vm = create_vm(node, "busy", start=False)
    changes = [{"disk_iops": 100 + number} for number in range(NEWEST_ROWS + 5)]
    # One after the other: each change is slower while others wait for the same VM.
    answers = [run(node, "POST", f"/v1/vms/{vm}/settings", change) for change in changes]
    assert all(answer["operation"] for answer in answers)
    return vm


@pytest.fixture
def turkish_page(chromium: Browser, node: Node) -> Iterator[Page]:
    with sign_in(chromium, node, "op@local", "tr-TR") as page:
        yield page


def rows(page: Page) -> Any:
    return page.locator("tr[data-id]")


@pytest.mark.usefixtures("busy_vm")
def test_filter_finds_events_that_are_older_than_the_newest_rows(page: Page, turkish_page: Page) -> None:
    visit(page, "events")
    expect(page.locator(".foot")).to_contain_text("newest 200")
    page.get_by_role("searchbox").fill("app-4 was created")
    expect(rows(page)).to_have_text([re.compile("app-4 was created")])
    page.get_by_role("searchbox").fill("app-5")
    expect(page.get_by_role("heading", name="No matches", exact=True)).to_be_visible()
    visit(turkish_page, "events?q=app-4 sanal makinesi tiny imajından oluşturuldu")
    expect(rows(turkish_page)).to_have_count(1)


@pytest.mark.usefixtures("busy_vm")
def test_older_events_are_loaded_and_limited_to_days(page: Page) -> None:
    visit(page, "overview")
    expect(page.locator(".section-head", has_text="Last hour")).to_contain_text("at least")
    visit(page, "events")
    button(page, "Load older").click()
    expect(page.locator(".foot")).to_contain_text(re.compile(r"^2\d\d total"))
    page.get_by_label("Until").fill(str(date.today() - timedelta(days=2)))
    expect(page.get_by_role("heading", name="No matches", exact=True)).to_be_visible()
    button(page, "Show all").click()
    expect(page.get_by_label("Until")).to_have_value("")
    visit(page, f"events?q=app-4 was created&from={date.today() - timedelta(days=2)}")
    expect(rows(page)).to_have_count(1)


def test_older_operations_and_older_events_of_a_vm_are_reached(page: Page, busy_vm: str) -> None:
    visit(page, "operations")
    expect(page.locator(".views .tab").first).to_have_text("All200+")
    page.get_by_role("searchbox").fill("Create app-4")
    expect(rows(page)).to_have_text([re.compile("Create app-4")])
    visit(page, f"machines/{busy_vm}/events")
    button(page, "Load older").click()
    expect(page.locator("#detail .log")).to_contain_text("busy was created")
    expect(button(page, "Load older")).to_have_count(0)


@pytest.mark.usefixtures("busy_vm")
def test_vm_is_found_by_its_external_id(page: Page) -> None:
    visit(page, "machines?q=inv-2044")
    expect(rows(page)).to_have_text([re.compile("app-4")])
    page.keyboard.press("Control+k")
    page.keyboard.type("INV-2044")
    expect(page.get_by_role("option")).to_have_text([re.compile("app-4")])


def test_size_that_waits_for_a_reboot_is_shown_beside_that_of_the_guest(page: Page, node: Node) -> None:
    vm = create_vm(node, "grown", memory_mb=128)
    visit(page, f"machines/{vm}?show=restart")
    run(node, "POST", f"/v1/vms/{vm}/settings", {"vcpu": 5, "memory_mb": 160})
    expect(page.locator("#detail .facts").first).to_contain_text("1 vCPU, 128 MiB · 5 vCPU, 160 MiB after a reboot")
    expect(page.locator("#detail .status-note.attn")).to_contain_text("Waiting: vCPUs, memory.")
    visit(page, "machines?show=restart")
    expect(rows(page)).to_have_text([re.compile("grown.*128 MiB → 160 MiB")])
    run(node, "POST", f"/v1/vms/{vm}/reboot", {})
    expect(rows(page)).to_have_count(0)


def test_provisioned_and_measured_memory_have_their_own_names(page: Page, node: Node) -> None:
    (host,) = node.wait_for("/v1/load/nodes", lambda reply: reply["items"])["items"]
    assert host["memory_bytes"] > 0
    for address in ("overview", f"nodes/{host['name']}"):
        visit(page, address)
        expect(page.locator(".capacity .name")).to_contain_text(["Provisioned memory", "Memory in use"])


def test_disk_of_vm_with_snapshot_is_enlarged(page: Page, node: Node) -> None:
    vm = create_vm(node, "growing")
    run(node, "POST", f"/v1/vms/{vm}/snapshots", {})
    visit(page, f"machines/{vm}/hardware/disks")
    expect(page.locator("#detail")).to_contain_text("The VM has snapshots")
    expect(button(page, "Add disk…")).to_be_enabled()
    button(page, "Enlarge… Disk 0").click()
    page.fill("#f-size_gb", "3")
    page.locator("dialog [type=submit]").click()
    expect(page.locator("#detail .section-head .end").first).to_have_text("3 GiB")


def test_refusal_in_a_dialog_links_to_the_snapshots(page: Page, node: Node) -> None:
    vm = create_vm(node, "snapped")
    run(node, "POST", f"/v1/vms/{vm}/snapshots", {"name": "one"})
    visit(page, f"machines/{vm}/backups/snapshots")
    button(page, "Create snapshot…").click()
    page.fill("#f-name", "one")
    page.locator("dialog [type=submit]").click()
    expect(page.locator("dialog")).to_contain_text("VM snapped already has a snapshot named one")
    page.locator("dialog").get_by_role("link", name="Snapshots").click()
    expect(page.locator("dialog:visible")).to_have_count(0)


def test_fields_state_their_own_rule(page: Page, turkish_page: Page, busy_vm: str) -> None:
    visit(page, f"machines/{busy_vm}/backups/snapshots")
    button(page, "Create snapshot…").click()
    page.fill("#f-name", "Before Upgrade")
    page.keyboard.press("Tab")
    expect(page.locator("#e-name")).to_contain_text("Expected: letters, digits and . _ -, a letter or digit at both")
    visit(turkish_page, "images/upload")
    expect(turkish_page.locator("#s-name")).to_contain_text("Harf, rakam ve . _ -")
    visit(turkish_page, "machines/new")
    expect(turkish_page.locator("#s-name")).to_contain_text("Küçük harf, rakam ve tire")


def test_memory_graph_ends_at_the_memory_of_the_vm(page: Page, busy_vm: str) -> None:
    names = ("cpu_percent", "read_bytes_s", "written_bytes_s", "received_bytes_s", "sent_bytes_s")
    metrics = {"step_s": 60, "times": [60, 120], "memory_bytes": [69 * 2**20] * 2} | {name: [0, 0] for name in names}
    page.route("**/metrics?*", lambda route: route.fulfill(json=metrics))
    page.evaluate("""() => {
      const draw = CanvasRenderingContext2D.prototype.fillText;
      window.labels = [];
      CanvasRenderingContext2D.prototype.fillText = function (text, ...place) {
        labels.push(text);
        draw.call(this, text, ...place);
      };
    }""")
    visit(page, f"machines/{busy_vm}/graphs")
    expect(page.locator(".graphs .u-legend").nth(1)).to_contain_text("69 MiB")
    assert "256 MiB" in page.evaluate("new Promise((done) => requestAnimationFrame(() => done(labels)))")
    page.unroute("**/metrics?*")
