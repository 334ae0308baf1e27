"""The panels of three real nodes on fake hosts, one of them a center; and of one node without the other two."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from girginosvm.hypervisor.fake.state import FakeHostState
from tests.integration.test_center import promote_center
from tests.integration.test_two_nodes import create_vm
from tests.support.node_cluster import StartNode, join
from tests.support.node_processes import Node, create_qcow2
from tests.support.ports import free_port

pytestmark = pytest.mark.web
SHOTS = Path(__file__).parent / "shots"
PASSWORD = "correct horse battery"
TIMEOUT_MS = 40_000


@pytest.fixture
def open_panel(chromium: Browser) -> Iterator[Any]:
    """``open_panel(port)`` signs in to the panel at this port. Errors in the page fail the test."""
    contexts, page_errors = [], []

    def sign_in(port: int) -> Page:
        context = chromium.new_context(
            reduced_motion="reduce", ignore_https_errors=True, locale="en-US", viewport={"width": 1440, "height": 900}
        )
        context.set_default_timeout(TIMEOUT_MS)
        contexts.append(context)
        page = context.new_page()
        page.on("pageerror", lambda error: page_errors.append(str(error)))
        page.goto(f"https://127.0.0.1:{port}/")
        page.fill("[name=username]", "ada@example.org")
        page.fill("[name=password]", PASSWORD)
        page.keyboard.press("Enter")
        page.wait_for_selector("h1:has-text('Overview')")
        return page

    yield sign_in
    for context in contexts:
        context.close()
    assert page_errors == []


def go(page: Page, address: str) -> None:
    page.goto(page.url.partition("#")[0] + address)


def start_cluster(start_node: StartNode, *names: str) -> tuple[list[Node], int]:
    """Start these nodes as one cluster with an image. Returns them and the port of the center on the first one."""
    nodes = [start_node(name).ready() for name in names]
    first = nodes[0]
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    port = free_port()
    body = {
        "bind": f"127.0.0.1:{port}",
        "public_url": f"https://127.0.0.1:{port}",
        "admin_email": "ada@example.org",
        "admin_password": PASSWORD,
    }
    promote_center(first, body)
    for node, name in zip(nodes[1:], names[1:], strict=True):
        join(node, first, name)
    for node in nodes:
        node.wait_for(
            "/v1/nodes", lambda body: [node_row["state"] for node_row in body["items"]] == ["ready"] * len(nodes)
        )
        node.wait_for("/v1/pools", lambda body: len(body["items"][0]["nodes"]) == len(nodes))
    first.wait_for("/v1/centers", lambda body: body["items"] and body["items"][0]["state"] == "serving")
    return nodes, port


def tree_line(page: Page, name: str) -> Locator:
    """The line of a node or VM in the tree."""
    return page.get_by_role("treeitem", name=re.compile(rf"^{name}\b"))


def node_of(page: Page, vm: str) -> str:
    """The node above a VM in the tree."""
    lines = page.locator(".branch").all_inner_texts()
    index = next(n for n, tree_line in enumerate(lines) if tree_line.startswith(vm))
    kinds = page.locator(".branch").evaluate_all("lines => lines.map((line) => line.classList[1])")
    return next(lines[n] for n in range(index, -1, -1) if kinds[n] == "node").split("\n")[0]


def test_all_panels_agree_and_isolated_node_is_read_only(start_node: StartNode, open_panel: Any) -> None:
    (first, second, third), port = start_cluster(start_node, "n1", "n2", "n3")
    center, panel = open_panel(port), open_panel(third.port)
    _check_vm_appears_under_its_node(center, third)
    _check_cordon_is_shown_in_all_panels(panel, center, first)
    center.screenshot(path=str(SHOTS / "three-center.png"))
    first.stop()
    second.stop()
    _check_isolated_node_shows_last_known_state(panel)
    _check_isolated_node_disables_actions(panel)
    expect(panel.locator(".no-quorum")).to_be_visible()
    panel.screenshot(path=str(SHOTS / "three-alone.png"))


def _check_vm_appears_under_its_node(center: Page, node: Node) -> None:
    """A VM that is created on another node appears without a reload."""
    go(center, "#/machines?view=tree")
    for name in ("n1", "n2", "n3"):
        tree_line(center, name).wait_for()
    expect(center.locator(".branch.node").first).to_contain_text("Center")
    expect(center.locator("ol.crumbs")).to_contain_text("Center n1")
    create_vm(node, "web", node="n2")
    expect(tree_line(center, "web")).to_contain_text("Running")
    assert node_of(center, "web") == "n2"
    go(center, "#/machines/new")
    expect(center.locator(".form-foot .description")).to_contain_text("the best of 3 suitable nodes")
    go(center, "#/machines?view=tree")


def _check_cordon_is_shown_in_all_panels(panel: Page, center: Page, node: Node) -> None:
    """A node is cordoned in the panel of another one; new VMs are placed elsewhere."""
    expect(panel.locator("ol.crumbs")).to_contain_text("Node n3")
    go(panel, "#/nodes/n2")
    panel.get_by_role("button", name="Maintenance…").click()
    panel.get_by_role("radio", name="Only cordon").check()
    panel.get_by_label("Reason").fill("disks are changed")
    panel.get_by_role("button", name="Cordon n2").click()
    panel.wait_for_selector("h1:has-text('Cordoned')")
    expect(tree_line(center, "n2")).to_contain_text("Cordoned")
    (body,) = [node_row for node_row in node.call("GET", "/v1/nodes")["items"] if node_row["name"] == "n2"]
    assert [(node_row["holder"], node_row["by"], node_row["why"]) for node_row in body["cordons"]] == [
        ("person", "ada@example.org", "disks are changed")
    ]
    go(panel, "#/machines/new")
    expect(panel.locator(".form-foot .description")).to_contain_text("the best of 2 suitable nodes")
    create_vm(node, "db")
    expect(tree_line(center, "db")).to_contain_text("Running")
    assert node_of(center, "db") in ("n1", "n3")
    center.get_by_role("button", name="Grid").click()
    expect(center.locator(".tile:has-text('web')")).to_contain_text("Running")
    center.get_by_role("button", name="Tree").click()


def _check_isolated_node_shows_last_known_state(panel: Page) -> None:
    """Without the other two nodes the third shows a banner and the last known states."""
    banner = panel.locator(".no-quorum")
    expect(banner).to_contain_text("voting nodes", timeout=TIMEOUT_MS)
    expect(banner).to_contain_text("Read-only")
    go(panel, "#/machines?view=tree")
    for name in ("n1", "n2"):
        expect(tree_line(panel, name)).to_contain_text("Unreachable")
    for name in ("web", "db"):
        expect(tree_line(panel, name)).to_have_count(1)
    expect(tree_line(panel, "web")).to_contain_text(
        "Last known: running", timeout=TIMEOUT_MS
    )  # its present state is unknown


def _check_isolated_node_disables_actions(panel: Page) -> None:
    tree_line(panel, "web").locator("a").click()
    reasons = panel.locator("#detail .section").filter(has=panel.get_by_role("heading", name="Placement"))
    expect(reasons).to_contain_text("n2 was set as the target")
    expect(panel.locator("#detail .status-note")).to_contain_text("n2 is unreachable")
    expect(panel.get_by_role("button", name="Shut down…")).to_have_attribute("aria-disabled", "true")
    panel.keyboard.press("Control+k")
    panel.get_by_role("combobox", name="Search").fill("uncordon n2")
    expect(panel.get_by_role("option", name="Uncordon n2")).to_have_attribute("aria-disabled", "true")
    panel.keyboard.press("Escape")


def test_evacuation_of_other_node_is_followed_until_only_its_vote_is_needed(
    start_node: StartNode, open_panel: Any
) -> None:
    (first, second), port = start_cluster(start_node, "n1", "n2")
    create_vm(first, "web", node="n2")
    first.wait_for("/v1/vms", lambda body: [vm["state"] for vm in body["items"]] == ["running"])
    host = FakeHostState(second.root / "var/lib/girginosvm/fake-host.json")
    host.delay("migrations.send", 120_000)
    panel = open_panel(port)
    go(panel, "#/nodes/n2")
    panel.get_by_role("button", name="Maintenance…").click()
    expect(panel.locator(".plan")).to_contain_text("1 VM moves to another node.")
    panel.get_by_role("button", name="Start maintenance of n2").click()
    line = panel.get_by_role("row", name=re.compile("web"))
    expect(line).to_contain_text("50 %")  # only n2 knows it
    expect(panel.locator(".verdict")).to_contain_text("Do not switch the host off yet. VMs running on n2: 1.")
    line.get_by_role("button", name="Cancel").click()
    expect(line).to_contain_text("Its migration was cancelled. It is tried again at")
    line.get_by_role("button", name="Shut down…").click()
    panel.get_by_role("alertdialog").get_by_role("button", name="Shut down web").click()
    expect(panel.locator(".verdict")).to_contain_text("Do not switch n2 off: the cluster would lose its quorum.")
    expect(panel.locator(".verdict")).to_contain_text("No VM is running on n2")


@pytest.mark.soak
def test_node_is_drained_and_leaves_in_its_own_panel(start_node: StartNode, open_panel: Any) -> None:
    (_, second), port = start_cluster(start_node, "n1", "n2")
    center, panel = open_panel(port), open_panel(second.port)
    go(panel, "#/nodes/n2")
    panel.get_by_role("button", name="Maintenance…").click()
    panel.get_by_role("radio", name="Prepare for shutdown").check()
    panel.get_by_role("button", name="Prepare n2 for shutdown").click()
    panel.wait_for_selector("h1:has-text('Ready for shutdown')")  # as it has neither VMs nor a vote
    expect(panel.locator(".facts:has-text('Reachable')")).to_contain_text("Observer")
    go(center, "#/machines?view=tree")
    expect(tree_line(center, "n2")).to_contain_text("Ready for shutdown")
    go(panel, "#/cluster")
    panel.get_by_role("button", name="More for n2").click()
    panel.get_by_role("menuitem", name="Leave the cluster…").click()
    panel.get_by_label("Type n2 to confirm").fill("n2")
    panel.get_by_role("button", name="Leave the cluster").click()
    # The node is a new cluster without the old users, so the page asks to sign in.
    panel.wait_for_selector("main.sign-in")
    expect(tree_line(center, "n2")).to_have_count(0, timeout=TIMEOUT_MS)
    go(center, "#/cluster")
    expect(center.locator(".members tbody tr")).to_have_count(1, timeout=TIMEOUT_MS)
    second.wait_for("/v1/membership", lambda body: len(body["members"]) == 1 and body["leader"] == "n2")
