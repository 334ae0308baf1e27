"""A retained disk is attached and an adopted VM is converted, with a real daemon on a fake host."""

import pytest
from playwright.sync_api import Page, expect

from tests.panel import test_vm_changes
from tests.panel.test_vm_changes import button, create_vm, run, submit, visit
from tests.support.crash_cases import add_unmanaged_domain
from tests.support.node_processes import Node

pytestmark = pytest.mark.web

pytestmark = test_vm_changes.pytestmark
node, signed_in_page, page = test_vm_changes.node, test_vm_changes.signed_in_page, test_vm_changes.page


def test_adopted_vm_is_converted_when_it_is_off_and_then_gets_a_retained_disk(page: Page, node: Node) -> None:
    run(node, "DELETE", f"/v1/vms/{create_vm(node, 'former')}", {"force": True})
    vm = add_unmanaged_domain(node)
    run(node, "POST", f"/v1/vms/{vm}/adopt", {})
    visit(page, f"machines/{vm}/hardware/disks")
    button(page, "Convert…").click()
    expect(page.locator("dialog")).to_contain_text("must be off")
    expect(page.locator("dialog [type=submit]")).to_be_disabled()
    page.keyboard.press("Escape")
    run(node, "POST", f"/v1/vms/{vm}/stop", {"force": True})
    button(page, "Convert…").click()
    expect(page.locator("dialog li").first).to_contain_text("(vda) is copied")
    submit(page, "is an ordinary VM now")
    button(page, "Attach retained disk…").click()
    expect(page.locator("dialog [name=disk] option")).to_contain_text(["former · 1 GiB"])
    submit(page, "The disk was attached")
    assert [disk["size_gb"] for disk in node.call("GET", f"/v1/vms/{vm}")["disks"]] == [10, 1]


def test_retained_disk_replaces_the_first_one(page: Page, node: Node) -> None:
    earlier = {disk["path"] for disk in node.call("GET", "/v1/disks")["items"]}
    run(node, "DELETE", f"/v1/vms/{create_vm(node, 'former')}", {"force": True})
    vm = create_vm(node, "present")
    run(node, "POST", f"/v1/vms/{vm}/stop", {"force": True})

    def places() -> tuple[list[str], list[str]]:
        own, retained = node.call("GET", f"/v1/vms/{vm}")["disks"], node.call("GET", "/v1/disks")["items"]
        return [disk["path"] for disk in own], [disk["path"] for disk in retained if disk["path"] not in earlier]

    own, retained = places()
    visit(page, f"machines/{vm}/hardware/disks")
    button(page, "Attach retained disk…").click()
    page.locator("dialog [name=replace]").select_option("0")
    expect(page.locator("dialog")).to_contain_text("Its present disk is retained.")
    expect(page.locator("dialog")).to_contain_text("--replace-disk 0")
    submit(page, "The disk was attached")
    assert places() == (retained, own)
