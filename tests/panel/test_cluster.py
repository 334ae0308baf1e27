"""The cluster page: members, reachability, quorum, centers and joining."""

from __future__ import annotations

import re
from typing import Any

import pytest
from playwright.sync_api import expect

from girginosvm import __version__
from girginosvm.features.access.center.commands import ReportCenter
from girginosvm.features.registry import REGISTRY
from girginosvm.raft.status import JournalStatus
from tests.support.node_cluster import StartNode, create_join_token, start_node
from tests.support.sample_cluster import node_address, node_id
from tests.support.sent_requests import SentRequests

__all__ = ["start_node"]
pytestmark = pytest.mark.web


def member(page: Any, name: str) -> Any:
    return page.locator(".members tbody tr").filter(has=page.get_by_role("rowheader", name=re.compile(f"^{name}\\b")))


def choose_action(page: Any, name: str, action: str) -> Any:
    page.get_by_role("button", name=f"More for {name}").click()
    page.get_by_role("menuitem", name=action).click()
    return page.get_by_role("alertdialog")


def test_cluster_page_shows_leader_and_fault_tolerance(open_page: Any, daemon: Any) -> None:
    daemon.upgrade("n1", "n2")
    page = open_page("#/cluster")
    page.wait_for_selector(
        ".description:has-text('Leader: n1. 3 of 3 voting nodes are reachable, 2 are required: one may fail.')"
    )
    assert "Leader" in member(page, "n1").inner_text()
    assert "this node" in member(page, "n1").inner_text()
    page.wait_for_selector(".cluster:has-text('3 of 3 votes'):has-text('leader n1')")
    quorum = page.locator(".two-columns .facts").last.inner_text()
    level = REGISTRY.level
    assert f"{level} · feature level {level + 1} waits for n3 (release {__version__} supports {level})" in quorum
    daemon.set_unreachable("n3")
    page.wait_for_selector(".description:has-text('2 of 3 voting nodes are reachable, 2 are required: none may fail.')")
    expect(member(page, "n3")).to_contain_text("Unreachable")
    expect(member(page, "n3")).to_contain_text(re.compile(r"for \d+ s"))
    assert "Node n1" in page.title()


@pytest.mark.parametrize("node_count", [4])
def test_observer_not_checked_by_this_node_is_not_called_unreachable(open_page: Any, daemon: Any) -> None:
    daemon.set_unreachable("n3")
    daemon.raft.not_monitored = {node_id("n4")}
    page = open_page("#/cluster")
    expect(member(page, "n3")).to_contain_text("Unreachable")
    expect(member(page, "n4")).to_contain_text("Not checked")
    expect(member(page, "n4")).not_to_have_class(re.compile("faded"))
    page.goto(page.url.partition("#")[0] + "#/nodes/n4")
    page.wait_for_selector("dd:has-text('Not checked'):has-text('the voting nodes do')")
    page.wait_for_selector("h1:has-text('n4'):has-text('Ready')")
    page.goto(page.url.partition("#")[0] + "#/overview")
    page.wait_for_selector(".attention-list li:has-text('n3 is unreachable')")
    expect(page.locator(".attention-list")).not_to_contain_text("n4 is unreachable")


def test_split_cluster_is_the_first_attention_item(open_page: Any, daemon: Any) -> None:
    daemon.set_unreachable("n3")
    daemon.components.membership.set_split_cluster("n3")
    first = open_page("#/overview").locator(".attention-list li").first
    expect(first).to_contain_text("The cluster has split into two clusters")
    expect(first).to_contain_text("n3 was recovered without this node and now runs as a separate cluster")


