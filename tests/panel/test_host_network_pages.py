"""The network of hosts, its test and its encryption in the panel of three real nodes on fake hosts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from tests.panel.test_host_upgrade_pages import Nodes, decide, note_of
from tests.support.accessibility import LOOKS, check
from tests.support.node_cluster import run_nodes, start_voters
from tests.support.node_processes import Node
from tests.support.panel_sessions import OpenPanel, add_users, choose, expect_toast, panel_sessions, press, submit
from tests.support.vm_pair import host_of

pytestmark = pytest.mark.web
PAGE = "#/network/hosts"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    with run_nodes(tmp_path_factory.mktemp("hosts")) as start:
        nodes = start_voters(start, 3)
        add_users(nodes["n1"])
        yield nodes


@pytest.fixture
def open_panel(chromium: Browser, nodes: Nodes) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, nodes["n1"]) as sign_in:
        yield sign_in


@contextmanager
def fault(node: Node, name: str, key: str, value: object) -> Iterator[None]:
    """Set a key in a section of the node's fake host until the block ends."""
    with host_of(node).edit(name) as section:
        section[key] = value
    try:
        yield
    finally:
        with host_of(node).edit(name) as section:
            del section[key]


def lines_of(page: Page, device: str) -> Locator:
    return page.locator(f".host-devices .entry-line:has(b:text-is('{device}'))")


def test_operator_tests_networks_and_changes_no_device(open_panel: OpenPanel, nodes: Nodes) -> None:
    page = open_panel("#/nodes/n2", "operator")
    page.locator(".host-network").scroll_into_view_if_needed()
    faults = check(page, "hosts-node")
    page.get_by_role("link", name="Host network").click()
    expect(page.locator(".host-devices h3")).to_have_text(["n2", "n1", "n3"])
    expect(page.locator("main button")).to_have_text(["Test"])
    with fault(nodes["n3"], "switch", "largest_bytes", 1400):
        press(page, "Test")
        expect(page.locator(".network-test > .lines")).to_contain_text(re.compile("n1 → n3.*Only 1400 of 1500 bytes"))
    faults += check(page, "hosts-test")
    press(page, "Test again")
    expect(page.locator("dialog")).to_contain_text("All checks have passed")
    page.evaluate("location.hash = '#/network'")
    page.get_by_role("row", name="default").click()
    faults += check(page, "hosts-networks")
    press(page.locator(".detail"), "Test")
    expect(page.locator("dialog")).to_contain_text(re.compile("network default.*n2 → gateway"))
    assert faults == []


def test_encryption_is_switched_and_a_dead_tunnel_is_shown(open_panel: OpenPanel, nodes: Nodes) -> None:
    page = open_panel("#/cluster")
    card = page.locator(".encryption")
    expect(card).to_contain_text("Not encrypted")
    press(card, "Switch on…")
    submit(page)
    expect_toast(page, "Encryption between nodes is on")
    expect(card.locator(".state")).to_have_text(["Encrypted"] * 4)
    with fault(nodes["n2"], "encryption", "blocked", ["cluster"]):
        press(card, "Test again")
        expect(card.locator(".state").first).to_have_text("Faulty")
        narrow = open_panel("#/cluster", "viewer", LOOKS[1])
        expect(narrow.locator(".encryption button")).to_have_text(["Yeniden test et"])
        narrow.locator(".encryption").scroll_into_view_if_needed()
        faults = check(narrow, "hosts-encryption")
    press(card, "Switch off…")
    faults += check(page, "hosts-encryption-off")
    submit(page)
    expect(card.locator(".state")).to_have_text(["Not encrypted"])
    assert faults == []


def test_health_checks_run_on_the_chosen_node(open_panel: OpenPanel) -> None:
    page = open_panel("#/cluster")
    page.get_by_label("Node to check").select_option("n3")
    expect(page.locator(".health-checks .section-head")).to_contain_text("n3 · ")


