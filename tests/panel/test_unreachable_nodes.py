"""What the panel says of nodes that are not reached, and of what is on them."""

from __future__ import annotations

import re
from typing import Any

import pytest
from playwright.sync_api import expect

from girginosvm.core.host.host_types import Acceleration
from girginosvm.features.cluster.node.commands import CordonNode
from tests.support.accessibility import UNPACKED_LOOK_PARAMS, check
from tests.support.node_records import add_pool
from tests.support.sample_cluster import node_address, node_id
from tests.support.sent_requests import SentRequests

pytestmark = pytest.mark.web


def test_node_list_shows_unreachable_node_at_once(open_page: Any, daemon: Any) -> None:
    page = open_page("#/nodes")
    expect(page.locator(f"tr[data-id='{node_id('n3')}']")).to_contain_text("Voting node")
    daemon.set_unreachable("n3")
    expect(page.locator(f"tr[data-id='{node_id('n3')}']")).to_contain_text("Unreachable")
    page.goto(page.url.partition("#")[0] + "#/nodes/n3")
    expect(page.locator(".status-note.fault")).to_contain_text("This node is unreachable (for")


@pytest.mark.parametrize(
    "address",
    ["#/machines?view=table", "#/machines?view=tree&q=billing", "#/machines?view=grid&q=billing", "#/nodes/n3"],
)
def test_vms_of_unreachable_node_are_not_shown_as_running(open_page: Any, daemon: Any, address: str) -> None:
    page = open_page(address)
    vm_element = page.locator("tr[data-id], .branch.vm, .tile, .lines.vm-lines li").filter(has_text="billing-00002")
    expect(vm_element).to_contain_text("Running")
    daemon.set_unreachable("n3")
    expect(vm_element).to_contain_text("Last known: running")
    expect(vm_element.locator(".shape.unknown")).to_have_count(1)
    if "machines" in address:
        vm_element.locator("a").click()
        page.wait_for_selector("#detail .status-note:has-text('n3 is unreachable')")
        page.go_back()
        expect(vm_element).to_contain_text("Last known: running")
    daemon.set_unreachable()
    expect(vm_element).not_to_contain_text("Last known")


@pytest.mark.parametrize(("width", "scheme", "locale"), UNPACKED_LOOK_PARAMS)
def test_vm_that_freezes_without_a_change_of_the_database_is_shown_as_frozen(
    open_page: Any, daemon: Any, width: int, scheme: str, locale: str
) -> None:
    running, frozen = ("Çalışıyor", "Donmuş") if locale.startswith("tr") else ("Running", "Frozen")
    page = open_page("#/machines/vm-00000", width=width, scheme=scheme, locale=locale)
    expect(page.locator("#detail h1 .badge")).to_have_text(running)
    daemon.freeze("vm-00000")
    daemon.set_unreachable("n2", "n3")
    expect(page.locator("#detail h1 .badge.fault")).to_have_text(frozen)
    seconds = daemon.send("GET", "/v1/vms/vm-00000")["frozen_since"][16:19]
    expect(page.locator("#detail .status-note.fault")).to_contain_text(re.compile(rf"\d:\d\d{seconds}"))
    expect(page.locator("#no-quorum .frozen")).to_contain_text("shop-web-00000")
    page.locator(".no-quorum summary").click()
    violations = check(page, f"frozen-{width}-{scheme}")
    daemon.set_unreachable()
    expect(page.locator("#detail h1 .badge")).to_have_text(running)
    assert violations == []


