"""The network tab of a VM, with a real daemon on a fake host."""

from __future__ import annotations

import pytest
from playwright.sync_api import Page, expect

from tests.panel.test_vm_changes import button, create_vm, node, page, signed_in_page, submit, visit
from tests.support.node_processes import Node

__all__ = ["node", "page", "signed_in_page"]
pytestmark = pytest.mark.web


def test_address_is_added_and_removed_and_mac_address_is_changed(page: Page, node: Node) -> None:
    vm = create_vm(node, "web01")
    visit(page, f"machines/{vm}/hardware/network")
    button(page, "Add address… Network interface 0").click()
    submit(page, "The interface of web01 was changed.")
    (address,) = node.call("GET", f"/v1/vms/{vm}")["nics"][0]["secondary_addresses"]
    button(page, "Change… Network interface 0").click()
    page.fill("dialog [name=mac]", "01:00:5e:00:00:01")
    page.click("dialog [type=submit]")
    expect(page.locator("dialog")).to_contain_text("not a unicast MAC address")
    page.fill("dialog [name=mac]", "0050.56AB.CDEF")
    page.click("dialog [type=submit]")
    expect(page.locator(".facts", has_text="00:50:56:ab:cd:ef")).to_be_visible()
    node.wait_for("/v1/operations?filter=state=running", lambda operations: not operations["items"])
    button(page, f"Remove… {address}").click()
    page.click("dialog [type=submit]")
    expect(page.locator(".facts", has_text="Secondary address")).to_have_count(0)


def test_interface_becomes_a_disconnected_trunk_and_an_ordinary_one_again(page: Page, node: Node) -> None:
    node.call("POST", "/v1/networks", {"name": "lan", "bridge": "br-lan", "kind": "bridge"})
    vm = create_vm(node, "router", network="lan")
    visit(page, f"machines/{vm}/hardware/network")
    for is_connected, vlans in ((False, "10,20-29"), (True, "")):
        button(page, "Change… Network interface 0").click()
        page.locator("dialog [name=connected]").set_checked(is_connected)
        page.fill("dialog [name=vlans]", vlans)
        page.click("dialog [type=submit]")
        for text in ("Disconnected", "10,20-29"):
            expect(page.locator(".facts", has_text=text)).to_have_count(0 if is_connected else 1)
        node.wait_for("/v1/operations?filter=state=running", lambda operations: not operations["items"])