def test_health_checks_show_problem_and_advice(open_page: Any, daemon: Any, page_errors: list[str]) -> None:
    def leave_out_problems(route: Any) -> None:
        """The checks also examine the computer that runs the test."""
        route.fulfill(json=diagnosis | {"verdict": "ok", "checks": passed})

    diagnosis = daemon.send("GET", "/v1/doctor")
    passed = [check for check in diagnosis["checks"] if check["state"] == "ok"]
    journal = next(check["says"] for check in passed if check["name"] == "journal")
    page = open_page("#/nodes")
    page.route("**/v1/doctor", leave_out_problems)
    page.evaluate("location.hash = '#/cluster'")
    health = page.locator(".health-checks")
    expect(health).to_contain_text(f"All {len(passed)} checks passed.")
    expect(health.get_by_text(journal)).not_to_be_visible()
    health.locator("summary").click()
    expect(health.get_by_text(journal)).to_be_visible()
    page.unroute("**/v1/doctor")
    daemon.raft.journal = JournalStatus(slowest_flush_ms=900)
    daemon.components.membership.set_split_cluster('<b onclick="x">')
    health.get_by_role("button", name="Run again").click()
    slow = health.locator("li", has_text="900 ms")
    expect(slow).to_contain_text("Warning")
    expect(slow.locator("code")).to_contain_text("iostat -x 1")
    expect(health).to_contain_text('<b onclick="x">')
    page.route("**/v1/doctor", lambda route: route.fulfill(status=503, json={"detail": "the proxy has no answer"}))
    health.get_by_role("button", name="Run again").click()
    expect(health.get_by_role("alert")).to_contain_text("could not be run: the proxy has no answer")
    assert all("503" in error for error in page_errors)


def test_health_checks_are_translated(open_page: Any, daemon: Any) -> None:
    def add_check_of_newer_release(route: Any) -> None:
        diagnosis = route.fetch().json()
        check = {"name": "weather", "state": "warn", "says": "it rains", "next": "", "code": "weather.rain"}
        route.fulfill(json=diagnosis | {"checks": [*diagnosis["checks"], check | {"values": {}}]})

    daemon.raft.lag = {node_id("n3"): 1201}
    page = open_page("#/nodes", locale="tr-TR")
    page.route("**/v1/doctor", add_check_of_newer_release)
    page.evaluate("location.hash = '#/cluster'")
    health = page.locator(".health-checks")
    expect(health).to_contain_text("Replikasyon gecikmesi: n3 liderden 1.201 değişiklik geride")
    expect(health.locator("li", has_text="weather: it rains").locator("[lang=en]")).to_have_count(1)
    expect(open_page("#/cluster").locator(".health-checks")).to_contain_text(
        "Replication lag: n3 is 1,201 changes behind the leader"
    )


def test_join_token_is_shown_once_with_command_and_time_left(open_page: Any, daemon: Any, sent: SentRequests) -> None:
    page = open_page("#/cluster")
    page.get_by_role("link", name="Add node…").click()
    page.get_by_role("button", name="Create a join token instead…").click()
    dialog = page.get_by_role("alertdialog")
    dialog.locator("summary").click()
    assert "girginosvm cluster token create" in dialog.locator("pre").first.inner_text()
    assert "POST /v1/membership/tokens" in dialog.locator("pre").nth(1).inner_text()
    dialog.get_by_role("button", name="Create join token").click()
    token_dialog = page.get_by_role("dialog", name="Join token for one node")
    token = sent[-1].response().json()["token"]
    expect(token_dialog.locator(".secret")).to_contain_text(
        f"cluster join --center {daemon.url.rstrip('/')} --token-file - <<< {token}"
    )
    expect(token_dialog.get_by_role("timer")).to_contain_text(re.compile(r"Valid for another (10 min 0|9 min \d+) s"))
    page.keyboard.press("Escape")
    expect(page.locator("dialog")).to_have_count(0)  # it is removed a moment after it closes
    assert token not in page.content()