def test_vms_of_unreachable_node_are_not_counted_as_running(open_page: Any, daemon: Any) -> None:
    """Checks the view of the list, the overview and its legend."""
    vms = daemon.items("/v1/vms")
    running_nodes = [vm["node"] for vm in vms if vm["state"] == "running"]
    reachable_count = len(running_nodes) - running_nodes.count("n3")
    page = open_page("#/machines")
    view = page.locator(".views .tab", has_text="Running")
    expect(view).to_contain_text(str(len(running_nodes)))
    daemon.set_unreachable("n3")
    expect(view).to_contain_text(str(reachable_count))
    view.click()
    expect(page.locator("tr[data-id]").filter(has_text="n3")).to_have_count(0)
    page.goto(page.url.partition("#")[0] + "#/overview")
    expect(page.locator(".head .secondary")).to_have_text(
        f"{reachable_count} of {len(vms)} VMs running, {len([vm for vm in vms if vm['node'] == 'n3'])} unknown"
    )
    expect(page.locator(".legend")).to_contain_text(f"{running_nodes.count('n3')} running (last known)")


def test_capacity_of_unreachable_node_is_not_counted(open_page: Any, daemon: Any) -> None:
    page = open_page("#/overview")
    memory = page.locator(".capacity").first
    expect(memory).to_contain_text("of 768 GiB")
    daemon.set_unreachable("n3")
    expect(memory).to_contain_text("of 512 GiB")
    expect(page.locator(".capacity-note").first).to_have_text("Without unreachable nodes: n3")
    go(page, "#/machines/vm-00002", "#detail .facts")
    expect(page.locator("#detail .facts")).to_contain_text("Guest agentunknown")


def test_pool_counts_only_the_space_of_reachable_nodes(open_page: Any, daemon: Any) -> None:
    pool = daemon.id_of("pool")
    page = open_page(f"#/storage/{pool}")
    row = page.locator(f"tr[data-id='{pool}']")
    expect(row).to_contain_text(re.compile("Ready.*6 TiB6 TiB"))
    daemon.set_unreachable("n2")
    expect(row).to_contain_text(re.compile("Warning.*4 TiB4 TiB"))
    expect(page.locator("#detail .capacity-note").last).to_have_text("Without unreachable nodes: n2")
    daemon.post("/v1/pools", name="remote", path="/srv/remote")
    add_pool(daemon.engine, node_id("n2"), pool="remote")
    row = page.locator(f"tr[data-id='{daemon.id_of('pool', 'remote')}']")
    expect(row).to_contain_text("Unknown")
    expect(row).not_to_contain_text("iB")


@pytest.mark.parametrize("locale", [pytest.param("en-US", marks=pytest.mark.soak), "tr-TR"])
def test_last_known_state_fits(open_page: Any, daemon: Any, locale: str) -> None:
    daemon.set_unreachable("n3")
    page = open_page("#/machines", width=390, locale=locale)
    state = page.locator("tr[data-id='vm-00002'] .state.unknown")
    expect(state).to_be_visible()
    assert state.evaluate("e => e.getBoundingClientRect().right") <= 390 - 16
    assert state.locator(".clip").evaluate("e => e.scrollWidth <= e.clientWidth")
    page = open_page("#/nodes/n3", locale=locale)
    line = page.locator(".vm-lines li").filter(has=page.locator(".state.unknown")).first
    expect(line).to_be_visible()
    box = "const box = (line, part) => line.querySelector(part).getBoundingClientRect()"
    gaps = f"lines => {{ {box}; return lines.map((line) => box(line, 'a').left - box(line, '.state').right) }}"
    assert min(page.locator(".vm-lines li").evaluate_all(gaps)) >= 8


@pytest.mark.parametrize(("width", "scheme", "locale"), UNPACKED_LOOK_PARAMS)
def test_pages_are_accessible_with_unreachable_nodes(
    open_page: Any, daemon: Any, width: int, scheme: str, locale: str
) -> None:
    appearance = f"{width}-{scheme}"
    _set_up_problems(daemon)
    page = open_page("#/nodes/n2", width=width, scheme=scheme, locale=locale)
    violations = _check_node_page(page, appearance)
    for name, address, ready in (
        ("node-away", "#/nodes/n3", ".reasons"),
        ("tree-away", "#/machines?view=tree", ".branch.domain"),
        ("grid-away", "#/machines?view=grid&node=n3", ".tile.unknown"),
        ("machine-away", "#/machines/vm-00002", ".status-note.attn"),
        ("cluster-away", "#/cluster", ".members .faded"),
        ("create-lands", "#/machines/new", ".form-foot .outcome"),
    ):
        go(page, address, ready)
        violations += check(page, f"{name}-{appearance}")
    daemon.set_unreachable("n2", "n3")
    page.wait_for_selector(".no-quorum")
    page.keyboard.press("Escape")
    go(page, "#/machines?view=tree", ".branch")
    violations += check(page, f"tree-alone-{appearance}")
    page.keyboard.press("Control+k")
    page.keyboard.type("vpn-00007")
    page.wait_for_selector("[role=option]")
    violations += check(page, f"palette-alone-{appearance}")
    assert violations == []


