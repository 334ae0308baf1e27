"""Moves one disk to another pool in the panel, with a real daemon on a fake host."""

import pytest
from playwright.sync_api import Page, expect

from tests.panel.test_vm_changes import button, create_vm, node, page, signed_in_page, submit, visit
from tests.support.node_processes import Node

__all__ = ["node", "page", "signed_in_page"]
pytestmark = pytest.mark.web


def test_disk_is_moved_to_one_of_the_other_pools(page: Page, node: Node) -> None:
    node.call("POST", "/v1/pools", {"name": "fast", "path": "/srv/fast"})
    vm = create_vm(node, "web01")
    visit(page, f"machines/{vm}/hardware/disks")
    button(page, "Move… Disk 0").click()
    expect(page.locator("#f-pool")).not_to_contain_text("default")
    page.select_option("#f-pool", "fast")
    submit(page, "to the other storage pool is complete")
    assert [disk["pool"] for disk in node.call("GET", f"/v1/vms/{vm}")["disks"]] == ["fast"]