def test_join_token_is_listed_without_secret_and_revoked(open_page: Any, daemon: Any, sent: SentRequests) -> None:
    page = open_page("#/cluster")
    page.get_by_role("link", name="Add node…").wait_for()
    expect(page.locator(".join-tokens")).to_be_hidden()
    page.get_by_role("link", name="Add node…").click()
    page.get_by_role("button", name="Create a join token instead…").click()
    page.get_by_role("button", name="Create join token").click()
    page.get_by_role("dialog", name="Join token for one node").wait_for()
    page.keyboard.press("Escape")
    page.get_by_role("link", name="Cancel").click()
    token = daemon.items("/v1/membership/tokens")[0]["id"]
    expect(page.locator(".join-tokens li")).to_contain_text(token)
    page.get_by_role("button", name=f"Revoke {token}…").click()
    dialog = page.get_by_role("alertdialog")
    dialog.locator("summary").click()
    assert dialog.locator("pre").first.inner_text() == f"girginosvm cluster token delete {token}"
    dialog.get_by_role("button", name="Revoke join token").click()
    expect(page.locator(".join-tokens")).to_be_hidden()
    assert sent.last()[:2] == ("DELETE", f"/v1/membership/tokens/{token}")


def test_removing_member_lists_vms_and_requires_name(open_page: Any, daemon: Any, page_errors: list[str]) -> None:
    daemon.set_unreachable("n3")
    page = open_page("#/cluster")
    dialog = choose_action(page, "n3", "Remove from the cluster…")
    expect(dialog.locator(".impact")).to_contain_text("13 VMs")
    dialog.locator("summary").click()
    assert dialog.locator("pre").first.inner_text() == "girginosvm cluster remove n3"
    submit = dialog.get_by_role("button", name="Remove n3")
    expect(submit).to_be_disabled()
    dialog.get_by_label("Type n3 to confirm").fill("n3")
    submit.click()
    expect(dialog.get_by_role("alert")).to_contain_text("cannot remove node n3: it has these VMs: billing-00002")
    dialog.get_by_label("remove its VMs from the cluster too").check()
    expect(dialog.locator(".impact")).to_contain_text("removed")
    assert dialog.locator("pre").first.inner_text() == "girginosvm cluster remove n3 --lost"
    submit.click()
    expect(member(page, "n3")).to_have_count(0)
    assert all("409" in error for error in page_errors)


def test_node_is_promoted_to_center_and_demoted(open_page: Any, daemon: Any) -> None:
    page = open_page("#/cluster")
    dialog = choose_action(page, "n2", "Make it a center…")
    assert dialog.locator("[name=public_url]").input_value() == "https://127.0.0.1:1997"
    dialog.locator("[name=public_url]").fill("https://center.example.net:1997")
    dialog.locator("summary").click()
    line = (
        "girginosvm cluster center promote --node n2 --bind 0.0.0.0:1997 --public-url https://center.example.net:1997"
    )
    assert dialog.locator("pre").first.inner_text() == line
    dialog.get_by_role("button", name="Make n2 a center").click()
    daemon.wait_until(lambda: page.wait_for_timeout(20) or daemon.engine.rows("SELECT 1 FROM center"), "the center")
    daemon.run(ReportCenter(node=node_id("n2"), bind="0.0.0.0:1997"), "n2")
    page.wait_for_selector(".centers li:has-text('Active'):has-text('https://center.example.net:1997')")
    choose_action(page, "n2", "Stop its center…").get_by_role("button", name="Stop the center on n2").click()
    expect(page.get_by_role("alertdialog")).to_have_count(0)
    daemon.run(ReportCenter(node=node_id("n2")), "n2")
    page.get_by_text("No node is a center").wait_for()


def test_center_is_named_in_title_and_sidebar(open_page: Any, daemon: Any) -> None:
    daemon.make_center("n1", f"127.0.0.1:{daemon.port}")
    page = open_page("#/cluster")
    page.wait_for_selector(".crumbs:has-text('Center n1')")
    page.wait_for_selector(".sidebar > .panel-info:has-text('n1 · center')")
    assert "Center n1" in page.title()


