"""Console, settings, devices, snapshots, schedules and graphs of VMs, with a real daemon on a fake host."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from tests.support.node_processes import Node, create_qcow2

pytestmark = pytest.mark.web
MARKUP = "<img src=x onerror=alert(1)>"
PASSWORD = "a password of my own"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    root = tmp_path_factory.mktemp("changes")
    with Node(root) as node:
        node.ready().upload_image("tiny", create_qcow2(root / "image.qcow2"))
        user = {"email": "op@local", "password": PASSWORD, "role": "operator", "must_change": False}
        node.call("POST", "/v1/users", user)
        yield node


@pytest.fixture(scope="module")
def signed_in_page(chromium: Browser, node: Node) -> Iterator[Page]:
    context = chromium.new_context(ignore_https_errors=True, locale="en-US", viewport={"width": 1440, "height": 900})
    page = context.new_page()
    page.goto(f"https://127.0.0.1:{node.port}/")
    page.fill("[name=username]", "op@local")
    page.fill("[name=password]", PASSWORD)
    page.keyboard.press("Enter")
    page.wait_for_selector(".app")
    yield page
    context.close()


@pytest.fixture
def page(signed_in_page: Page) -> Iterator[Page]:
    """Errors in the browser's console fail the test, also those of the content security policy."""
    errors: list[str] = []

    def record(message: Any) -> None:
        if getattr(message, "type", "error") == "error":
            errors.append(getattr(message, "text", str(message)))

    signed_in_page.on("console", record)
    signed_in_page.on("pageerror", record)
    yield signed_in_page
    signed_in_page.remove_listener("console", record)
    signed_in_page.remove_listener("pageerror", record)
    signed_in_page.evaluate("document.querySelectorAll('dialog, .toast').forEach((element) => element.remove())")
    # Refused requests are part of the tests, and noVNC logs that a fake host has no screen.
    assert [error for error in errors if not error.startswith(("Failed to load", "Failed when connecting"))] == []


def create_vm(node: Node, name: str, **settings: Any) -> str:
    """Returns the id."""
    answer = node.call("POST", "/v1/vms", {"name": name, "image": "tiny", "memory_mb": 256, "disk_gb": 1, **settings})
    node.wait_for(f"/v1/operations/{answer['operation']}", lambda operation: operation["state"] == "done")
    return str(answer["vm"])


def visit(page: Page, address: str) -> None:
    page.goto(f"{page.url.partition('#')[0]}#/{address}")


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def submit(page: Page, result: str) -> None:
    """Send the open dialog, and wait for the note with this result."""
    page.locator("dialog [type=submit]").click()
    expect(page.locator(".toast", has_text=result)).to_be_visible()


def test_serial_console_shows_echo_and_connects_again_after_start(page: Page, node: Node) -> None:
    vm = create_vm(node, "console01")
    visit(page, f"machines/{vm}/console")
    console = page.frame_locator(".console-frame")
    expect(console.get_by_role("alert")).to_contain_text("a simulated VM has no screen")
    console.get_by_role("button", name="Serial").click()
    expect(console.get_by_role("status")).to_have_text("Connected")
    page.keyboard.type("g m çay")  # the panel's shortcut for the list of VMs, too
    console.get_by_role("button", name="Paste…").click()
    console.get_by_label("Text", exact=True).fill(f" {MARKUP}")
    console.get_by_role("button", name="Send").click()
    expect(console.locator(".xterm-rows")).to_contain_text(f"g m çay {MARKUP}")

    node.call("POST", f"/v1/vms/{vm}/stop", {"force": True})
    expect(page.locator("#detail .badge")).to_have_text("Stopped")
    console.get_by_role("button", name="Serial").click()
    expect(console.get_by_role("alert")).to_contain_text("The VM is off.")
    button(page, "Start").click()
    expect(console.get_by_role("status")).to_have_text("Connected")

    with page.expect_popup() as popup:
        console.get_by_role("button", name="Own window").click()
    expect(popup.value.get_by_role("status")).to_have_text("Connected")
    popup.value.close()
    console.get_by_role("button", name="Reconnect").click()
    expect(console.get_by_role("status")).to_have_text("Connected")


def test_console_page_allows_inline_styles_and_own_frame_only(page: Page, node: Node) -> None:
    policy = page.request.get(f"https://127.0.0.1:{node.port}/console.html").headers["content-security-policy"]
    rules = policy.split("; ")
    assert [rule for rule in rules if "unsafe" in rule] == ["style-src 'self' 'unsafe-inline'"]
    assert "frame-ancestors 'self'" in rules


def test_console_names_missing_library(page: Page, node: Node) -> None:
    page.route("**/vendor/**", lambda route: route.fulfill(status=404))
    visit(page, f"machines/{create_vm(node, 'console02')}/console")
    expect(page.frame_locator(".console-frame").get_by_role("alert")).to_contain_text("could not be loaded")
    page.unroute("**/vendor/**")


def test_settings_form_has_present_values_and_sends_only_changes(page: Page, node: Node) -> None:
    visit(page, f"machines/{create_vm(node, 'edit01', tags=['old'], notes='stays')}")
    button(page, "Edit…").click()
    expect(page.locator("#f-memory_mb")).to_have_value("0.25")
    expect(button(page, "Save")).to_be_disabled()
    page.fill("#f-vcpu", "2")
    page.get_by_text("More options").click()
    page.fill("#f-tags", "")
    page.fill("#f-disk_iops", "500")
    expect(page.locator("dialog pre").first).to_have_text("girginosvm vm set edit01 --vcpu 2 --disk-iops 500 --tag ''")
    with page.expect_request("**/settings") as request:
        submit(page, "needs a reboot")
    assert json.loads(request.value.post_data or "") == {"vcpu": 2, "tags": [], "disk_iops": 500}
    expect(page.locator("#detail .status-note.attn")).to_contain_text("A restart is needed.")
    expect(page.locator("#detail .facts").first).to_contain_text("disk 500 IOPS")


