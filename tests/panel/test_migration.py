"""Moves a VM to another node in the panel, follows it, and cancels it."""

from __future__ import annotations

from typing import Any

import pytest
from playwright.sync_api import expect

from tests.support.sent_requests import SentRequests

pytestmark = pytest.mark.web


def test_vm_is_moved_to_chosen_node_and_can_be_cancelled(open_page: Any, daemon: Any, sent: SentRequests) -> None:
    daemon.post("/v1/nodes/n3/cordon")
    page = open_page("#/machines/vm-00021")
    page.get_by_role("button", name="More for").click()
    page.get_by_role("menuitem", name="Migrate…").click()
    dialog = page.get_by_role("alertdialog")
    expect(dialog).to_contain_text("--node n2")
    dialog.get_by_role("button", name="Migrate ").click()
    expect(page.get_by_text("is migrating to n2")).to_be_visible()
    assert (len(sent), sent.last()) == (1, ("POST", "/v1/vms/vm-00021/migrate", {"target": "n2"}))

    status = page.locator("#detail .status-note")
    expect(status).to_contain_text("Migrating:")
    daemon.context.progress["vm-00021"] = 42
    expect(status).to_contain_text("42 %")
    page.get_by_role("button", name="Cancel migration").click()
    expect(page.get_by_text("is being cancelled")).to_be_visible()
    assert sent.last()[1] == "/v1/vms/vm-00021/migrate-cancel"
    page.get_by_role("button", name="Power off…").click()
    with page.expect_request("**/vm-00021/stop") as request:
        page.get_by_role("alertdialog").get_by_role("button", name="Power off ").click()
    assert request.value.post_data_json == {"force": True}


def test_stopped_vm_can_be_moved(open_page: Any, daemon: Any) -> None:
    daemon.stop_vm("vm-00022")
    page = open_page("#/machines/vm-00022")
    page.get_by_role("button", name="More for").click()
    page.get_by_role("menuitem", name="Migrate…").click()
    expect(page.get_by_role("alertdialog")).to_contain_text("stays off")
