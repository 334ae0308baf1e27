"""The evacuation of a node: what it will do, each VM while it moves, and when the host can be switched off."""

from __future__ import annotations

import re
from typing import Any

import pytest
from playwright.sync_api import expect

from girginosvm.core.parsing.units import GIB
from girginosvm.features.vm.migration.evacuation import MoveVmAway
from girginosvm.features.vm.migration.reports import CompleteMigration, EndMigration, ReportLeftover, ReportTargetReady
from tests.support.accessibility import LOOKS, check
from tests.support.sample_cluster import add_vm, node_id

pytestmark = pytest.mark.web


@pytest.fixture
def vm_count() -> int:
    return 0


@pytest.fixture(autouse=True)
def n1_is_preferred(daemon: Any) -> None:
    """VMs that leave n2 move to n1, which has more memory than n3."""
    daemon.change_host("n1", memory_gb=64)
    daemon.change_host("n3", memory_gb=32)


def add_web(daemon: Any, node: str = "n2") -> str:
    return add_vm(daemon.engine, 0, node, name="web")


def add_vm_without_room(daemon: Any) -> None:
    add_vm(daemon.engine, 1, "n2", name="db", memory_bytes=100 * GIB)


def add_adopted_vm_that_is_off(daemon: Any) -> None:
    add_vm(daemon.engine, 9, "n2", name="old", adopted=True)


def move_away(daemon: Any, vm: str) -> None:
    daemon.run(MoveVmAway(vm=vm, node=node_id("n2")), "n2")


def end_move(daemon: Any, vm: str, source: str, target: str = "n1") -> None:
    move = {"vm": vm, "node": node_id(source), "generation": daemon.generation(vm)}
    daemon.run(ReportTargetReady(**move | {"node": node_id(target)}, port=49152), target)
    assert daemon.run(CompleteMigration(**move), source)["accepted"]
    daemon.report(vm)
    daemon.run(ReportLeftover(**move), source)


def line(page: Any, name: str) -> Any:
    return page.get_by_role("row", name=re.compile(name))


def test_maintenance_says_first_what_happens_and_then_shows_it(open_page: Any, daemon: Any) -> None:
    web = add_web(daemon, "n3")
    daemon.post(f"/v1/vms/{web}/migrate", target="n2")
    daemon.engine.shift_ms += 900_000  # the estimate is half of this: two VMs move at a time
    daemon.send_heartbeats()
    end_move(daemon, web, "n3", "n2")
    add_vm_without_room(daemon)
    add_adopted_vm_that_is_off(daemon)
    page = open_page("#/nodes/n2")
    page.get_by_role("button", name="Maintenance…").click()
    plan = page.get_by_role("alertdialog").locator(".plan")
    expect(plan).to_contain_text("1 VM moves to another node. web. Estimated time: 8 min.")
    expect(plan).to_contain_text("1 VM cannot move, and stops with the host.")
    expect(plan).to_contain_text("db: No other node has enough free memory. n1 has too little memory")
    expect(plan).to_contain_text("1 VM is off and stays there: old.")
    page.get_by_role("button", name="Start maintenance of n2").click()
    expect(page.locator("h1")).to_contain_text("Evacuation of n2")
    expect(page.locator(".verdict")).to_contain_text("Do not switch the host off yet. VMs running on n2: 2.")
    expect(page.locator("tbody th")).to_have_text(["db", "web", "old"])


def test_vm_that_is_off_or_waits_says_why(open_page: Any, daemon: Any) -> None:
    daemon.post("/v1/nodes/n2/maintenance")
    daemon.post(f"/v1/vms/{add_web(daemon)}/snapshots", name="before")
    add_adopted_vm_that_is_off(daemon)
    page = open_page("#/nodes/n2/evacuation")
    expect(line(page, "web")).to_contain_text("vm.snapshot has not ended")
    expect(line(page, "old")).to_contain_text("It was adopted")


def test_vm_is_followed_until_host_can_be_switched_off(open_page: Any, daemon: Any) -> None:
    daemon.post("/v1/nodes/n2/maintenance")
    web, progress = add_web(daemon), daemon.start_api("n2").context.progress
    move_away(daemon, web)
    progress[web] = 10
    page = open_page("#/nodes/n2/evacuation")
    expect(line(page, "web")).to_contain_text("to n1")
    expect(line(page, "web")).to_contain_text("10 %")
    # The figure changes without an event.
    progress[web] = 73
    expect(line(page, "web")).to_contain_text("73 %")
    with page.expect_response(lambda answer: answer.url.endswith(f"/{web}/migrate-cancel") and answer.ok):
        line(page, "web").get_by_role("button", name="Cancel").click()
    cancelled = {"problem_code": "migration-cancelled", "problem": "it was cancelled"}
    daemon.run(EndMigration(vm=web, node=node_id("n2"), generation=daemon.generation(web), **cancelled), "n2")
    daemon.report(web)
    daemon.run(ReportLeftover(vm=web, node=node_id("n1"), generation=daemon.generation(web) - 1))
    retry_seconds = daemon.send("GET", "/v1/nodes/n2/evacuation")["items"][0]["retry_at"][16:19]
    expect(line(page, "web")).to_contain_text(
        re.compile(rf"Its migration was cancelled. It is tried again at .*\d:\d\d{retry_seconds}")
    )
    move_away(daemon, web)
    end_move(daemon, web, "n2")
    expect(page.locator(".verdict")).to_have_text("No VM is running on n2. You can switch the host off.")
    page.get_by_role("button", name="End maintenance…").click()
    expect(page.get_by_role("alertdialog")).to_contain_text("1 VM returns: web.")
    page.get_by_role("button", name="End maintenance of n2").click()
    expect(page.locator(".verdict")).to_contain_text("VMs that return to n2: 1.")


def test_host_that_the_quorum_needs_is_not_simply_switched_off(open_page: Any, daemon: Any) -> None:
    daemon.post("/v1/nodes/n2/maintenance")
    daemon.set_unreachable("n3")
    page = open_page("#/nodes/n2/evacuation")
    expect(page.locator(".verdict b")).to_have_text("Do not switch n2 off: the cluster would lose its quorum.")
    expect(page.locator(".verdict")).not_to_contain_text("You can switch")
    expect(page.locator(".verdict").get_by_role("button", name="Prepare for shutdown…")).to_be_visible()
    daemon.set_unreachable("n2")
    expect(page.locator(".verdict")).to_have_text("n2 is unreachable. As far as is known, no VM is running on it.")


@pytest.mark.parametrize(("width", "scheme", "locale"), LOOKS)
def test_page_is_accessible_and_usable_with_keyboard(
    open_page: Any, daemon: Any, width: int, scheme: str, locale: str
) -> None:
    daemon.post("/v1/nodes/n2/maintenance")
    add_vm_without_room(daemon)
    web, mail = add_web(daemon), add_vm(daemon.engine, 2, "n2", name="mail")
    move_away(daemon, mail)
    end_move(daemon, mail, "n2")
    move_away(daemon, web)
    daemon.start_api("n2").context.progress[web] = 42
    page = open_page("#/nodes/n2/evacuation", width=width, scheme=scheme, locale=locale)
    expect(page.locator("tbody .percent")).to_be_visible()
    assert check(page, f"evacuation-{width}-{scheme}-{locale}") == []
    page.keyboard.press("j")
    page.keyboard.press("j")
    expect(page.get_by_role("link", name="web", exact=True)).to_be_focused()
    page.keyboard.press("Escape")
    expect(page).to_have_url(re.compile("#/nodes/n2$"))
