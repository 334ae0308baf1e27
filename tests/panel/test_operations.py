"""Operations and events: notes that show the result, details, and uploads in the drawer."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import expect

pytestmark = pytest.mark.web


def test_note_about_action_shows_its_result(open_page: Any, daemon: Any) -> None:
    page = open_page("#/machines/vm-00101")
    operation = daemon.fake.rows["operations"]["op-1"]
    note = page.locator(".toast")

    def reboot() -> None:
        page.get_by_role("button", name=re.compile("^Reboot")).click()
        page.locator("dialog button[type=submit]").click()
        expect(note.locator(".shape.work")).to_be_visible()

    reboot()
    done = {**operation, "kind": "vm.reboot", "state": "done", "finished_at": operation["created_at"]}
    daemon.put("operations", "operation", done)
    expect(note.locator(".shape.ok")).to_be_visible()
    expect(note).to_have_text("The reboot signal was sent to shop-1.")
    note.get_by_role("button").click()
    daemon.put("operations", "operation", operation)
    reboot()
    problem = {"code": "host-failed", "detail": "the guest agent did not answer"}
    daemon.put("operations", "operation", {**done, "state": "failed", "problem": problem})
    expect(note.locator(".shape.fault")).to_be_visible()
    expect(note).to_contain_text("the guest agent did not answer")
    daemon.put("operations", "operation", operation)


def test_operation_and_event_have_details(open_page: Any) -> None:
    page = open_page("#/operations")
    page.locator("tr[data-id='op-2']").click()
    detail = page.locator("#detail")
    expect(detail.locator(".status-note.fault")).to_contain_text("64 GiB asked, 41 GiB free")
    expect(page.locator(".crumbs [aria-current]")).to_have_text("Create shop-2")
    detail.locator(".facts a").click()
    page.wait_for_selector("#detail h2:has-text('billing-00002')")
    page.locator(".drawer summary").click()
    page.locator(".drawer a", has_text="shop-1").click()
    page.wait_for_selector("#detail h2:has-text('Create shop-1')")
    expect(detail.locator(".log")).to_contain_text("shop-29")
    page.goto(page.url.partition("#")[0] + "#/events/ev-7")
    expect(detail.locator(".facts")).to_contain_text("vm.created")
    page.goto(page.url.partition("#")[0] + "#/machines/vm-gone")
    expect(page.locator(".crumbs [aria-current]")).not_to_contain_text("vm-gone")


def test_upload_continues_on_other_pages(open_page: Any, daemon: Any, tmp_path: Path) -> None:
    (tmp_path / "Debian 13.qcow2").write_bytes(b"QFI\xfb" + bytes(100))
    page = open_page("#/images/upload")
    page.set_input_files("#f-file", tmp_path / "Debian 13.qcow2")
    expect(page.locator("#f-name")).to_have_value("Debian-13")
    requests: list[Any] = []

    def hold(route: Any) -> None:
        requests.append(route)  # the test continues it below

    page.route("**/v1/images/upload/*", hold)
    page.get_by_role("button", name="Upload").click()
    page.locator(".nav-link[data-place=machines]").first.click()
    page.wait_for_selector("tr[data-id]")
    expect(page.locator(".drawer summary")).to_contain_text("Debian-13")
    requests[0].continue_()
    expect(page.locator(".toast .shape.ok")).to_be_visible()
    expect(page.locator(".drawer summary")).not_to_contain_text("Debian-13")
    assert "#/machines" in page.url
    assert daemon.fake.uploads[-1][0] == "Debian-13"


@pytest.mark.parametrize("address", ["#/machines/vm-00101", "#/operations/op-rebuild"])
def test_long_work_is_cancelled_from_its_vm_and_from_its_operation(open_page: Any, daemon: Any, address: str) -> None:
    running = {"id": "op-rebuild", "kind": "vm.rebuild", "state": "running", "subject_id": "vm-00101/task-7"}
    operation = {**daemon.fake.rows["operations"]["op-1"], **running, "noun": "vm"}
    daemon.put("operations", "operation", operation)
    page = open_page(address)
    button = page.get_by_role("button", name="Cancel operation")
    with page.expect_request("**/v1/operations/op-rebuild/cancel"):
        button.click()
    expect(page.get_by_text("is being cancelled")).to_be_visible()
    daemon.put("operations", "operation", {**operation, "state": "done", "finished_at": operation["created_at"]})
    expect(button).to_be_hidden()
