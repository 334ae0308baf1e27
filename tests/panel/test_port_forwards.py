"""Port forwards in the panel, with a real daemon on a fake host."""

from __future__ import annotations

import pytest
from playwright.sync_api import Page, expect

from tests.panel import test_networks
from tests.panel.test_networks import press
from tests.support.node_processes import Node

pytestmark = pytest.mark.web
node, page = test_networks.node, test_networks.page


def test_forward_is_added_given_to_another_vm_and_deleted(page: Page, node: Node) -> None:
    vpc = node.call("POST", "/v1/vpcs", {"name": "inner", "cidr": "10.9.0.0/24"})["network"]
    app, _ = (node.call("POST", "/v1/vms", {"name": name, "image": "tiny", "network": vpc}) for name in ("app", "db"))
    page.goto(f"#/machines/{app['vm']}/hardware/network")
    press(page, "Forward a port…")
    page.get_by_label("Port on the nodes").fill("22")
    press(page, "Forward port")
    expect(page.locator("#e-port")).to_contain_text("the nodes need this port")
    page.get_by_label("Port on the nodes").fill("2222")
    page.get_by_label("Port of the VM").fill("22")
    press(page, "Forward port")
    expect(page.get_by_text("10.9.0.2:22")).to_be_visible()

    page.goto(f"#/network/{vpc}")
    expect(page.get_by_role("button", name="Forward a port…")).to_be_hidden()
    press(page, "Edit… TCP 2222")
    page.get_by_label("Protocol").select_option("udp")
    page.locator("#f-vm").fill("db")
    page.keyboard.press("Enter")
    expect(page.get_by_text("10.9.0.3:22")).to_be_visible()
    assert node.call("GET", "/v1/port-forwards/udp-2222")["vm"] == "db"
    press(page, "Delete… UDP 2222")
    press(page, "Delete forward")
    expect(page.get_by_text("No port is forwarded")).to_be_visible()
    assert node.call("GET", "/v1/port-forwards")["items"] == []
