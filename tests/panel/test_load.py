"""Load, graphs and log of two real nodes, maintenance that keeps the VMs, and the protection of several VMs."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from girginosvm.features.monitoring.metrics import history_files
from girginosvm.features.monitoring.metrics.requests import Load
from tests.support.accessibility import LOOKS, check
from tests.support.crash_cases import run_operation
from tests.support.journal_file import kernel, service, write_journal
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import MARKUP, OpenPanel, add_users, panel_sessions, press

pytestmark = pytest.mark.web
VMS = ("db", "web-1", "web-2", "web-3", "mail", "shop")


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    """All VMs run on n1. Only n2 has a journal."""
    folder = tmp_path_factory.mktemp("load")
    with run_nodes(folder) as start:
        first, second = start("n1").ready(), start("n2").ready()
        add_users(first)
        first.upload_image("tiny", create_qcow2(folder / "tiny.qcow2"))
        for name in VMS:
            run_operation(first, "POST", "/v1/vms", {"name": name, "image": "tiny", "memory_mb": 128, "disk_gb": 1})
        join(second, first, "n2")
        first.wait_for("/v1/nodes", lambda reply: len(reply["items"]) == 2)
        lines = [service("virtqemud", f"line {number}") for number in range(120)]
        write_journal(second.root, [kernel(f"nvme0: {MARKUP}", 3), *lines])
        yield first, second


@pytest.fixture
def open_panel(chromium: Browser, nodes: tuple[Node, Node]) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, nodes[0]) as sign_in:
        yield sign_in


def test_log_is_paged_and_filtered_on_the_other_node(open_panel: OpenPanel) -> None:
    page = open_panel("#/nodes/n2")
    page.get_by_role("link", name="Log", exact=True).click()
    lines = page.locator(".node-log p")
    expect(lines).to_have_count(100)
    press(page, "Load older")
    expect(lines).to_have_count(121)
    expect(page.get_by_role("button", name="Load older")).to_be_hidden()
    page.get_by_label("Severity").select_option("error")
    expect(lines).to_have_text([f"nvme0: {MARKUP}"])
    page.get_by_label("Source").select_option("libvirt")
    expect(page.locator(".log-end")).to_contain_text("No line of the log matches.")
    page.get_by_label("Severity").select_option("debug")
    page.get_by_label("Search the log").fill("LINE 119")
    expect(lines).to_have_text(["line 119"])
    page.reload()
    expect(lines).to_have_text(["line 119"])
    page.evaluate("location.hash = '#/nodes/n1/log'")
    expect(page.locator("main")).to_contain_text("This host has no journal")


def test_operator_keeps_the_vms_during_maintenance_and_gets_no_log(
    open_panel: OpenPanel, nodes: tuple[Node, Node]
) -> None:
    page = open_panel("#/nodes/n1/log", "operator")
    expect(page.locator("main")).to_contain_text("Only administrators can read the log")
    press(page, "Maintenance…")
    page.get_by_role("radio", name="Keep the VMs").check()
    page.locator("dialog summary").click()
    expect(page.locator("dialog pre").first).to_have_text("girginosvm node maintenance on n1 --keep-vms")
    press(page, "Start maintenance of n1")
    expect(page.locator("h1")).to_contain_text("Maintenance")
    assert nodes[0].call("GET", "/v1/nodes/n1/evacuation")["active"] is False
    nodes[0].call("DELETE", "/v1/nodes/n1/maintenance")


def test_overview_and_nodes_show_the_present_load_and_a_year(open_panel: OpenPanel, nodes: tuple[Node, Node]) -> None:
    day_s = int(time.time()) - 200 * 86_400
    for node in nodes:
        (path := node.root / "var/lib/girginosvm/metrics/host").parent.mkdir(exist_ok=True)
        history_files.append(path, day_s, Load(10, 2**30, 0, 0, 0, 0))
    loads = nodes[0].wait_for("/v1/load", lambda reply: len(reply["items"]) == len(VMS))["items"]
    nodes[0].wait_for("/v1/load/nodes", lambda reply: len(reply["items"]) == 2)
    page = open_panel("#/overview", "viewer")
    expect(page.locator(".busiest li")).to_have_count(5)
    expect(page.locator(".busiest li").first).to_contain_text(f"CPU{loads[0]['cpu_percent']:.0f}%")
    node_line = re.compile(r"up for (\d+ (d|h|min) ?){1,2}CPU\d+%Memory[\d.]+ .iB of 32 GiBStorage.* of ")
    expect(page.locator(".node-list > li")).to_have_text([node_line] * 2)

    with page.expect_response("**/metrics?range=year") as response:
        press(page, "Year")
    assert 2**30 in response.value.json()["memory_bytes"]
    expect(page.locator(".graphs .u-legend").first).to_contain_text(re.compile(r"Time\w+ \d+, \d{4}Used"))
    page.evaluate("location.hash = '#/nodes'")
    expect(page.locator("tr[data-id]")).to_have_text([re.compile(r"\d+%.* of 32 GiB\d+ (d|h|min)")] * 2)
    expect(page.get_by_role("link", name="Add node…")).to_have_count(0)
    page.evaluate("location.hash = '#/nodes/n2'")
    expect(page.locator(".host-figures")).to_have_text(re.compile(r"CPU load\d+%.*Uptime\d+ "))


def test_graph_of_the_cluster_weighs_the_hosts_and_leaves_out_an_unfinished_step(open_panel: OpenPanel) -> None:
    small = {"step_s": 60, "times": [0, 60, 120], "cpu_percent": [None, 100, 50], "memory_bytes": [None, 1, 1]}
    large = {"step_s": 60, "times": [0, 60, 120], "cpu_percent": [8, 0, None], "memory_bytes": [4, 4, None]}
    combine = "parts => import('/pages/overview_load.js').then((module) => module.combineHistories(parts))"
    combined = open_panel("#/nodes").evaluate(combine, [{"cpus": 2, "history": small}, {"cpus": 6, "history": large}])
    assert combined == {"step_s": 60, "times": [0, 60], "cpu_percent": [8, 25], "memory_bytes": [4, 5]}


def test_several_vms_are_protected_and_each_has_its_result(open_panel: OpenPanel, nodes: tuple[Node, Node]) -> None:
    page = open_panel("#/replicas")
    press(page, "Protect VMs…")
    expect(page.get_by_role("button", name="Protect", exact=True)).to_be_disabled()
    page.get_by_label("Name, node, project or tag").fill("web")
    page.get_by_label("Select all").check()
    page.get_by_label("Name, node, project or tag").fill("")
    page.get_by_label("shop").check()
    run_operation(nodes[0], "DELETE", "/v1/vms/shop", {"force": True, "purge": True})
    page.get_by_role("button", name="Protect", exact=True).click()
    expect(page.locator("dialog [role=status]")).to_have_text("Done: 3 · Failed: 1")
    press(page, "Close")
    page.locator("tr", has_text="mail").get_by_role("button", name="Protect…").click()
    page.get_by_role("button", name="Protect", exact=True).click()
    protected = {"web-1", "web-2", "web-3", "mail"}
    nodes[0].wait_for("/v1/replicas", lambda copies: {copy["vm"] for copy in copies["items"]} == protected)
    expect(page.locator("tr[data-id]")).to_have_count(5)
    expect(page.locator("tr[data-id]", has=page.get_by_role("button", name="Protect…"))).to_contain_text("db")


@pytest.mark.soak
@pytest.mark.parametrize("look", LOOKS)
def test_pages_are_accessible(open_panel: OpenPanel, look: tuple[int, str, str]) -> None:
    page = open_panel("#/overview", look=look)
    for address, button, ready in (
        ("overview", "", ".busiest li"),
        ("nodes/n2/log", "", ".node-log li"),
        ("nodes/n2", ".head .btn", ".maintenance-kinds"),
        ("replicas", ".failover-header .btns .btn", ".vm-choice"),
    ):
        page.evaluate("address => { location.hash = address; }", f"#/{address}")
        if button:
            page.locator(button).first.click()
        page.wait_for_selector(ready)
        assert check(page, f"load-{address.replace('/', '-')}-{look[0]}") == []
        page.keyboard.press("Escape")


def test_graphs_show_the_waits_and_mark_a_migration(open_panel: OpenPanel, nodes: tuple[Node, Node]) -> None:
    first = nodes[0]
    run_operation(first, "POST", "/v1/vms", {"name": "mover", "image": "tiny", "memory_mb": 128, "node": "n1"})
    vm = first.call("GET", "/v1/vms/mover")["id"]
    run_operation(first, "POST", "/v1/vms/mover/migrate", {"target": "n2"})
    for name in (vm, "host"):
        (path := nodes[1].root / "var/lib/girginosvm/metrics" / name).parent.mkdir(exist_ok=True)
        for minutes in range(5, 55):
            load = Load(30 + minutes % 7, 2**26, 0, 0, 0, 0, io_wait_percent=12, steal_percent=4)
            history_files.append(path, int(time.time()) - 60 * minutes, load)
    page = open_panel(f"#/machines/{vm}/graphs", "viewer")
    expect(page.locator(".graphs .u-legend").first).to_contain_text(re.compile(r"I/O wait[\d.]+%Steal[\d.]+%"))
    mark, note = page.get_by_role("button", name="VM mover moved from n1 to n2"), page.locator(".graph-note:visible")
    sign, plot = mark.locator("svg").bounding_box(), page.locator(".u-over").first.bounding_box()
    assert sign["y"] + sign["height"] <= plot["y"]  # so it covers no curve
    mark.focus()
    expect(note).to_have_text(re.compile(r"^Migration, .*: VM mover moved from n1 to n2$"))
    assert check(page, "load-marks-1440") == []
    page.keyboard.press("Escape")
    expect(note).to_have_count(0)
    mark.hover()
    expect(note).to_have_count(1)
    narrow = open_panel("#/nodes/n2", look=LOOKS[1])
    narrow.get_by_role("button", name=re.compile("^Taşıma.*mover")).click()
    expect(narrow.locator(".graph-note:visible")).to_contain_text("n1")
    assert check(narrow, "load-marks-390") == []


def test_rule_about_load_is_switched_on_with_a_threshold_and_a_tag(
    open_panel: OpenPanel, nodes: tuple[Node, Node]
) -> None:
    page = open_panel("#/alerts/rules")
    line = page.locator(".entry-line", has_text="vm-steal")
    press(line, "Edit")
    page.get_by_label("Threshold").fill("25")
    page.get_by_label("Tag of VMs").fill("prod")
    page.locator("#f-enabled").check()
    assert check(page, "load-rule-1440") == []
    page.locator("dialog [type=submit]").click()
    expect(line).to_contain_text(re.compile("from 25%.*VMs with the tag prod"))
    rules = {rule["name"]: rule for rule in nodes[0].call("GET", "/v1/alert-rules")["items"]}
    assert (rules["vm-steal"]["enabled"], rules["vm-steal"]["threshold_percent"]) == (True, 25)
