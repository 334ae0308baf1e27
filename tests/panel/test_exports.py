"""Exports and images of a VM in the panel of a real node on a fake host."""

import tarfile
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.integration.test_vm_backups import BackupNode
from tests.support.accessibility import LOOKS, check
from tests.support.panel_sessions import add_users, expect_toast, panel_sessions, press, submit

pytestmark = pytest.mark.web
# A test cannot answer the dialog of the system, so the file is one in the browser's own storage.
FILE = "navigator.storage.getDirectory().then((folder) => folder.getFileHandle('export', { create: true }))"


def choose_in_menu(page: Page, item: str) -> None:
    press(page, "More for web")
    page.get_by_role("menuitem", name=item).click()


def test_vm_is_downloaded_and_becomes_an_image(chromium: Browser, tmp_path: Path) -> None:
    with BackupNode(tmp_path / "node", tmp_path / "share") as node:
        add_users(node.set_up())
        node.call("POST", "/v1/customers", {"name": "acme", "email": "it@acme.example"})
        vm = node.create_vm("web", disk_gb=1, project="acme")
        node.finish("POST", f"/v1/vms/{vm}/disks", size_gb=1)
        with panel_sessions(chromium, node) as open_panel:
            page = open_panel(f"#/machines/{vm}", "operator")
            choose_in_menu(page, "Export")
            press(page, "Export…")
            expect(page.locator("dialog pre").first).to_have_text("girginosvm vm export web")
            assert check(page, "export-dialog") == []
            submit(page)
            page.evaluate(f"() => {{ window.showSaveFilePicker = () => {FILE}; }}")
            press(page, "Download web.ova")
            expect_toast(page, "web.ova was downloaded.")
            size_bytes = page.evaluate(f"async () => (await (await {FILE}).getFile()).size")
            page.evaluate("window.showSaveFilePicker = undefined")
            with page.expect_download() as download:
                press(page, "Download web.ova")
            assert download.value.path().stat().st_size == size_bytes
            with tarfile.open(download.value.path()) as tar:
                assert tar.getnames() == ["web.ovf", "web.mf", "web-disk0.vmdk", "web-disk1.vmdk"]
            phone = open_panel(f"#/machines/{vm}/backups/exports", "operator", LOOKS[1])
            expect(phone.get_by_role("button", name="İndir")).to_be_visible()
            assert check(phone, "export-phone") == []
            press(page, "Delete web.ova")
            expect(page.get_by_role("button", name="Download")).to_have_count(0)

            choose_in_menu(page, "Create image…")
            submit(page, name="template")
            expect_toast(page, "The image of web was created.")
            image = node.call("GET", "/v1/images/template")
            assert image["customer"] == "acme"
            page = open_panel(f"#/images/{image['id']}", "operator")
            press(page, "Edit…")
            page.select_option("#f-customer", "")
            submit(page, name="base")
            assert node.call("GET", "/v1/images/base")["customer"] == ""
