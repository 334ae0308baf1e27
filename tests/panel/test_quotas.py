"""Quotas, usage and traffic in the panel of a real node on a fake host."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.accessibility import LOOK_PARAMS, LOOKS, check
from tests.support.crash_cases import run_operation
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import (
    OpenPanel,
    add_users,
    choose,
    expect_toast,
    panel_sessions,
    press,
    send_dialog,
    submit,
)

pytestmark = pytest.mark.web


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    root = tmp_path_factory.mktemp("quotas")
    with Node(root) as node:
        add_users(node.ready())
        node.upload_image("tiny", create_qcow2(root / "tiny.qcow2"))
        node.call("PATCH", "/v1/portal/default-quota", {"unlimited": ["all"]})
        node.call("POST", "/v1/customers", {"name": "acme", "email": "ops@acme.example"})
        node.call("POST", "/v1/plans", {"name": "small", "vcpu": 2, "memory_mb": 512, "disk_gb": 2})
        run_operation(node, "POST", "/v1/vms", {"name": "web", "image": "tiny", "project": "acme", "plan": "small"})
        yield node


@pytest.fixture
def open_panel(chromium: Browser, node: Node) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def open_traffic(open_panel: OpenPanel, node: Node, look: tuple[int, str, str] = LOOKS[0]) -> Page:
    page = open_panel(f"#/machines/{node.call('GET', '/v1/vms/web')['id']}/graphs/traffic", look=look)
    expect(page.locator(".traffic")).to_contain_text("15")
    return page


def limits(node: Node, project: str = "") -> dict[str, int]:
    return {
        row["resource"]: row["limit"] for row in node.call("GET", "/v1/quotas")["items"] if row["project"] == project
    }


def test_quota_is_set_shown_and_removed(open_panel: OpenPanel, node: Node) -> None:
    page = open_panel("#/customers/acme")
    press(page, "Change quota")
    submit(page, vcpu="1", memory_mb="1.5", disk_gb="1 TiB", addresses="0")
    assert limits(node) == {"vcpu": 1, "memory": 3 << 29, "disk": 1 << 40, "addresses": 0}
    expect(page.locator(".quota .capacity", has_text="vCPUs")).to_contain_text("1 over the limit")
    press(page, "Change quota")
    send_dialog(page, vms="many")
    expect(page.locator("dialog [name=vms]")).to_have_attribute("aria-invalid", "true")
    submit(page, vms="", vcpu="")
    assert limits(node) == {"memory": 3 << 29, "disk": 1 << 40, "addresses": 0}
    expect(page.locator(".quota .capacity")).to_have_count(3)


def test_quota_of_a_project_is_set_and_removed(open_panel: OpenPanel, node: Node) -> None:
    page = open_panel("#/projects")
    line = page.locator("li", has=page.get_by_role("button", name="More for acme"))
    choose(line, "Change quota")
    submit(page, vms="5")
    assert limits(node, "acme") == {"vms": 5}
    choose(line, "Change quota")
    expect(page.locator("dialog [name=vms]")).to_have_value("5")
    submit(page, vms="")
    assert limits(node, "acme") == {}


def test_usage_is_shown_by_month(open_panel: OpenPanel) -> None:
    page = open_panel("#/customers/acme")
    expect(page.locator(".usage tbody th")).to_have_text("web · small")
    page.select_option("[name=usage-month]", "-2")
    expect(page.locator(".usage")).to_contain_text("Nothing was used this month.")


def test_volume_of_a_plan_appears_at_its_vm(open_panel: OpenPanel, node: Node) -> None:
    traffic, settings = open_traffic(open_panel, node), open_panel("#/plans")
    press(settings, "Traffic small")
    submit(settings, volume_gb="2 TiB", throttled_mbit_s="10")
    expect(traffic.locator(".traffic .capacity")).to_contain_text("2 TiB")
    expect(settings.locator(".stored-list")).to_contain_text("Traffic: 2 TiB per month")
    press(settings, "Traffic small")
    press(settings, "Make it unlimited")
    expect_toast(settings, "Plan small has unlimited traffic.")
    expect(traffic.locator(".traffic .capacity")).to_have_count(0)


@pytest.mark.parametrize("look", LOOK_PARAMS)
def test_availability_is_shown_and_saved(open_panel: OpenPanel, node: Node, look: tuple[int, str, str]) -> None:
    for request in ("stop", "start"):
        run_operation(node, "POST", f"/v1/vms/web/{request}", {})
    statement = node.call("GET", "/v1/vms/web/availability")
    for name, address in (
        ("vm", f"machines/{statement['vms'][0]['vm']}/graphs/availability"),
        ("customer", "customers/acme"),
    ):
        page = open_panel(f"#/{address}", look=look)
        expect(page.locator(".availability .lines > li")).to_have_count(len(statement["interruptions"]))
        with page.expect_download() as download:
            page.locator(".availability .btns .btn").last.click()
        assert ",maintenance,stopped-by-operator," in download.value.path().read_text(encoding="utf-8")
        assert check(page, f"availability-{name}-{look[0]}") == []
    page.select_option("[name=availability-month]", index=2)
    expect(page.locator(".availability table, .availability .lines")).to_have_count(0)


@pytest.mark.parametrize("look", LOOK_PARAMS)
def test_sections_are_accessible(open_panel: OpenPanel, node: Node, look: tuple[int, str, str]) -> None:
    node.call("PATCH", "/v1/customers/acme/quota", {"vcpu": 2, "vms": 10, "memory_mb": 256})
    page = open_panel("#/customers/acme", look=look)
    expect(page.locator(".quota .capacity").first).to_be_visible()
    expect(page.locator(".usage table")).to_be_visible()
    assert check(page, f"quota-{look[0]}") == []
    assert check(open_traffic(open_panel, node, look), f"traffic-{look[0]}") == []
