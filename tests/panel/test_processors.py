"""CPU models and machine types in the panel, with a real daemon."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, expect

from tests.panel.test_real_daemon import sign_in_first_time
from tests.support.node_processes import Node, create_qcow2

pytestmark = pytest.mark.web


@pytest.fixture
def node(tmp_path: Path) -> Any:
    node = Node(tmp_path)
    try:
        node.wait_for("/v1/pools", lambda body: body["items"] and body["items"][0]["capacity_bytes"])
        node.wait_for("/v1/cpu-models", lambda body: body["items"])
        node.upload_image("tiny", create_qcow2(tmp_path / "image.qcow2"))
        yield node
    finally:
        node.stop()


def test_default_model_is_set_given_to_a_vm_changed_there_and_reset(chromium: Browser, node: Node) -> None:
    context = chromium.new_context(ignore_https_errors=True, locale="en-US", viewport={"width": 1440, "height": 900})
    page, errors = context.new_page(), []
    page.on("pageerror", lambda error: errors.append(str(error)))
    sign_in_first_time(page, node.root)
    base = page.url.partition("#")[0]

    def set_default(model: str) -> None:
        page.goto(f"{base}#/settings")
        page.locator(".cpu-model button").click()
        page.select_option("dialog select", model)
        page.get_by_role("button", name="Change CPU model").click()

    set_default("Westmere")
    expect(page.locator(".cpu-model")).to_contain_text("guests with AlmaLinux 10 need x86-64-v3")
    page.goto(f"{base}#/machines/new")
    expect(page.locator("#f-cpu_model")).to_have_attribute("placeholder", "Westmere")
    page.fill("input[name=name]", "web01")
    page.locator("button[type=submit]").click()
    expect(page.locator("dt:text-is('CPU model') + dd")).to_have_text("Westmere")
    expect(page.locator("dt:text-is('Machine type') + dd")).to_have_text("pc-q35-7.2")

    page.get_by_role("button", name="Edit…", exact=True).click()
    page.locator("dialog .form summary").click()
    page.select_option("#f-cpu_model", "Haswell-noTSX")
    page.select_option("#f-machine_type", "pc-q35-7.1")
    page.locator("dialog button[type=submit]").click()
    vm = node.wait_for("/v1/vms/web01", lambda vm: vm["restart_needed"])
    assert (vm["cpu_model"], vm["machine_type"]) == ("Haswell-noTSX", "pc-q35-7.1")

    page.goto(f"{base}#/nodes/{vm['node']}")
    page.get_by_text("CPU features (16)").click()
    expect(page.locator(".processor").get_by_text("avx2")).to_be_visible()
    set_default("host")
    expect(page.locator(".cpu-model")).to_contain_text("host (the node's own processor)")
    assert errors == []
    context.close()
