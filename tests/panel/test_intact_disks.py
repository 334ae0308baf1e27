"""The panel of a real node on a fake host says that a lost VM has newer disks than its backup."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.integration.test_vm_backups import BackupNode
from tests.support.accessibility import LOOKS, check
from tests.support.panel_sessions import add_users, panel_sessions, submit

pytestmark = pytest.mark.web


def test_backup_takes_the_place_of_newer_disks_only_with_consent(chromium: Browser, tmp_path: Path) -> None:
    with BackupNode(tmp_path / "node", tmp_path / "share") as node, panel_sessions(chromium, node) as open_panel:
        node.set_up()
        add_users(node)
        node.finish("POST", "/v1/pools", name="export", nfs="127.0.0.1:/export")
        backup = node.back_up(vm := node.create_vm("db", pool="export"))["id"]
        node.finish("DELETE", f"/v1/vms/{vm}", force=True)
        node.call("DELETE", f"/v1/disks/{node.call('GET', '/v1/disks')['items'][0]['id']}")  # it is an orphan now
        node.wait_for(f"/v1/vm-backups/{backup}/restore", lambda preview: "(disks-intact)" in preview["refused"])
        violations = []
        for look in reversed(LOOKS):
            page = open_panel(f"#/backups/{backup}", look=look)
            page.get_by_role("button", name=re.compile("^(Restore|Geri yükle)…")).first.click()
            page.wait_for_selector("dialog [name=despite_disks]")
            violations += check(page, f"newer-disks-{look[0]}")
        assert violations == []
        expect(page.locator("dialog")).to_contain_text("A shared pool still has newer disks of this VM.")
        page.locator("dialog [name=despite_disks]").check()
        expect(page.locator("dialog")).to_contain_text("it does not use its newer disks")
        submit(page)
        node.wait_for("/v1/vms", lambda vms: [each["id"] for each in vms["items"]] == [vm])
