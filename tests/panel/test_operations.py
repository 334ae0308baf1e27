"""Operations and events: notes that show the result, details, and uploads in the drawer."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import expect

from girginosvm.features.cluster.operation.commands import FailOperation
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.node_processes import create_qcow2
from tests.support.sample_cluster import node_id
from tests.support.sent_requests import SentRequests

pytestmark = pytest.mark.web


def test_note_about_action_shows_its_result(open_page: Any, daemon: Any) -> None:
    page = open_page("#/machines/vm-00021")
    note = page.locator(".toast")

    def reboot() -> None:
        page.get_by_role("button", name=re.compile("^Reboot")).click()
        page.locator("dialog button[type=submit]").click()
        expect(note.locator(".shape.work")).to_be_visible()

    reboot()
    daemon.report("vm-00021", reboots=1)
    expect(note.locator(".shape.ok")).to_be_visible()
    expect(note).to_have_text("The reboot signal was sent to crm-00021.")
    note.get_by_role("button").click()
    reboot()
    problem = {"problem_code": "host-failed", "problem": "the guest agent did not answer"}
    generations = {"observed_generation": 2, "failed_generation": daemon.generation("vm-00021")}
    daemon.run(ReportVm(vm="vm-00021", node=node_id("n1"), state="running", reboots=1, **generations, **problem))
    expect(note.locator(".shape.fault")).to_be_visible()
    expect(note).to_contain_text("the guest agent did not answer")


def test_operation_and_event_have_details(open_page: Any, daemon: Any) -> None:
    running, failed = daemon.create_vm("shop-1"), daemon.fail_creation("shop-2")
    event = daemon.items(f"/v1/events?filter=kind=vm.created,subject_id={running['vm']}")[0]
    page = open_page("#/operations")
    page.locator(f"tr[data-id='{failed['operation']}']").click()
    detail = page.locator("#detail")
    expect(detail.locator(".status-note.fault")).to_contain_text("64 GiB asked, 41 GiB free")
    expect(page.locator(".crumbs [aria-current]")).to_have_text("Create shop-2")
    detail.locator(".facts a").click()
    page.wait_for_selector("#detail h2:has-text('shop-2')")
    page.locator(".drawer summary").click()
    page.locator(".drawer a", has_text="shop-1").click()
    page.wait_for_selector("#detail h2:has-text('Create shop-1')")
    expect(detail.locator(".log")).to_contain_text(event["text"])
    page.goto(page.url.partition("#")[0] + f"#/events/{event['id']}")
    expect(detail.locator(".facts")).to_contain_text("vm.created")
    page.goto(page.url.partition("#")[0] + "#/machines/vm-gone")
    expect(page.locator(".crumbs [aria-current]")).not_to_contain_text("vm-gone")


def test_upload_continues_on_other_pages(open_page: Any, daemon: Any, tmp_path: Path) -> None:
    create_qcow2(tmp_path / "Debian 13.qcow2")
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
    assert daemon.send("GET", "/v1/images/Debian-13")["state"] == "ready"


@pytest.mark.parametrize("address", ["#/machines/vm-00021", "#/operations/{}"])
def test_long_work_is_cancelled_from_its_vm_and_from_its_operation(
    open_page: Any, daemon: Any, address: str, sent: SentRequests
) -> None:
    daemon.stop_vm("vm-00021")
    operation = daemon.post("/v1/vms/vm-00021/rebuild", confirm=True)["operation"]
    page = open_page(address.format(operation))
    button = page.get_by_role("button", name="Cancel operation")
    button.click()
    expect(page.get_by_text("is being cancelled")).to_be_visible()
    assert sent.last()[1] == f"/v1/operations/{operation}/cancel"
    daemon.run(FailOperation(operation=operation))
    expect(button).to_be_hidden()
