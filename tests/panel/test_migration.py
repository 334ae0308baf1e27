"""Moves a VM to another node in the panel, follows it, and cancels it."""

from __future__ import annotations

from typing import Any

import pytest
from playwright.sync_api import expect

pytestmark = pytest.mark.web


def test_vm_is_moved_to_chosen_node_and_can_be_cancelled(open_page: Any, daemon: Any) -> None:
    page = open_page("#/machines/vm-00101")
    targets = [{"id": "node-1", "name": "n1", "code": ""}]
    page.route("**/migration-targets", lambda route: route.fulfill(json={"items": targets}))
    sent: list[tuple[str, Any]] = []
    page.on(
        "request", lambda request: sent.append((request.url, request.post_data_json)) if request.post_data else None
    )
    page.get_by_role("button", name="More for").click()
    page.get_by_role("menuitem", name="Migrate…").click()
    dialog = page.get_by_role("alertdialog")
    expect(dialog).to_contain_text("--target n1")
    dialog.get_by_role("button", name="Migrate ").click()
    expect(page.get_by_text("is migrating to n1")).to_be_visible()
    assert [(url.rpartition("/")[2], body) for url, body in sent] == [("migrate", {"target": "n1"})]

    running = {"kind": "vm.migrate", "state": "running", "subject_id": "vm-00101", "noun": "vm"}
    operation = next(iter(daemon.fake.rows["operations"].values()))
    daemon.put("operations", "operation", {**operation, **running, "id": "op-migration"})
    daemon.change("vm-00101", state="running")
    status = page.locator("#detail .status-note")
    expect(status).to_contain_text("Migrating:")
    daemon.fake.rows["operations"]["op-migration"]["progress"] = 42
    expect(status).to_contain_text("42 %")
    page.get_by_role("button", name="Cancel migration").click()
    expect(page.get_by_text("is being cancelled")).to_be_visible()
    assert sent[-1][0].endswith("/vm-00101/migrate-cancel")
    page.get_by_role("button", name="Power off…").click()
    with page.expect_request("**/vm-00101/stop") as request:
        page.get_by_role("alertdialog").get_by_role("button", name="Power off ").click()
    assert request.value.post_data_json == {"force": True}


def test_stopped_vm_can_be_moved(open_page: Any, daemon: Any) -> None:
    before = {key: daemon.fake.rows["vms"]["vm-00102"][key] for key in ("state", "desired")}
    daemon.change("vm-00102", state="stopped", desired="off")
    try:
        page = open_page("#/machines/vm-00102")
        page.get_by_role("button", name="More for").click()
        page.get_by_role("menuitem", name="Migrate…").click()
        expect(page.get_by_role("alertdialog")).to_contain_text("stays off")
    finally:
        daemon.change("vm-00102", **before)
