"""The cluster page: members, reachability, quorum, centers and joining."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import expect

pytestmark = pytest.mark.web


@pytest.fixture(autouse=True)
def healthy_cluster(daemon: Any) -> Iterator[None]:
    """Begin each test with three nodes that reach each other."""
    nodes = dict(daemon.fake.rows["nodes"])
    yield
    daemon.fake.rows["nodes"] = nodes
    daemon.fake.centers, daemon.fake.unreachable, daemon.fake.unchecked, daemon.fake.is_single_node = (
        {},
        set(),
        set(),
        False,
    )


def member(page: Any, name: str) -> Any:
    return page.locator(".members tbody tr").filter(has=page.get_by_role("rowheader", name=re.compile(f"^{name}\\b")))


def choose_action(page: Any, name: str, action: str) -> Any:
    page.get_by_role("button", name=f"More for {name}").click()
    page.get_by_role("menuitem", name=action).click()
    return page.get_by_role("alertdialog")


def test_cluster_page_shows_leader_and_fault_tolerance(open_page: Any, daemon: Any) -> None:
    page = open_page("#/cluster")
    page.wait_for_selector(
        ".description:has-text('Leader: n1. 3 of 3 voting nodes are reachable, 2 are required: one may fail.')"
    )
    assert "Leader" in member(page, "n1").inner_text()
    assert "this node" in member(page, "n1").inner_text()
    page.wait_for_selector(".cluster:has-text('3 of 3 votes'):has-text('leader n1')")
    quorum = page.locator(".two-columns .facts").last.inner_text()
    assert "1 · feature level 2 waits for n3 (release 0.1.0 supports 1)" in quorum
    daemon.fake.unreachable = {"n3"}
    page.wait_for_selector(".description:has-text('2 of 3 voting nodes are reachable, 2 are required: none may fail.')")
    expect(member(page, "n3")).to_contain_text("Unreachable")
    expect(member(page, "n3")).to_contain_text(re.compile(r"for \d+ s"))
    assert "Node n1" in page.title()


def test_observer_not_checked_by_this_node_is_not_called_unreachable(open_page: Any, daemon: Any) -> None:
    daemon.fake.unreachable, daemon.fake.unchecked = {"n3"}, {"n2"}
    page = open_page("#/cluster")
    expect(member(page, "n3")).to_contain_text("Unreachable")
    expect(member(page, "n2")).to_contain_text("Not checked")
    expect(member(page, "n2")).not_to_have_class(re.compile("faded"))
    page.goto(page.url.partition("#")[0] + "#/nodes/n2")
    page.wait_for_selector("dd:has-text('Not checked'):has-text('the voting nodes do')")
    page.wait_for_selector("h1:has-text('n2'):has-text('Ready')")
    page.goto(page.url.partition("#")[0] + "#/overview")
    page.wait_for_selector(".attention-list li:has-text('n3 is unreachable')")
    expect(page.locator(".attention-list")).not_to_contain_text("n2 is unreachable")


def test_split_cluster_is_the_first_attention_item(open_page: Any, daemon: Any) -> None:
    daemon.fake.unreachable, daemon.fake.split_members = {"n3"}, "n3"
    try:
        page = open_page("#/overview")
        first = page.locator(".attention-list li").first
        expect(first).to_contain_text("The cluster has split into two clusters")
        expect(first).to_contain_text("n3 was recovered without this node and now runs as a separate cluster")
    finally:
        daemon.fake.split_members = ""


def test_health_checks_show_problem_and_advice(open_page: Any, daemon: Any, page_errors: list[str]) -> None:
    page = open_page("#/cluster")
    health = page.locator(".health-checks")
    expect(health).to_contain_text("All 2 checks passed.")
    expect(health.get_by_text("journal is well")).not_to_be_visible()
    health.locator("summary").click()
    expect(health.get_by_text("journal is well")).to_be_visible()
    text = 'one of the last 64 flushes took 900 ms <b onclick="x">'
    daemon.fake.problems = [{"name": "journal", "state": "warn", "says": text, "next": "iostat -x 1"}]
    try:
        health.get_by_role("button", name="Run again").click()
        expect(health.locator("li").first).to_contain_text(text)
        expect(health.locator("li").first).to_contain_text("Warning")
        expect(health.locator("li").first.locator("code")).to_have_text("iostat -x 1")
        daemon.fake.leaderless = True
        health.get_by_role("button", name="Run again").click()
        expect(health.get_by_role("alert")).to_contain_text("could not be run: the Raft service of this node")
    finally:
        daemon.fake.problems, daemon.fake.leaderless = [], False
    assert all("503" in error for error in page_errors)


def test_health_checks_are_translated(open_page: Any, daemon: Any) -> None:
    known = {
        "name": "lag",
        "state": "warn",
        "says": "n3 lacks 1,201 entries",
        "next": "look again",
        "code": "lag.lacks",
        "values": {"name": "n3", "count": 1201},
    }
    unknown = {"name": "weather", "state": "warn", "says": "it rains", "next": "", "code": "weather.rain", "values": {}}
    daemon.fake.problems = [known, unknown]
    try:
        lines = open_page("#/cluster", locale="tr-TR").locator(".health-checks li")
        expect(lines.nth(0)).to_contain_text("Replikasyon gecikmesi: n3 liderden 1.201 değişiklik geride")
        expect(lines.nth(1)).to_contain_text("weather: it rains")  # from a node of a newer release
        expect(lines.nth(1).locator("[lang=en]")).to_have_count(1)
        expect(open_page("#/cluster").locator(".health-checks li").nth(0)).to_contain_text(
            "Replication lag: n3 lacks 1,201 entries"
        )
    finally:
        daemon.fake.problems = []


def test_join_token_is_shown_once_with_command_and_time_left(open_page: Any) -> None:
    page = open_page("#/cluster")
    page.get_by_role("link", name="Add node…").click()
    page.get_by_role("button", name="Create a join token instead…").click()
    dialog = page.get_by_role("alertdialog")
    dialog.locator("summary").click()
    assert "girginosvm membership token create" in dialog.locator("pre").first.inner_text()
    assert "POST /v1/membership/tokens" in dialog.locator("pre").nth(1).inner_text()
    dialog.get_by_role("button", name="Create join token").click()
    token_dialog = page.get_by_role("dialog", name="Join token for one node")
    expect(token_dialog.locator(".secret")).to_contain_text(
        "membership join --center https://192.0.2.11:1996 --token-file - <<< ops-"
    )
    expect(token_dialog.get_by_role("timer")).to_contain_text(re.compile(r"Valid for another (10 min 0|9 min \d+) s"))
    page.keyboard.press("Escape")
    expect(page.locator("dialog")).to_have_count(0)  # it is removed a moment after it closes
    assert "ops-shown-once" not in page.content()


def test_join_token_is_listed_without_secret_and_revoked(open_page: Any, daemon: Any) -> None:
    page = open_page("#/cluster")
    daemon.fake.join_tokens.clear()
    page.reload()
    page.get_by_role("link", name="Add node…").wait_for()
    expect(page.locator(".join-tokens")).to_be_hidden()
    page.get_by_role("link", name="Add node…").click()
    page.get_by_role("button", name="Create a join token instead…").click()
    page.get_by_role("button", name="Create join token").click()
    page.get_by_role("dialog", name="Join token for one node").wait_for()
    page.keyboard.press("Escape")
    page.get_by_role("link", name="Cancel").click()
    expect(page.locator(".join-tokens li")).to_contain_text("3f9a1c20d4e0")
    page.get_by_role("button", name="Revoke 3f9a1c20d4e0…").click()
    dialog = page.get_by_role("alertdialog")
    dialog.locator("summary").click()
    assert dialog.locator("pre").first.inner_text() == "girginosvm membership token revoke 3f9a1c20d4e0"
    dialog.get_by_role("button", name="Revoke join token").click()
    expect(page.locator(".join-tokens")).to_be_hidden()
    assert daemon.fake.commands[-1][:2] == ("DELETE", "/v1/membership/tokens/3f9a1c20d4e0")


def test_removing_member_lists_vms_and_requires_name(open_page: Any, daemon: Any, page_errors: list[str]) -> None:
    page = open_page("#/cluster")
    dialog = choose_action(page, "n3", "Remove from the cluster…")
    expect(dialog.locator(".impact")).to_contain_text("3,333 VMs")
    dialog.locator("summary").click()
    assert dialog.locator("pre").first.inner_text() == "girginosvm membership remove n3"
    submit = dialog.get_by_role("button", name="Remove n3")
    expect(submit).to_be_disabled()
    dialog.get_by_label("Type n3 to confirm").fill("n3")
    submit.click()
    dialog.get_by_role("alert").get_by_text("cannot remove node n3: it has 3333 VMs").wait_for()
    dialog.get_by_label("remove its VMs from the cluster too").check()
    expect(dialog.locator(".impact")).to_contain_text("removed")
    assert dialog.locator("pre").first.inner_text() == "girginosvm membership remove n3 --lost"
    submit.click()
    expect(member(page, "n3")).to_have_count(0)
    assert all("409" in error for error in page_errors)


def test_node_is_promoted_to_center_and_demoted(open_page: Any, daemon: Any) -> None:
    page = open_page("#/cluster")
    dialog = choose_action(page, "n2", "Make it a center…")
    assert dialog.locator("[name=public_url]").input_value() == "https://192.0.2.12:1997"
    dialog.locator("[name=public_url]").fill("https://center.example.net:1997")
    dialog.locator("summary").click()
    line = "girginosvm center promote --node n2 --bind 0.0.0.0:1997 --public-url https://center.example.net:1997"
    assert dialog.locator("pre").first.inner_text() == line
    dialog.get_by_role("button", name="Make n2 a center").click()
    page.wait_for_selector(".centers li:has-text('Active'):has-text('https://center.example.net:1997')")
    choose_action(page, "n2", "Stop its center…").get_by_role("button", name="Stop the center on n2").click()
    page.get_by_text("No node is a center").wait_for()


def test_center_is_named_in_title_and_sidebar(open_page: Any, daemon: Any) -> None:
    port = daemon.url.rstrip("/").rpartition(":")[2]
    daemon.fake.centers["node-1"] = {
        "node": "node-1",
        "name": "n1",
        "state": "serving",
        "bind": f"127.0.0.1:{port}",
        "problem": "",
        "public_url": "https://center.example.net",
        "since": "2026-01-01T00:00:00Z",
    }
    page = open_page("#/cluster")
    page.wait_for_selector(".crumbs:has-text('Center n1')")
    page.wait_for_selector(".sidebar > .panel-info:has-text('n1 · center')")
    assert "Center n1" in page.title()


def test_join_form_checks_before_joining(open_page: Any, daemon: Any, page_errors: list[str]) -> None:
    daemon.fake.is_single_node = True
    page = open_page("#/cluster")
    page.get_by_role("link", name="Join another cluster…").click()
    page.fill("#f-center", "https://other.example.net:1996")
    page.fill("#f-token", "no token at all")
    page.get_by_role("button", name="Check first").click()
    page.get_by_role("alert").get_by_text("not a complete join token").wait_for()
    page.fill("#f-token", "ops-good-enough")
    page.get_by_role("button", name="Check first").click()
    page.get_by_text("the cluster already has a node named n1").wait_for()
    expect(page.get_by_role("button", name="Join cluster")).to_have_count(0)
    page.fill("#f-center", "https://192.0.2.50:1996")
    expect(page.get_by_text("the cluster already has a node named n1")).to_have_count(0)
    page.get_by_role("button", name="Check first").click()
    page.wait_for_selector(".check-result:has-text('2 VMs, 1 image'):has-text('/var/lib/girginosvm/archive/')")
    assert page.locator(".equivalent pre").first.inner_text().endswith("--confirm")
    page.get_by_role("button", name="Join cluster").click()
    page.get_by_role("heading", name="Joining the cluster").wait_for()
    requests = [(body.get("rehearse", False), body.get("confirm", False)) for body in daemon.fake.join_requests]
    assert requests == [(True, False), (True, False), (True, False), (False, True)]
    assert all("422" in error for error in page_errors)


def test_cluster_member_offers_no_joining(open_page: Any) -> None:
    page = open_page("#/cluster")
    assert page.get_by_role("link", name="Join another cluster…").count() == 0
    page.goto(page.url.partition("#")[0] + "#/cluster/join")
    page.get_by_role("heading", name="This node is already in a cluster").wait_for()


def test_missing_quorum_shows_banner_and_disables_buttons(open_page: Any, daemon: Any) -> None:
    page = open_page("#/machines/vm-00101")
    page.get_by_role("button", name="Shut down…").wait_for()
    daemon.fake.unreachable = {"n2", "n3"}
    page.wait_for_selector(".no-quorum:has-text('No quorum: 1 of 3 voting nodes are reachable.')")
    expect(page.locator(".no-quorum summary")).to_contain_text(
        re.compile(r"Read-only. The data shown is from \d\d:\d\d:\d\d")
    )
    page.wait_for_selector(".cluster.fault:has-text('No quorum')")
    shut_down = page.get_by_role("button", name="Shut down…")
    expect(shut_down).to_have_attribute("aria-disabled", "true")
    shut_down.click(force=True)
    page.wait_for_selector(".toast:has-text('No quorum: 1 of 3 voting nodes are reachable.')")
    assert page.get_by_role("alertdialog").count() == 0
    page.locator(".no-quorum summary").click()
    expect(page.locator(".no-quorum li").nth(1)).to_contain_text("n2 (192.0.2.12:1995), n3 (192.0.2.13:1995)")
    expect(page.locator(".no-quorum li").last).to_contain_text("girginosvm cluster recover")
    page.goto(page.url.partition("#")[0] + "#/network/new")
    expect(page.locator(".form-foot .primary")).to_have_attribute("aria-disabled", "true")
    page.goto(page.url.partition("#")[0] + "#/overview")
    first = page.locator(".attention-list li").first
    expect(first).to_contain_text("No quorum: 1 of 3 voting nodes are reachable.")
    expect(page.locator(".attention-list li").nth(1)).to_contain_text("n2 is unreachable")
    daemon.fake.unreachable = set()
    expect(page.locator(".no-quorum")).to_have_count(0)
    page.goto(page.url.partition("#")[0] + "#/machines/vm-00101")
    expect(page.get_by_role("button", name="Shut down…")).not_to_have_attribute("aria-disabled", "true")


def test_refusal_without_leader_is_translated(open_page: Any, daemon: Any, page_errors: list[str]) -> None:
    page = open_page("#/cluster", locale="tr-TR")
    daemon.fake.leaderless = True
    try:
        page.get_by_role("link", name="Düğüm ekle…").click()
        page.get_by_role("button", name="Bunun yerine katılım token'ı oluştur…").click()
        page.get_by_role("alertdialog").get_by_role("button", name="Katılım token'ı oluştur").click()
        page.get_by_role("alert").get_by_text("Yapılmadı: kümenin lideri yok").wait_for()
    finally:
        daemon.fake.leaderless = False
    assert all("503" in error for error in page_errors)


def test_network_form_shows_vlan_and_folds_rare_fields(open_page: Any) -> None:
    page = open_page("#/network/new")
    assert page.locator("#f-bridge").count() == 1
    assert page.locator("#f-vlan").is_visible()
    assert page.locator("#f-cidr6").is_hidden()
