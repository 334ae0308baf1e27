"""The acceptance test in the panel of a real node on a fake host."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.integration.test_cluster_selftest import host_of
from tests.support.accessibility import LOOKS, check
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import Node
from tests.support.panel_sessions import MARKUP, OpenPanel, add_users, panel_sessions, press, submit

pytestmark = pytest.mark.web
TEST_MS = 120_000
LINE = "[data-line=acceptance-test]"


@pytest.fixture
def node(start_node: StartNode) -> Node:
    node = start_voters(start_node, 1)["n1"]
    add_users(node)
    return node


@pytest.fixture
def open_panel(chromium: Browser, node: Node) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def test_overview_offers_the_test_until_it_has_passed_and_after_a_change(open_panel: OpenPanel, node: Node) -> None:
    node.call("POST", "/v1/networks", {"name": "public", "bridge": "br-pub", "cidr": "203.0.113.0/24"})
    expect(open_panel("#/cluster/selftest", "operator").locator("main")).to_contain_text("Only administrators")
    overview, page = open_panel("#/overview"), open_panel("#/overview")
    page.get_by_role("link", name="Acceptance test").click()
    press(page.locator(".selftest"), "Run the test…")
    page.get_by_role("checkbox", name="public").check()
    submit(page)
    expect(page.locator(".selftest [role=status]")).to_contain_text("has passed", timeout=TEST_MS)
    expect(overview.locator(LINE)).to_have_attribute("data-state", "ok")
    page.locator(".selftest-host summary").click()
    expect(page.locator(".selftest-host li", has_text="Network · public")).to_contain_text("frames of 1500 bytes")
    with page.expect_download() as download:
        press(page, "Save without names and addresses")
    report = json.loads(Path(download.value.path()).read_text())
    assert (report["state"], report["hosts"][0]["name"]) == ("passed", "node-1")

    with host_of(node).edit("facts") as facts:
        facts["kernel"] = "7.0.0"
    node.kill("agent")
    node.wait_for("/v1/selftest/cluster", lambda result: result["changes"])
    expect(open_panel("#/overview").locator(LINE)).to_contain_text("host n1 has changed")
    expect(open_panel("#/cluster/selftest").locator("[role=status]", has_text="is now 7.0.0")).to_be_visible()


def test_failure_is_shown_in_each_look_and_a_run_is_cancelled(open_panel: OpenPanel, node: Node) -> None:
    with host_of(node).edit("trials") as trials:
        trials["denials"] = [f"qemu-kvm (svirt_t) may not {{ read }} file {MARKUP} (var_t)"]
    node.call("POST", "/v1/networks", {"name": "lan", "bridge": "br-lan", "cidr": "10.9.0.0/24", "gateway": "10.9.0.1"})
    node.call("POST", "/v1/selftest/cluster", {})
    node.wait_for("/v1/selftest/cluster", lambda result: result["ended_at"])
    for look in LOOKS:
        page = open_panel("#/cluster/selftest", look=look)
        cause = "br-lan köprüsünde ağ kartı yok" if look[2].startswith("tr") else "bridge br-lan has no network card"
        expect(page.locator("main")).to_contain_text(cause)
        expect(page.locator("main")).to_contain_text(MARKUP)
        page.locator(".selftest-host summary").click()
        assert check(page, f"selftest-{look[0]}") == []
        page.evaluate("location.hash = '#/overview'")
        expect(page.locator(LINE)).to_be_visible()
        assert check(page, f"selftest-offer-{look[0]}") == []
    host_of(node).delay("domains.start", 5000)
    page = open_panel("#/cluster/selftest")
    press(page, "Run the test…")
    submit(page)
    press(page, "Cancel the test")
    expect(page.locator(".selftest [role=status]")).to_contain_text("has no result", timeout=TEST_MS)
