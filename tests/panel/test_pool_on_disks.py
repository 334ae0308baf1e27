"""A pool on empty disks in the panel of a real node on a fake host: created, extended, removed and released."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.support.accessibility import LOOKS, check
from tests.support.node_processes import Node
from tests.support.panel_sessions import add_users, expect_toast, panel_sessions, press, submit

pytestmark = pytest.mark.web


def test_disks_are_chosen_added_and_released(chromium: Browser, tmp_path: Path) -> None:
    with Node(tmp_path, GIRGINOSVM_NODE_NAME="n1") as node:
        add_users(node.ready())
        with panel_sessions(chromium, node) as sign_in:
            page, narrow = (sign_in("#/storage/empty/new", look=look) for look in LOOKS)
            form = page.url
            expect(page.get_by_label("n1:sda")).to_be_disabled()
            expect(narrow.locator("#f-disks")).to_contain_text("üzerinde bölümler var: sda1, sda2")
            page.fill("#f-name", "vms")
            page.click("main [type=submit]")
            expect(page.locator("#e-disks")).to_have_text("Choose at least one disk.")
            page.get_by_label("n1:sdb").check()
            expect(page.locator("main")).to_contain_text("--empty-disk n1:FAKE0002")
            assert check(page, "empty-disks-en") + check(narrow, "empty-disks-tr") == []
            page.click("main [type=submit]")
            expect_toast(page, "The disks of storage pool vms are ready.")

            press(page, "Add disks…")
            expect(page.get_by_label("n1:sdb")).to_be_disabled()
            page.get_by_label("n1:sdc").check()
            submit(page)
            node.wait_for("/v1/node-disks", lambda disks: disks["items"][2]["state"] == "pool")

            node.call("DELETE", "/v1/pools/vms")
            page.goto(form)
            page.get_by_role("button", name="Release…").first.click()
            expect(page.locator("dialog")).to_contain_text(re.compile("n1:sdc.*released"))
            submit(page, typed="vms")
            expect(page.get_by_label("n1:sdc")).to_be_enabled()