def test_bond_is_created_changed_bridged_and_deleted(open_panel: OpenPanel, nodes: Nodes) -> None:
    def finish(**fields: str) -> None:
        submit(page, **fields)
        run = nodes["n1"].wait_for("/v1/host-run", lambda run: run["state"] in ("done", "stopped"))
        assert run["state"] == "done", run

    page = open_panel(PAGE)
    press(page, "Create bond…")
    expect(page.locator("dialog [type=submit]")).to_be_disabled()
    for card in ("eth1", "eth2"):
        page.get_by_role("checkbox", name=card).check()
    page.select_option("#f-mode", "802.3ad")
    expect(page.locator(".dry-run")).to_contain_text("begins at once")
    expect(page.locator(".turns > li")).to_contain_text(["changes its network"] * 3)
    finish()
    expect(lines_of(page, "bond0")).to_contain_text(["eth1, eth2 · 802.3ad"] * 3)

    bond = lines_of(page, "bond0").nth(1)
    choose(bond, "Set replication address…")
    page.fill("#f-replication_address", "10.20.0.12")
    expect(page.locator("#e-replication_address")).to_contain_text("prefix length")
    finish(replication_address="10.20.0.12/24")
    expect(bond).to_contain_text(re.compile("Replication.*10.20.0.12/24"))
    choose(bond, "Set MTU…")
    expect(page.locator(".turns")).to_have_text("n2 · nothing to do")
    finish(mtu="9000")
    expect(lines_of(page, "bond0")).to_contain_text(["1500", "9000", "1500"])
    faults = check(page, "hosts-devices")
    choose(bond, "Remove replication address…")
    finish()
    expect(bond).not_to_contain_text("10.20.0.12")
    choose(bond, "Edit bond…")
    page.uncheck("dialog [value=eth2]")
    finish()
    expect(bond).to_contain_text("Bond · eth1 · 802.3ad")

    press(page, "Create bridge…")
    page.get_by_label("All nodes").uncheck()
    page.check("dialog [value=n2]")
    page.select_option("#f-bridge", "bond0")
    finish(device="br7")
    expect(lines_of(page, "br7")).to_contain_text("Bridge · bond0")
    choose(bond, "Delete…")
    finish()
    expect(lines_of(page, "br7")).to_contain_text("Bridge · eth1")
    assert faults == []


def test_plan_says_which_address_moves(open_panel: OpenPanel) -> None:
    faults = []
    for look, button, note in (
        (LOOKS[0], "Create bridge…", "n2, 198.51.100.10/24 moves from eth0 to br0"),
        (LOOKS[1], "Köprü oluştur…", "n2 düğümünde 198.51.100.10/24 adresi eth0 aygıtından br0 aygıtına taşınır"),
    ):
        page = open_panel(PAGE, look=look)
        press(page, button)
        page.select_option("#f-bridge", "eth0")
        expect(page.locator(".dry-run")).to_contain_text(note)
        page.locator(".dry-run > div > :last-child").last.scroll_into_view_if_needed()
        faults += check(page, f"hosts-moves-{LOOKS.index(look)}")
    assert faults == []


def test_change_that_a_host_undoes_is_explained(open_panel: OpenPanel, nodes: Nodes) -> None:
    page = open_panel(PAGE)
    with fault(nodes["n3"], "switch", "largest_bytes", 1500):
        choose(lines_of(page, "eth0").last, "Set MTU…")
        page.fill("#f-mtu", "99999")
        expect(page.locator("#e-mtu")).to_contain_text(re.compile("9,?216"))
        page.get_by_label("All nodes").check()
        submit(page, mtu="9000")
        expect(note_of(page)).to_contain_text("has stopped", timeout=60_000)
    narrow = open_panel(PAGE, look=LOOKS[1])
    expect(lines_of(narrow, "eth0").last).to_contain_text("1500")
    faults = check(narrow, "hosts-undone")
    decide(page, "Cancel run…", "was cancelled")
    press(narrow, "Bond oluştur…")
    expect(narrow.locator("#f-device")).to_be_visible()
    assert faults + check(narrow, "hosts-bond") == []


def test_node_that_passes_clear_text_is_named(open_panel: OpenPanel) -> None:
    page = open_panel("#/network")
    items = [{"node": name, "state": "faulty", "drops_clear_text": name == "n1"} for name in ("n1", "n2")]
    answer = {"setting": "on", "state": "faulty", "items": items}
    page.route("**/v1/cluster/encryption", lambda route: route.fulfill(json=answer))
    page.evaluate("location.hash = '#/cluster'")
    expect(page.locator(".encryption")).to_contain_text("may send or accept clear text: n2.")
