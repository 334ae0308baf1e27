"""Console, settings, devices, snapshots, schedules, graphs, plans and batches, with a real daemon on a fake host."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import choose

pytestmark = pytest.mark.web
MARKUP = "<img src=x onerror=alert(1)>"
PASSWORD = "a password of my own"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    root = tmp_path_factory.mktemp("changes")
    with Node(root) as node:
        node.ready().upload_image("tiny", create_qcow2(root / "image.qcow2"))
        for email, role in (("op@local", "operator"), ("boss@local", "admin")):
            node.call("POST", "/v1/users", {"email": email, "password": PASSWORD, "role": role, "must_change": False})
        yield node


@contextmanager
def sign_in(chromium: Browser, node: Node, email: str, locale: str = "en-US") -> Iterator[Page]:
    with chromium.new_context(
        reduced_motion="reduce", ignore_https_errors=True, locale=locale, viewport={"width": 1440, "height": 900}
    ) as tab:
        page = tab.new_page()
        page.goto(f"https://127.0.0.1:{node.port}/")
        page.fill("[name=username]", email)
        page.fill("[name=password]", PASSWORD)
        page.keyboard.press("Enter")
        page.wait_for_selector(".app")
        yield page


@pytest.fixture(scope="module")
def signed_in_page(chromium: Browser, node: Node) -> Iterator[Page]:
    with sign_in(chromium, node, "op@local") as page:
        yield page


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


def run(node: Node, method: str, path: str, body: Any = None) -> Any:
    """Returns the answer when its operation is done."""
    answer = node.call(method, path, body)
    node.wait_for(f"/v1/operations/{answer['operation']}", lambda operation: operation["state"] == "done")
    return answer


def create_vm(node: Node, name: str, /, **settings: Any) -> str:
    """Returns the id."""
    body = {"name": name, "image": "tiny", "memory_mb": 256, "disk_gb": 1, **settings}
    return str(run(node, "POST", "/v1/vms", body)["vm"])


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
        console.get_by_role("button", name="Open in new window").click()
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
    expect(page.locator("#f-memory_mb")).to_have_value("256 MiB")
    expect(button(page, "Save")).to_be_disabled()
    page.fill("#f-vcpu", "5")
    page.get_by_text("More options", exact=True).click()
    page.fill("#f-tags", "")
    page.fill("#f-disk_iops", "500")
    expect(page.locator("dialog pre").first).to_have_text("girginosvm vm set edit01 --vcpu 5 --disk-iops 500 --tag ''")
    with page.expect_request("**/settings") as request:
        submit(page, "needs a reboot")
    assert json.loads(request.value.post_data or "") == {"vcpu": 5, "tags": [], "disk_iops": 500}
    expect(page.locator("#detail .status-note.attn")).to_contain_text("A restart is needed.")
    expect(page.locator("#detail .facts").first).to_contain_text("disk 500 IOPS")


def test_disk_is_added_enlarged_and_removed(page: Page, node: Node) -> None:
    visit(page, f"machines/{create_vm(node, 'disk01')}/hardware/disks")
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
    visit(page, f"machines/{create_vm(node, 'snap01')}/backups/snapshots")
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
    visit(page, f"machines/{create_vm(node, 'plan01')}/protection/schedules")
    button(page, "Add schedule…").click()
    page.select_option("#f-action", "stop")
    page.select_option("#f-repeat", "cron")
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
    expect(page.locator("#detail .badge")).to_have_text("Running")
    button(page, "More for guest01").click()
    page.get_by_role("menuitem", name="Set password…").click()
    page.fill("#f-password", "very secret")
    expect(page.locator("dialog")).not_to_contain_text("very secret")
    submit(page, "The password was set")


def test_command_in_a_guest_shows_its_exit_code_and_its_output_as_text(page: Page, node: Node) -> None:
    vm = create_vm(node, "exec01")
    node.wait_for(f"/v1/vms/{vm}", lambda row: row["agent"])
    visit(page, f"machines/{vm}")
    expect(page.locator("#detail .badge")).to_have_text("Running")
    button(page, "More for exec01").click()
    page.get_by_role("menuitem", name="Run a command…").click()
    for line, code, output in ((f"echo {MARKUP}", 0, MARKUP), ("absent", 127, "absent: not found")):
        page.get_by_label("Command", exact=True).fill(line)
        page.keyboard.press("Enter")
        expect(page.locator("dialog")).to_contain_text(f"The command ended with exit code {code}.")
        expect(page.locator("dialog pre")).to_contain_text(output)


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


def start_selected(page: Page, *names: str) -> None:
    visit(page, "overview")  # ends an earlier selection
    visit(page, f"machines?q={names[0][:-1]}")
    for name in names:
        expect(page.locator("tr", has_text=name)).to_contain_text("Stopped")
        page.get_by_label(f"Select {name}").check()
    button(page, "Start…").click()
    button(page, f"Start ({len(names)})").click()


def test_batch_shows_result_for_each_vm_in_dialog_and_operation(page: Page, node: Node) -> None:
    first = create_vm(node, "batch1", start=False)
    second = create_vm(node, "batch2", start=False)
    run(node, "POST", f"/v1/vms/{second}/snapshots", {"name": "taken"})
    with page.expect_request("**/v1/batches/start") as request:
        start_selected(page, "batch1", "batch2")
    assert request.value.post_data_json == {"vms": [first, second]}
    expect(page.locator(".bulk-results li")).to_have_text(["batch1Done", "batch2Done"])
    page.locator("dialog").get_by_role("link", name="batch2").click()
    expect(page.locator("#detail h2")).to_contain_text("batch2")
    expect(page.locator("dialog")).to_have_count(0)

    page.mouse.move(0, 0)  # a table under the pointer adds new rows at its end
    node.call("POST", "/v1/batches/snapshot", {"vms": [first, second], "name": "taken"})
    visit(page, "operations")
    newest = page.locator("tr[data-id]").first
    expect(newest).to_contain_text("Create a snapshot of 2 VMs1 of 2 VMs failedper VM")
    page.locator(".drawer summary").click()
    page.locator(".drawer").get_by_role("link", name="Show results").click()
    page.locator(".drawer summary").click()
    expect(page.locator("#detail .bulk-results li")).to_have_text(["batch1Done", re.compile("^batch2.*taken")])
    expect(page.locator("#detail").get_by_role("link", name="batch1")).to_have_attribute("href", f"#/machines/{first}")


@pytest.mark.parametrize(("status", "code"), [(404, "vm-missing"), (409, "level-low")])
def test_refused_batch_is_sent_as_single_requests(page: Page, node: Node, status: int, code: str) -> None:
    names = [f"single{status}{n}" for n in (1, 2)]
    for name in names:
        create_vm(node, name, start=False)
    page.route("**/v1/batches/*", lambda route: route.fulfill(status=status, json={"code": code}), times=1)
    start_selected(page, *names)
    expect(page.locator(".bulk-results li")).to_have_text([f"{name}Done" for name in names])


def test_vm_is_created_with_plan_secure_boot_and_tpm(page: Page, node: Node) -> None:
    node.call("POST", "/v1/plans", {"name": "vds-web", "vcpu": 2, "memory_mb": 1024, "disk_gb": 3})
    visit(page, "machines/new")
    page.fill("#f-name", "vds01")
    page.fill("#f-memory_mb", "512M")
    page.select_option("#f-plan", "vds-32")
    expect(page.locator(".form-foot")).to_contain_text("too few free processors")
    expect(page.locator("#f-memory_mb")).to_have_value("64")
    expect(page.locator("#f-vcpu")).to_be_disabled()
    page.select_option("#f-plan", "")
    expect(page.locator("#f-memory_mb")).to_have_value("512M")
    page.select_option("#f-plan", "vds-web")
    expect(page.locator("#s-plan")).to_contain_text("Dedicated cores")
    page.get_by_text("More options", exact=True).click()
    with page.expect_request(re.compile("/v1/placement.*secure_boot=true&tpm=true")):
        page.get_by_label("Secure Boot").check()
        page.get_by_label("TPM 2.0").check()
    with page.expect_request("**/v1/vms") as request:
        button(page, "Create vds01").click()
    chosen = {"plan": "vds-web", "disk_gb": 3, "secure_boot": True, "tpm": True}
    assert request.value.post_data_json == {"name": "vds01", "image": "tiny", **chosen}
    facts = page.locator("#detail .facts").first
    expect(facts).to_contain_text("Planvds-webSize2 vCPU, 1 GiBDedicated CPUs1, 5 · NUMA node 0")
    expect(facts).to_contain_text("Secure BootOnTPM 2.0On")
    page.locator(".detail-head .description").get_by_role("link").click()
    expect(page.locator(".numa")).to_contain_text("CPUs4 of 8 free")


def test_settings_ask_for_shutdown_before_dedicated_cores_and_tpm(page: Page, node: Node) -> None:
    vm = create_vm(node, "edit02", vcpu=2)
    visit(page, f"machines/{vm}")
    expect(page.locator("#detail .badge")).to_have_text("Running")
    button(page, "Edit…").click()
    page.select_option("#f-plan", "vds-1")
    page.get_by_label("TPM 2.0").check()
    expect(page.locator("dialog .needs-shutdown")).to_have_count(2)
    expect(button(page, "Save")).to_be_disabled()
    node.call("POST", f"/v1/vms/{vm}/stop", {"force": True})
    expect(page.locator("dialog .needs-shutdown")).to_have_count(0)
    with page.expect_request("**/settings") as request:
        submit(page, "were changed")
    assert request.value.post_data_json == {"plan": "vds-1", "tpm": True}
    expect(page.locator("#detail .facts").first).to_contain_text("Planvds-1Size1 vCPU, 2 GiBDedicated CPUs")
    run(node, "DELETE", f"/v1/vms/{vm}")  # frees its core


def test_only_administrator_creates_and_deletes_plans(chromium: Browser, page: Page, node: Node) -> None:
    visit(page, "plans")
    with sign_in(chromium, node, "boss@local", "tr-TR") as admin:
        visit(admin, "plans")
        admin.get_by_role("link", name="Plan oluştur").click()
        for name, text in {"name": "small", "vcpu": "2", "memory_mb": "1,5", "network_mbit_s": "200"}.items():
            admin.fill(f"#f-{name}", text)
        admin.keyboard.press("Enter")
        line = page.locator(".plan-line", has_text="small")
        expect(line).to_have_text("small2 vCPU, 1.5 GiB · network 200 Mbit/s")  # without a button
        button(admin, "Sil… small").click()
        submit(admin, "small planı silindi.")
    expect(line).to_have_count(0)
    expect(page.get_by_role("link", name="Create plan")).to_have_count(0)


def test_adopted_vm_has_no_buttons_for_devices_and_snapshots(page: Page, node: Node) -> None:
    vm = create_vm(node, "adopted01")
    details = node.call("GET", f"/v1/vms/{vm}") | {"adopted": True}
    details["nics"][0]["address"] = ""  # the cluster assigns none to an adopted VM
    page.route(f"**/v1/vms/{vm}", lambda route: route.fulfill(json=details))
    for tab in ("hardware", "backups"):
        visit(page, f"machines/{vm}/{tab}")
        expect(page.locator("#detail [aria-current]")).to_have_text(tab.title())
        expect(page.locator(".detail-body")).to_contain_text("This VM was adopted")
        expect(page.locator(".detail-body").get_by_role("button", name="…")).to_have_text(
            ["Convert…"] * (tab == "hardware")
        )
    button(page, "Edit…").click()
    expect(page.locator("dialog .row > label")).to_have_text(
        ["Name", "Project", "Anti-affinity group", "Tags", "Notes", "External ID"]
    )
    page.unroute(f"**/v1/vms/{vm}")


def test_viewer_gets_no_console_selection_or_buttons(open_page: Any) -> None:
    page = open_page("#/machines/vm-00037/hardware/disks", user="viewer")
    expect(page.get_by_role("heading", name="Disk 0")).to_be_visible()
    expect(page.get_by_role("link", name="Console")).to_have_count(0)
    expect(page.locator(".k-select, #detail [data-write]")).to_have_count(0)


def test_vm_gets_group_and_protection_against_deletion(page: Page, node: Node) -> None:
    visit(page, f"machines/{create_vm(node, 'kept01', start=False)}")
    button(page, "Edit…").click()
    page.get_by_label("Deletion lock").check()
    page.locator("dialog summary", has_text="More options").click()
    page.fill("#f-anti_affinity", "databases")
    submit(page, "kept01")
    expect(page.locator("#detail")).to_contain_text("Deletion lock")
    expect(page.locator("#detail")).to_contain_text("databases")
    button(page, "Edit…").click()
    page.get_by_label("Deletion lock").uncheck()
    page.locator("dialog [type=submit]").click()
    expect(page.locator("#detail")).not_to_contain_text("Deletion lock")


def test_administrator_changes_user_plan_and_network(chromium: Browser, node: Node) -> None:
    node.call("POST", "/v1/users", {"email": "ada@local", "password": PASSWORD, "role": "admin"})
    node.call("POST", "/v1/plans", {"name": "edited", "vcpu": 1, "memory_mb": 512, "disk_iops": 100})
    network = node.call("POST", "/v1/networks", {"name": "office", "bridge": "br-office", "cidr": "10.91.0.0/24"})
    with sign_in(chromium, node, "boss@local") as page:
        visit(page, "settings/users")
        choose(page.locator(".entry-line", has_text="ada@local"), "Role…")
        page.select_option("#f-role", "viewer")
        submit(page, "ada@local were saved")
        assert node.call("GET", "/v1/users/ada@local")["role"] == "viewer"
        choose(page.locator(".entry-line", has_text="ada@local"), "Delete…")
        page.get_by_label("Keep the tokens").check()
        submit(page, "ada@local was deleted")
        expect(page.locator(".entry-line", has_text="ada@local")).to_have_count(0)

        visit(page, "plans")
        button(page, "Edit… edited").click()
        page.fill("#f-vcpu", "3")
        page.fill("#f-disk_iops", "")
        submit(page, "edited were saved")
        expect(page.locator(".plan-line", has_text="edited").locator(".grow")).to_have_text("3 vCPU, 512 MiB")

        visit(page, f"network/{network['network']}")
        button(page, "Edit…").click()
        page.fill("#f-range_end", "10.91.0.99")
        page.fill("#f-dns", "10.91.0.253")
        submit(page, "office were saved")
        expect(page.locator("#detail")).to_contain_text("10.91.0.99")
        expect(page.locator("#detail")).to_contain_text("10.91.0.253")
