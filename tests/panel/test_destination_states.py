"""The panel says that a destination fails, on its own line and on the page of a VM, and that it works again."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.integration.test_vm_backups import BackupNode
from tests.support.accessibility import LOOKS
from tests.support.panel_sessions import add_users, panel_sessions

pytestmark = [pytest.mark.web, pytest.mark.soak]


def test_share_that_is_not_mounted_shows_until_it_is_back(chromium: Browser, tmp_path: Path) -> None:
    with BackupNode(tmp_path / "node", tmp_path / "share") as node, panel_sessions(chromium, node.set_up()) as sign_in:
        add_users(node)
        node.back_up(vm := node.create_vm("web"))
        turkish, of_vm = sign_in("#/backups/destinations", look=LOOKS[1]), sign_in(f"#/machines/{vm}")
        expect(turkish.locator(".entry-line")).to_contain_text("Yanıt verdi")
        node.share.rename(tmp_path / "away")
        node.call("POST", "/v1/backup-destinations/nas/test", {})
        expect(turkish.locator(".entry-line")).to_contain_text("Yanıt vermiyor")
        expect(of_vm.locator(".vm-protection")).to_contain_text("destination nas does not answer, since")
        (tmp_path / "away").rename(node.share)
        node.call("POST", "/v1/backup-destinations/nas/test", {})
        expect(turkish.locator(".entry-line")).to_contain_text("Yanıt verdi")
        expect(of_vm.locator(".vm-protection")).not_to_contain_text("does not answer")
