"""Placement rules in the panel of a real node on a fake host."""

import pytest
from playwright.sync_api import expect

from tests.support.accessibility import LOOKS, check
from tests.support.node_cluster import start_voters
from tests.support.node_processes import create_qcow2
from tests.support.panel_sessions import add_users, panel_sessions, press, submit
from tests.support.vm_pair import run_vm

pytestmark = pytest.mark.web


def test_rule_is_created_refused_changed_disabled_and_deleted(chromium, start_node):
    nodes = start_voters(start_node, 1)
    node = nodes["n1"]
    add_users(node)
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    for name in ("web", "db"):
        run_vm(nodes, name=name)
    node.call("POST", "/v1/placement-rules", {"name": "licence", "projects": ["default"], "on": ["n1"]})
    with panel_sessions(chromium, node) as open_panel:
        page = open_panel("#/placement", "operator")
        entry, dialog = page.locator(".entry-line", has_text="shop"), page.locator("dialog")
        press(page, "Create rule…")
        dialog.get_by_label("Name", exact=True).fill("shop")
        dialog.get_by_label("The VMs run").select_option("apart")
        dialog.get_by_text("Add single VMs").click()
        dialog.get_by_label("Select all").check()
        expect(dialog).to_contain_text("Selected: the VMs db, web (2 now)")
        dialog.get_by_role("button", name="Create rule").click()
        expect(dialog).to_contain_text("need a node each")
        faults = check(page, "placement-dialog")
        dialog.get_by_label("Soft rule").check()
        submit(page)
        expect(entry).to_contain_text("these VMs share a node: db, web")
        for look in LOOKS:
            other = open_panel("#/placement", "operator", look)
            expect(other.locator(".entry-line")).to_have_count(2)
            faults += check(other, f"placement-{look[0]}")
        assert faults == []

        page.get_by_role("button", name="Change… shop").click()
        dialog.get_by_label("The VMs run").select_option("on")
        dialog.get_by_label("Select all").uncheck()
        for label, text in (("Nodes", "n1"), ("Tags", "Shop"), ("Projects", "default")):
            dialog.get_by_label(label, exact=True).fill(text)
        dialog.get_by_label("A VM must meet").select_option("any")
        expect(dialog).to_contain_text("VMs with the tag Shop or in the project default (2 now)")
        dialog.get_by_label("A VM must meet").select_option("all")
        dialog.get_by_label("Soft rule").uncheck()
        submit(page)
        expect(entry).to_contain_text("Selects no VM")
        rule = node.call("GET", "/v1/placement-rules/shop")
        assert [rule[name] for name in ("kind", "nodes", "vms", "tags", "soft")] == ["on", ["n1"], [], ["shop"], False]
        for item, left in (("Disable…", 1), ("Delete…", 0)):
            entry.locator("button.square").click()
            page.get_by_role("menuitem", name=item).click()
            submit(page)
            expect(entry.filter(has_text="Disabled")).to_have_count(left)
        assert [each["name"] for each in node.call("GET", "/v1/placement-rules")["items"]] == ["licence"]


@pytest.mark.soak
def test_start_against_a_hard_rule_shows_the_refusal_or_the_warning(chromium, start_node):
    node = start_voters(start_node, 1)["n1"]
    add_users(node)
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    vm = run_vm({"n1": node}, name="db")
    node.call("POST", "/v1/nodes/n1/tags", {"tags": ["licensed"]})
    node.call("POST", "/v1/placement-rules", {"name": "licence", "vms": ["db"], "on": ["tag:licensed"]})
    node.call("POST", "/v1/nodes/n1/tags", {"tags": ["other"]})
    node.call("POST", "/v1/vms/db/stop", {"force": True})
    node.wait_for("/v1/vms/db", lambda answer: answer["state"] == "stopped")
    with panel_sessions(chromium, node) as open_panel:
        page = open_panel(f"#/machines/{vm}", "operator")
        press(page, "Start")
        expect(page.locator(".toasts")).to_contain_text("girginosvm vm migrate db")
        node.call("PATCH", "/v1/safeguards/start-rules", {"enabled": False})
        page = open_panel(f"#/machines/{vm}", "operator", LOOKS[1])
        press(page, "Başlat")
        expect(page.locator(".toasts")).to_contain_text("licence kesin yerleşim kuralı")
        assert check(page, "start-against-rule") == []