@pytest.mark.parametrize(("vm_count", "node_count"), [(2, 1)])
def test_join_form_checks_before_joining(
    open_page: Any, start_node: StartNode, sent: SentRequests, page_errors: list[str]
) -> None:
    namesake, center = start_node("n1").ready(), start_node("other").ready()
    center.call("DELETE", "/v1/networks/default")  # it has other addresses than the network of this node
    page = open_page("#/cluster")
    page.get_by_role("link", name="Join another cluster…").click()
    page.fill("#f-center", f"https://127.0.0.1:{namesake.port}")
    page.fill("#f-token", "no token at all")
    page.get_by_role("button", name="Check first").click()
    expect(page.get_by_role("alert").first).to_contain_text("not a complete join token")
    page.fill("#f-token", create_join_token(namesake))
    page.get_by_role("button", name="Check first").click()
    expect(page.locator("main")).to_contain_text("the cluster already has a node named n1")
    expect(page.get_by_role("button", name="Join cluster")).to_have_count(0)
    page.fill("#f-center", f"https://127.0.0.1:{center.port}")
    expect(page.get_by_text("the cluster already has a node named n1")).to_have_count(0)
    page.fill("#f-token", create_join_token(center))
    page.get_by_role("button", name="Check first").click()
    expect(page.locator(".check-result")).to_contain_text(re.compile("2 VMs, 1 image.*/var/lib/girginosvm/archive/"))
    assert page.locator(".equivalent pre").first.inner_text().endswith("--confirm")
    page.get_by_role("button", name="Join cluster").click()
    page.get_by_role("heading", name="Joining the cluster").wait_for()
    bodies = [request.post_data_json or {} for request in sent]
    requests = [(body.get("rehearse", False), body.get("confirm", False)) for body in bodies]
    assert requests == [(True, False), (True, False), (True, False), (False, True)]
    assert all("422" in error for error in page_errors)


def test_cluster_member_offers_no_joining(open_page: Any) -> None:
    page = open_page("#/cluster")
    assert page.get_by_role("link", name="Join another cluster…").count() == 0
    page.goto(page.url.partition("#")[0] + "#/cluster/join")
    page.get_by_role("heading", name="This node is already in a cluster").wait_for()


def test_missing_quorum_shows_banner_and_disables_buttons(open_page: Any, daemon: Any) -> None:
    page = open_page("#/machines/vm-00021")
    page.get_by_role("button", name="Shut down…").wait_for()
    daemon.set_unreachable("n2", "n3")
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
    expect(page.locator(".no-quorum li").nth(1)).to_contain_text(
        f"n2 ({node_address('n2')}), n3 ({node_address('n3')})"
    )
    expect(page.locator(".no-quorum li").last).to_contain_text("girginosvm cluster recover")
    page.goto(page.url.partition("#")[0] + "#/network/new")
    expect(page.locator(".form-foot .primary")).to_have_attribute("aria-disabled", "true")
    page.goto(page.url.partition("#")[0] + "#/overview")
    first = page.locator(".attention-list li").first
    expect(first).to_contain_text("No quorum: 1 of 3 voting nodes are reachable.")
    expect(page.locator(".attention-list li").nth(1)).to_contain_text("n2 is unreachable")
    daemon.set_unreachable()
    expect(page.locator(".no-quorum")).to_have_count(0)
    page.goto(page.url.partition("#")[0] + "#/machines/vm-00021")
    expect(page.get_by_role("button", name="Shut down…")).not_to_have_attribute("aria-disabled", "true")


def test_refusal_without_leader_is_translated(open_page: Any, daemon: Any, page_errors: list[str]) -> None:
    page = open_page("#/cluster", locale="tr-TR")
    page.get_by_role("link", name="Düğüm ekle…").click()
    page.get_by_role("button", name="Bunun yerine katılım token'ı oluştur…").click()
    page.route("**/v1/membership", lambda route: None)  # the panel has not noticed it yet
    daemon.set_unreachable("n2", "n3")
    page.get_by_role("alertdialog").get_by_role("button", name="Katılım token'ı oluştur").click()
    expect(page.get_by_role("alertdialog").get_by_role("alert")).to_contain_text("Yapılmadı: kümenin lideri yok")
    assert all("503" in error for error in page_errors)


def test_network_form_shows_vlan_and_folds_rare_fields(open_page: Any) -> None:
    page = open_page("#/network/new")
    assert page.locator("#f-bridge").count() == 1
    assert page.locator("#f-vlan").is_visible()
    assert page.locator("#f-cidr6").is_hidden()
