"""The worst failures, drills and reserved memory. The fake daemon repeats the answers of real queries."""

from __future__ import annotations

from contextlib import closing
from typing import Any

import pytest
from playwright.sync_api import expect

from girginosvm.features.cluster.membership.votes import ReportVoters
from girginosvm.features.cluster.node.commands import SetFailureDomain
from girginosvm.features.ha.drill.queries import DrillOutage, ListOutages
from girginosvm.features.replication.reserve.commands import SetReserve
from girginosvm.features.replication.reserve.queries import ListReserves
from tests.panel.test_replicas import last_command
from tests.support import accessibility
from tests.support.feature_engine import Engine
from tests.support.forty_vms import daemon, healthy_cluster
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import create_members, protect, run_vm

__all__ = ["daemon", "healthy_cluster"]
pytestmark = pytest.mark.web


@pytest.fixture(autouse=True)
def cluster_short_of_memory(daemon: Any) -> None:
    """Two of three voters are in one rack, and the node "second" lacks 2 GiB of its reserve."""
    with closing(Engine()) as engine:
        create_members(engine)
        engine.run(ReportVoters(voters=(FIRST, SECOND, THIRD)))
        engine.run(SetReserve(scope="none"))
        for name, memory_mb in (("web", 2048), ("db", 4096)):
            protect(engine, run_vm(engine, name, memory_mb=memory_mb))
        protect(engine, run_vm(engine, "mail", node=THIRD), FIRST)
        protect(engine, run_vm(engine, "large", node=SECOND, memory_mb=12 * 1024), THIRD)
        for node in (FIRST, THIRD):
            engine.run(SetFailureDomain(node=node, domain="hall/rack1"))
        engine.run(SetReserve(scope="node"))
        reader, fake = engine.reader, daemon.fake.failover
        outages, ids = ListOutages().fetch(reader), reader.mapping("SELECT name, id FROM node ORDER BY id")
        fake.drills = [DrillOutage(**{o.kind: ids.get(o.name, o.name)}).fetch(reader) for o in outages.items]
        fake.reserves, fake.warnings = ListReserves().fetch(reader).items, outages.warnings


def test_worst_failures_lead_to_their_drills_which_follow_changes(open_page: Any, daemon: Any) -> None:
    page = open_page(user="viewer")
    page.goto(f"{daemon.url}#/replicas")
    expect(page.locator(".worst-cases li")).to_contain_text(
        ["first · down: 1, restarting: 1, left without a standby: 1", "hall/rack1 · quorum lost", "second lacks 2 GiB"]
    )
    page.get_by_role("link", name="Worst failure domain").click()
    expect(page.locator(".outcomes li")).to_contain_text(["quorum would be lost", "3 VMs · Would not", "Would hang"])
    page.locator(".outages").get_by_role("link", name="first").click()
    expect(page.locator(".outcomes li")).to_contain_text(
        ["The quorum would hold", "second lacks 2 GiB", "on second about 1.5 s after a failure", "without its standby"]
    )
    assert accessibility.check(page, "drill") == []
    for drill in daemon.fake.failover.drills:
        drill.outcomes.clear()
    daemon.fake.failover.drills.pop()
    daemon.drop("nodes", "member", list(daemon.fake.rows["nodes"])[-1])
    expect(page.locator(".outcomes")).to_contain_text("No running VM would be affected.")


def test_reserve_of_each_node_is_shown_and_its_scope_is_changed(open_page: Any, daemon: Any) -> None:
    page = open_page()
    page.goto(f"{daemon.url}#/replicas/memory")
    expect(page.locator("[data-node=second]")).to_contain_text("6 GiB reserved, of which 2 GiB is missing")
    expect(page.locator("[data-node=first]")).to_contain_text("1 GiB reserved, 9 GiB free for new VMs")
    assert accessibility.check(page, "reserved memory") == []
    page.get_by_role("button", name="Change…").click()
    page.get_by_role("alertdialog").get_by_role("combobox").select_option("domain")
    page.get_by_role("button", name="Set reserve").click()
    expect(page.get_by_role("alertdialog")).to_have_count(0)
    assert last_command(daemon) == ("POST", "/v1/ha/reserve", {"scope": "domain"})
