"""Safeguards in the panel of a real node: off on their page, and on again from the checklist."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.support.accessibility import LOOKS, check
from tests.support.node_processes import Node
from tests.support.panel_sessions import add_users, panel_sessions, submit

pytestmark = pytest.mark.web


def state_of(node):
    return next(each["state"] for each in node.call("GET", "/v1/safeguards")["items"] if each["name"] == "join-level")


def test_administrator_switches_a_safeguard_off_and_on_again(chromium, tmp_path):
    with Node(tmp_path) as node, panel_sessions(chromium, node) as open_panel:
        add_users(node.ready())
        page = open_panel("#/settings/safeguards")
        page.click("button[data-key=join-level]")
        expect(page.locator("dialog")).to_contain_text("While it is off, VMs can lose settings")
        submit(page)
        expect(page.locator("button[data-key=join-level]")).to_have_text("Switch on…")
        assert state_of(node) == "off"
        viewer = open_panel("#/settings/safeguards", "viewer", LOOKS[1])
        expect(viewer.locator(".entry-line", has_text="Daha düşük düzeyde katılım")).to_contain_text("Kapalı")
        expect(viewer.locator("button[data-key=join-level]")).to_be_hidden()
        assert check(page, "safeguards-1440") + check(viewer, "safeguards-390") == []
        overview = open_panel("#/overview", "admin", LOOKS[1])
        overview.click("[data-key=step-join-level]")
        expect(overview.locator("dialog")).to_contain_text("bir kümeye katılmaz")
        assert check(overview, "safeguard-dialog-390") == []
        submit(overview)
        expect(overview.locator("[data-line=join-level]")).to_have_count(0)
        assert state_of(node) == "on"