@pytest.mark.parametrize(("vm_count", "node_count", "node_settings"), [(0, 1, {"witness": True})])
@pytest.mark.parametrize(("width", "scheme", "locale"), UNPACKED_LOOK_PARAMS)
def test_form_of_a_witness_is_accessible(open_page: Any, width: int, scheme: str, locale: str) -> None:
    page = open_page("#/cluster/witness", width=width, scheme=scheme, locale=locale)
    assert check(page, f"witness-{width}-{scheme}") == []


def _set_up_problems(daemon: Any) -> None:
    """Make n2 a cordoned center, and n3 a drained, unreachable node in a rack."""
    daemon.engine.run(CordonNode(node=node_id("n2")), reason="disks are changed")
    daemon.post("/v1/membership/drain", node="n3")
    daemon.post("/v1/nodes/n3/domain", domain="rack7")
    daemon.make_center("n2")
    daemon.set_unreachable("n3")


def _check_node_page(page: Any, appearance: str) -> list[str]:
    page.wait_for_selector(".reasons")
    violations = check(page, f"node-cordoned-{appearance}")
    page.locator(".head .btns button").first.click()
    page.wait_for_selector("[role=alertdialog]")
    violations += check(page, f"ask-uncordon-{appearance}")
    page.keyboard.press("Escape")
    page.locator(".head .btns .square").click()
    page.wait_for_selector(".menu:popover-open")
    violations += check(page, f"node-menu-{appearance}")
    page.keyboard.press("Escape")
    return violations


def go(page: Any, address: str, ready: str) -> None:
    page.goto(page.url.partition("#")[0] + address)
    page.wait_for_selector(ready)


def test_lost_connection_links_other_panels_and_shows_nothing_healthy(open_page: Any, daemon: Any) -> None:
    page = open_page("#/cluster")
    expect(page.locator(".cluster-page h2 .badge")).to_have_text("Error")
    daemon.cut(True)
    expect(page.locator(".disconnected .link")).to_have_text(["n2", "n3"])
    expect(page.locator(".disconnected .link").first).to_have_attribute("href", f"https://{node_address('n2')}")
    expect(page.locator(".cluster-page h2 .badge")).to_have_text("No connection")
    expect(page.locator(".head .description")).to_contain_text("The data shown is out of date")
    daemon.cut(False)
    expect(page.locator(".cluster-page h2 .badge")).to_have_text("Error", timeout=20_000)


def test_cluster_page_and_top_bar_show_same_status_and_cause(open_page: Any, daemon: Any) -> None:
    daemon.set_unreachable("n3")
    page = open_page("#/cluster")
    for badge in (page.locator(".cluster-page h2 .badge"), page.locator(".top .cluster")):
        expect(badge).to_have_class(re.compile(r"\bfault\b"))
        expect(badge).to_contain_text("Error")
        expect(badge).to_have_attribute(
            "title", "n3 is unreachable."
        )  # the sentence of the incident, once it is loaded


