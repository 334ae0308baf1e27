"""Devices of the host in the panel of a real node on a fake host."""

from __future__ import annotations

import pytest
from playwright.sync_api import Browser, expect

from tests.support.accessibility import check
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import create_qcow2
from tests.support.panel_sessions import LOOKS, add_users, panel_sessions, press, submit
from tests.support.vm_pair import run_vm

pytestmark = pytest.mark.web


def test_device_is_mapped_given_to_a_vm_and_taken_back(chromium: Browser, start_node: StartNode) -> None:
    nodes = start_voters(start_node, 1)
    node = nodes["n1"]
    add_users(node)
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    node.call("POST", "/v1/networks", {"name": "twenty", "bridge": "br20", "vlan": 20, "cidr": "10.20.0.0/24"})
    vm = run_vm(nodes, name="web")
    node.call("POST", f"/v1/vms/{vm}/stop", {"force": True})
    node.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "stopped")
    with panel_sessions(chromium, node) as open_panel:
        host, guest = open_panel("#/nodes/n1/devices"), open_panel(f"#/machines/{vm}/hardware/devices", "operator")
        expect(host.locator("main")).to_contain_text("the host has the disk sda on it")
        host.get_by_role("button", name="Create mapping… 0000:01:10.0").click()
        host.locator("dialog #f-name").fill("fast")
        host.locator("dialog #f-network").select_option("twenty")
        host.locator("dialog #f-only").fill("n1/01:10.2")
        violations = check(host, "passthrough-mapping")
        submit(host)

        press(guest, "Add device…")
        guest.locator("dialog #f-mapping").select_option("fast")
        violations += check(guest, "passthrough-add")
        submit(guest)
        expect(guest.locator("main")).to_contain_text("0000:01:10.2 · Network twenty · 52:54:00:")
        expect(host.locator("main")).to_contain_text("0 of 1 free")
        host.get_by_role("button", name="Change… fast").click()
        host.locator("dialog #f-only").fill("")
        submit(host)
        expect(host.locator("main")).to_contain_text("1 of 2 free")

        for look in LOOKS:
            page, name = open_panel("#/nodes/n1/devices", "admin", look), "-".join(map(str, look))
            link = page.locator("main").get_by_role("link", name="web", exact=True)
            expect(link).to_be_visible()
            violations += check(page, f"passthrough-node-{name}")
            link.click()
            expect(page.locator("main")).to_contain_text("52:54:00:")
            violations += check(page, f"passthrough-vm-{name}")

        guest.get_by_role("button", name="Remove… fast").click()
        submit(guest)
        host.get_by_role("button", name="Delete… fast").click()
        submit(host)
        assert (node.call("GET", "/v1/device-mappings")["items"], violations) == ([], [])
