"""The defaults for new VMs in the panel of a real node, and the sentence in the dialog of a clone."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.support.accessibility import LOOKS, check
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import add_users, panel_sessions, press, submit

pytestmark = pytest.mark.web


def test_administrator_sets_the_defaults_of_cluster_project_and_plan(chromium, tmp_path):
    with Node(tmp_path) as node, panel_sessions(chromium, node) as open_panel:
        add_users(node.ready())
        pool = node.call_ok("POST", "/v1/pools", {"name": "nas", "nfs": "nas.example.com:/vms"})["pool"]
        node.call_ok("POST", "/v1/projects", {"name": "lab"})
        page = open_panel(f"#/storage/{pool}")
        press(page, "Use for new VMs…")
        page.select_option("#f-firewall", "ssh-only")
        assert check(page, "defaults-dialog") == []
        submit(page)
        stored = {"pool": "nas", "network": "default", "firewall": "ssh-only", "protection": "on"}
        assert node.call("GET", "/v1/vm-defaults")["cluster"] == stored

        phone = open_panel("#/settings", "admin", LOOKS[1])
        expect(phone.locator(".vm-defaults")).to_contain_text("nas")
        phone.locator(".vm-defaults").scroll_into_view_if_needed()
        assert check(phone, "defaults-settings") == []
        phone.click(".vm-defaults button")
        phone.select_option("#f-pool", "")
        assert check(phone, "defaults-dialog-phone") == []
        submit(phone)
        expect(phone.locator(".vm-defaults")).to_contain_text("Her sanal makine için seçilir")

        page.evaluate("location.hash = '#/projects/lab'")
        page.click(".vm-defaults button")
        page.select_option("#f-protection", "off")
        submit(page)
        expect(page.locator(".vm-defaults")).to_contain_text("Set for this project")
        assert node.call("GET", "/v1/projects/lab")["defaults"] == {"protection": "off"}
        assert check(page, "defaults-project") == []

        page.evaluate("location.hash = '#/plans'")
        page.get_by_role("button", name="Defaults… vds-1", exact=True).click()
        page.select_option("#f-pool", "nas")
        submit(page)
        expect(page.locator(".plan-line").first).to_contain_text("Storage pool: nas")
        assert check(page, "defaults-plans") == []


def test_dialog_of_a_clone_says_that_the_clone_accepts_no_connection(chromium, tmp_path):
    with Node(tmp_path) as node, panel_sessions(chromium, node) as open_panel:
        add_users(node.ready())
        node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
        vm = node.call_ok("POST", "/v1/vms", {"name": "web", "image": "tiny", "firewall": "locked"})["vm"]
        node.wait_for(f"/v1/vms/{vm}", lambda row: row["state"] == "running")
        page = open_panel(f"#/machines/{vm}", "admin", LOOKS[1])
        page.locator(".btns .square[aria-haspopup=menu]").first.click()
        page.get_by_role("menuitem", name="Klonla").click()
        expect(page.locator("dialog")).to_contain_text("korumasız, yedeklenmiyor, gelen bağlantı kabul etmiyor.")
        assert check(page, "defaults-clone") == []
