"""CPU models and machine types in the panel, with a real daemon."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
from playwright.sync_api import Browser, Page, expect

from tests.panel.test_real_daemon import sign_in_first_time
from tests.support.node_processes import Node, create_qcow2
from tests.support.processor_records import NEW
from tests.support.vm_pair import Pair, host_of, run_pair, run_vm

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
        page.locator(".cpu-model").get_by_role("button", name="Change…").click()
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


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    """n1 has a newer processor than n2."""
    with run_pair(tmp_path) as nodes:
        with host_of(nodes["n1"]).edit("processor") as processor:
            processor.update(msgspec.to_builtins(NEW))
        nodes["n1"].kill("agent")  # it would read its processor again within a minute
        nodes["n2"].wait_for("/v1/nodes/n1/cpu", lambda reply: "avx512f" in reply["features"])
        nodes["n1"].wait_for("/v1/nodes/n2/cpu", lambda reply: reply["reported"])
        yield nodes


def test_administrator_allows_nested_virtualization_and_ignores_features(chromium: Browser, pair: Pair) -> None:
    context = chromium.new_context(ignore_https_errors=True, locale="en-US", viewport={"width": 1440, "height": 900})
    page, errors, node, vm = context.new_page(), [], pair["n1"], run_vm(pair, name="web")
    page.on("pageerror", lambda error: errors.append(str(error)))
    sign_in_first_time(page, node.root)
    base = page.url.partition("#")[0]
    for steps in (migrate_to_older_processor, allow_nesting, ignore_features, sell_nesting):
        steps(page, node, base, vm)
    assert errors == []
    context.close()


def submit(page: Page) -> None:
    page.locator("dialog[open] button[type=submit]").click()
    expect(page.locator("dialog[open]")).to_have_count(0)


def migrate_to_older_processor(page: Page, node: Node, base: str, vm: str) -> None:
    page.goto(f"{base}#/machines/{vm}")
    page.get_by_role("button", name="More for").click()
    page.get_by_role("menuitem", name="Migrate…").click()
    expect(page.locator("input[name=target]")).to_be_disabled()
    page.get_by_label("Ignore missing CPU features").check()
    page.locator("input[name=target]").check()
    expect(page.locator("dialog[open] pre").first).to_contain_text("--node n2 --ignore-cpu-features")
    submit(page)
    node.wait_for(f"/v1/vms/{vm}", lambda reply: reply["node"] == "n2" and reply["pending"] is None)


def allow_nesting(page: Page, node: Node, base: str, vm: str) -> None:
    page.goto(f"{base}#/machines/{vm}")
    page.get_by_role("button", name="Edit…", exact=True).click()
    page.locator("dialog .form summary").click()
    page.check("#f-nested")
    submit(page)
    expect(page.locator("dt:text-is('Nested virtualization') + dd")).to_contain_text("On")
    assert node.wait_for(f"/v1/vms/{vm}", lambda reply: reply["restart_needed"])["restart_changes"] == ["nested"]


def ignore_features(page: Page, node: Node, base: str, vm: str) -> None:
    page.goto(f"{base}#/settings")
    for names in ("mpx\npku", ""):
        page.get_by_role("button", name="Ignore features…").click()
        page.fill("#f-features", names)
        submit(page)
        expect(page.locator(".cpu-model").get_by_text("crash if they use them: mpx, pku")).to_have_count(len(names[:1]))


def sell_nesting(page: Page, node: Node, base: str, vm: str) -> None:
    page.goto(f"{base}#/plans/new")
    for name, value in (("name", "lab"), ("vcpu", "1"), ("memory_mb", "1G")):
        page.fill(f"#f-{name}", value)
    page.select_option("#f-nested", "true")
    page.locator("button[type=submit]").click()
    line = page.locator(".plan-line").filter(has_text="nested virtualization")
    line.get_by_role("button", name="Edit").click()
    page.uncheck("#f-nested")
    submit(page)
    expect(line).to_have_count(0)