def test_vms_are_unknown_while_connection_is_lost(open_page: Any, daemon: Any) -> None:
    """The other nodes were unreachable before, so the banner offers none of their panels."""
    page = open_page("#/overview")
    daemon.set_unreachable("n2", "n3")
    page.wait_for_selector(".no-quorum")
    expect(page.locator(".node-list li").first.locator(".vm-square.run").first).to_be_visible()
    daemon.cut(True)
    expect(page.locator(".head .secondary")).to_have_text("0 of 40 VMs running, 40 unknown")
    expect(page.locator(".vm-square:not(.unknown)")).to_have_count(0)
    expect(page.locator(".disconnected .elsewhere")).to_have_text("No other node is known to be reachable.")
    go(page, "#/machines/vm-00000", "#detail .status-note")
    expect(page.locator("#detail .badge")).to_contain_text("Last known: running")
    expect(page.locator("#detail .status-note")).to_contain_text("No connection to n1. The data shown is out of date.")
    page.keyboard.press("Escape")
    expect(page.locator("tr[data-id='vm-00018']")).to_contain_text("Last known: running")
    daemon.cut(False)
    expect(page.locator("tr[data-id='vm-00018']")).not_to_contain_text("Last known", timeout=20_000)
    page.go_back()
    expect(page.locator("#detail .badge")).to_have_text("Running")


def test_form_loads_when_connection_returns(open_page: Any, daemon: Any) -> None:
    page = open_page("#/machines")
    page.route("**/v1/schema", lambda route: route.abort())
    daemon.cut(True)
    page.goto(page.url.partition("#")[0] + "#/machines/new")
    expect(page.locator(".page .err")).to_be_visible()
    page.unroute("**/v1/schema")
    daemon.cut(False)
    expect(page.locator("#f-name")).to_be_visible(timeout=20_000)


def test_emulating_node_needs_attention(open_page: Any, daemon: Any) -> None:
    daemon.change_host("n2", acceleration=Acceleration.TCG)
    page = open_page("#/overview")
    expect(page.locator(".attention-list")).to_contain_text("n2 has no KVM")


def test_command_line_in_dialog_follows_its_fields(open_page: Any) -> None:
    page = open_page("#/machines/vm-00000")
    page.locator("#detail").get_by_role("button", name="Shut down").first.click()
    command_line = page.locator("[role=alertdialog] .equivalent-details pre").first
    expect(command_line).to_have_text("girginosvm vm stop shop-web-00000 --graceful")
    page.locator("[role=alertdialog] [name=force]").check()
    expect(command_line).to_have_text("girginosvm vm stop shop-web-00000 --graceful --force --force-after 60")


def test_action_waiting_for_node_is_shown_and_cancelled(open_page: Any, daemon: Any) -> None:
    daemon.set_unreachable("n3")
    page = open_page("#/machines/vm-00002")
    detail = page.locator("#detail")
    detail.get_by_role("button", name="Shut down").first.click()
    expect(page.get_by_role("alertdialog")).to_contain_text(
        "n3 is unreachable. The request waits until the node is reachable again."
    )
    page.keyboard.press("Escape")
    daemon.post("/v1/vms/vm-00002/stop", graceful=True)
    expect(detail.locator(".status-note")).to_contain_text("Shutdown pending: n3 is unreachable")
    expect(detail.locator(".badge")).to_contain_text("Last known: running")
    expect(detail.get_by_role("button", name="Cancel request")).to_be_visible()


@pytest.mark.parametrize(("state", "tooltip"), [("running", "keeps running"), ("stopped", "stays off")])
def test_waiting_deletion_can_be_cancelled(
    open_page: Any, daemon: Any, state: str, tooltip: str, sent: SentRequests
) -> None:
    if state == "stopped":
        daemon.stop_vm("vm-00002")
    daemon.set_unreachable("n3")
    page = open_page("#/machines/vm-00002")
    daemon.send("DELETE", "/v1/vms/vm-00002", {"force": True})
    button = page.locator("#detail").get_by_role("button", name="Cancel request")
    expect(button).to_have_attribute("title", re.compile(tooltip))
    verb = {"running": "start", "stopped": "stop"}[state]
    with page.expect_request(f"**/v1/vms/vm-00002/{verb}"):
        button.click()
    assert sent.last()[1] == f"/v1/vms/vm-00002/{verb}"
