"""The worst failures, drills and reserved memory."""

from __future__ import annotations

from typing import Any

import pytest
from playwright.sync_api import expect

from girginosvm.core.parsing.units import GIB
from girginosvm.features.replication.reserve.commands import SetReserve
from tests.support import accessibility
from tests.support.sample_cluster import add_vm
from tests.support.sent_requests import SentRequests

pytestmark = pytest.mark.web


@pytest.fixture
def vm_count() -> int:
    return 0


@pytest.fixture(autouse=True)
def cluster_short_of_memory(daemon: Any) -> None:
    """Two of three voters are in one rack, and n2 lacks 2 GiB of its reserve. Each node has 16 GiB for VMs."""
    for node in daemon.hosts:
        daemon.change_host(node, memory_gb=24)
    daemon.run(SetReserve(scope="none"))
    vms = (("web", 2, "n1", "n2"), ("db", 4, "n1", "n2"), ("mail", 1, "n3", "n1"), ("large", 12, "n2", "n3"))
    for number, (name, memory_gb, node, standby) in enumerate(vms):
        vm = add_vm(daemon.engine, number, node, name=name, memory_bytes=memory_gb * GIB)
        daemon.replicate(vm, standby)
        daemon.protect(vm)
    for node in ("n1", "n3"):
        daemon.post(f"/v1/nodes/{node}/domain", domain="hall/rack1")
    daemon.run(SetReserve(scope="node"))


def test_worst_failures_lead_to_their_drills_which_follow_changes(open_page: Any, daemon: Any) -> None:
    page = open_page(user="viewer")
    page.goto(f"{daemon.url}#/replicas")
    expect(page.locator(".worst-cases li")).to_contain_text(
        ["n1 · down: 1, restarting: 1, left without a standby: 1", "hall/rack1 · quorum lost", "n2 lacks 2 GiB"]
    )
    page.get_by_role("link", name="Worst failure domain").click()
    expect(page.locator(".outcomes li")).to_contain_text(["quorum would be lost", "3 VMs · Would not", "Would hang"])
    page.locator(".outages").get_by_role("link", name="n1").click()
    expect(page.locator(".outcomes li")).to_contain_text(
        ["The quorum would hold", "n2 lacks 2 GiB", "on n2 about 1.5 s after a failure", "without its standby"]
    )
    assert accessibility.check(page, "drill") == []
    for vm in daemon.items("/v1/vms"):
        daemon.stop_vm(vm["id"])
    expect(page.locator(".outcomes")).to_contain_text("No running VM would be affected.")


def test_reserve_of_each_node_is_shown_and_its_scope_is_changed(
    open_page: Any, daemon: Any, sent: SentRequests
) -> None:
    page = open_page()
    page.goto(f"{daemon.url}#/replicas/memory")
    expect(page.locator("[data-node=n2]")).to_contain_text("6 GiB reserved, of which 2 GiB is missing")
    expect(page.locator("[data-node=n1]")).to_contain_text("1 GiB reserved, 9 GiB free for new VMs")
    assert accessibility.check(page, "reserved memory") == []
    page.get_by_role("button", name="Change…").click()
    page.get_by_role("alertdialog").get_by_role("combobox").select_option("domain")
    page.get_by_role("button", name="Set reserve").click()
    expect(page.get_by_role("alertdialog")).to_have_count(0)
    assert sent.last() == ("POST", "/v1/ha/reserve", {"scope": "domain"})