def test_disk_is_added_enlarged_and_removed(page: Page, node: Node) -> None:
    visit(page, f"machines/{create_vm(node, 'disk01')}/disks")
    button(page, "Add disk…").click()
    page.fill("#f-size_gb", "2")
    submit(page, "The disk was added")
    button(page, "Enlarge… Disk 1").click()
    page.fill("#f-size_gb", "1")
    page.keyboard.press("Tab")
    expect(page.locator("#e-size_gb")).to_contain_text("Enter a value from 2")
    page.fill("#f-size_gb", "3")
    submit(page, "was enlarged")
    expect(page.locator("#detail .section-head", has_text="Disk 1")).to_contain_text("3 GiB")
    expect(button(page, "Remove… Disk 0")).to_have_count(0)
    button(page, "Remove… Disk 1").click()
    expect(button(page, "Remove disk 1")).to_be_disabled()
    page.get_by_label("Type disk01").fill("disk01")
    submit(page, "The disk was removed")
    expect(page.get_by_role("heading", name="Disk 1")).to_have_count(0)


def test_snapshot_is_created_reverted_and_deleted(page: Page, node: Node) -> None:
    visit(page, f"machines/{create_vm(node, 'snap01')}/snapshots")
    button(page, "Create snapshot…").click()
    page.fill("#f-name", "before")
    page.fill("#f-note", MARKUP)
    submit(page, "was created")
    expect(page.locator(".loaded-list li")).to_contain_text(MARKUP)
    button(page, "Revert… before").click()
    expect(page.locator("dialog pre").first).to_have_text("girginosvm vm snapshot revert snap01 --name before")
    page.get_by_label("Type snap01").fill("snap01")
    submit(page, "was reverted")
    button(page, "Delete… before").click()
    submit(page, "was deleted")
    expect(page.get_by_text("No snapshots yet.")).to_be_visible()


def test_schedule_is_added_and_deleted(page: Page, node: Node) -> None:
    visit(page, f"machines/{create_vm(node, 'plan01')}/schedules")
    button(page, "Add schedule…").click()
    page.select_option("#f-action", "stop")
    page.fill("#f-cron", "at night")
    page.keyboard.press("Enter")
    expect(page.locator("#e-cron")).to_contain_text("cannot use the cron expression")
    page.fill("#f-cron", "0 22 29 2 *")
    submit(page, "The schedule was added")
    expect(page.locator(".loaded-list li")).to_contain_text("Shut down · 0 22 29 2 * UTC")
    page.locator(".loaded-list li button").click()
    submit(page, "The schedule was deleted")
    expect(page.get_by_text("No schedules yet.")).to_be_visible()


def test_password_of_guest_is_not_shown_in_equivalent_commands(page: Page, node: Node) -> None:
    vm = create_vm(node, "guest01")
    node.wait_for(f"/v1/vms/{vm}", lambda body: body["agent"])
    visit(page, f"machines/{vm}")
    button(page, "More for guest01").click()
    page.get_by_role("menuitem", name="Set password…").click()
    page.fill("#f-password", "very secret")
    expect(page.locator("dialog")).not_to_contain_text("very secret")
    submit(page, "The password was set")


def test_graphs_show_latest_values_of_chosen_range(page: Page, node: Node) -> None:
    rates = {name: [0, None, 3 * 2**20] for name in ("read_bytes_s", "written_bytes_s", "received_bytes_s")}
    series = {"cpu_percent": [5, None, 42], "memory_bytes": [2**28] * 3, "sent_bytes_s": [None] * 3, **rates}
    metrics = {"step_s": 300, "times": [1_800_000_000 + 300 * n for n in range(3)], **series}
    page.route("**/metrics?range=day", lambda route: route.fulfill(json=metrics))
    vm = create_vm(node, "graph01")
    with page.expect_response("**/metrics?range=hour") as response:
        visit(page, f"machines/{vm}/graphs")
    assert response.value.json().keys() >= metrics.keys()
    button(page, "Day").click()
    legends = [re.compile(text) for text in ("Used42%", "Used256 MiB", "Read3 MiB/s", "Sent–")]
    expect(page.locator(".graphs .u-legend")).to_have_text(legends)
    page.unroute("**/metrics?range=day")


def test_action_on_selected_vms_has_result_for_each(page: Page, node: Node) -> None:
    create_vm(node, "bulk01")
    create_vm(node, "bulk02", start=False)
    hidden = create_vm(node, "other01")
    visit(page, "machines")
    page.get_by_label("Select other01").check()
    page.get_by_label("Select bulk01").check()
    page.get_by_role("searchbox").fill("bulk")
    expect(page.locator(".selection-bar")).to_contain_text("1 selected")
    button(page, "Select all").click()
    button(page, "Shut down…").click()
    button(page, "Shut down (2)").click()
    expect(page.locator(".bulk-results li")).to_have_text(["bulk01Done", "bulk02Skipped"])
    assert node.call("GET", f"/v1/vms/{hidden}")["desired"] == "on"


def test_viewer_gets_no_console_selection_or_buttons(open_page: Any) -> None:
    page = open_page("#/machines/vm-00093/disks", user="viewer")
    expect(page.get_by_role("heading", name="Disk 0")).to_be_visible()
    expect(page.get_by_role("link", name="Console")).to_have_count(0)
    expect(page.locator(".k-select, #detail [data-write]")).to_have_count(0)
