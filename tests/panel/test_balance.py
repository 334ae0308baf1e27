"""The page of balancing, with two real nodes that measure the guests of their fake hosts."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from girginosvm.hypervisor.fake.state import FakeHostState
from tests.support.accessibility import LOOKS, check
from tests.support.crash_cases import run_operation
from tests.support.lab.namespaces import wait_until
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import create_qcow2
from tests.support.panel_sessions import add_users, panel_sessions, press

pytestmark = pytest.mark.web


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    """It is short of processor time, also without the one VM that can leave."""
    folder = tmp_path_factory.mktemp("balance")
    with run_nodes(folder) as start:
        first, second = start("n1").ready(), start("n2").ready()
        add_users(first)
        first.upload_image("tiny", create_qcow2(folder / "tiny.qcow2"))
        for name, vcpu, tags in (("web", 2, []), ("db", 2, ["no-balance"]), ("build", 8, [])):
            fields = {"name": name, "image": "tiny", "vcpu": vcpu, "tags": tags}
            run_operation(first, "POST", "/v1/vms", fields)
        vms = first.call("GET", "/v1/vms")["items"]
        with FakeHostState(first.root / "var/lib/girginosvm/fake-host.json").edit("cpu_percent") as percents:
            percents.update({vm["id"]: 100 for vm in vms})
        join(second, first, "n2")
        first.call("PATCH", "/v1/balance", {"minutes": 1})
        wait_until(lambda: first.call("GET", "/v1/balance/plan")["moves"], 240, "a minute of figures")
        yield first


@pytest.fixture
def open_panel(chromium, node):
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


@pytest.mark.parametrize("look", [*LOOKS, (1440, "dark", "tr-TR"), (390, "light", "en-US")])
def test_page_is_accessible(open_panel, look):
    page = open_panel("#/placement/balance", look=look)
    expect(page.locator(".balance-plan li")).to_have_count(2)
    assert check(page, f"balance-{look[0]}-{look[1]}") == []


def test_viewer_sees_the_reasons_and_can_change_nothing(open_panel):
    page = open_panel("#/placement/balance", role="viewer")
    for text in ("n1 → n2", "shortage of processor time on node n1", "db · it has the tag no-balance"):
        expect(page.locator(".balance-plan")).to_contain_text(text)
    expect(page.locator(".balance").get_by_role("button")).to_have_text(["Plan again"])


def test_plan_is_applied_and_then_balancing_is_switched_on(open_panel, node):
    page = open_panel("#/nodes")
    page.get_by_role("link", name="Placement").click()
    page.get_by_role("link", name="Balancing").click()
    press(page, "Apply the plan")
    press(page.locator("dialog[open]"), "Move the VMs")
    expect(page.locator(".balance-moves li")).to_contain_text("Moved", timeout=60_000)
    expect(page.locator(".balance-moves li")).to_contain_text("admin@example.org")
    assert node.call("GET", "/v1/vms/web")["node"] == "n2"

    press(page, "Change settings")
    page.get_by_label("Balance automatically").check()
    page.get_by_label("Hours").fill("at night")
    page.get_by_label("Time zone").fill("europe/istanbul")
    press(page, "Save")
    expect(page.locator("dialog[open]")).to_contain_text("is not a range of hours")
    assert check(page, "balance-settings") == []
    page.get_by_label("Hours").fill("22-6")
    press(page, "Save")
    expect(page.locator(".balance-settings")).to_contain_text("During 22:00-06:00 (Europe/Istanbul)")
    assert node.call("GET", "/v1/balance")["auto"]
    assert check(page, "balance-moved") == []
