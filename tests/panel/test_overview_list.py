"""The one list of the overview: each cause once, its consequences below it, and one blue button."""

from __future__ import annotations

import re
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from girginosvm.features.administration.host_run.reports import StartHostRun
from girginosvm.features.ha.failover.commands import PromoteReplica
from tests.support.accessibility import check
from tests.support.recorded_host_runs import go_to
from tests.support.sample_cluster import add_vm, node_id

pytestmark = pytest.mark.web
ITEMS, BLUE = ".attention-list > li", "main .btn.primary"


@pytest.fixture
def vm_count() -> int:
    return 0


def protected_vm(daemon: Any, number: int, node: str, standby: str, name: str) -> str:
    vm = add_vm(daemon.engine, number, node, name=name)
    daemon.replicate(vm, standby)
    daemon.protect(vm)
    return vm


def lose_n3(daemon: Any) -> str:
    """Lose the node of the VMs mail and web, which is the standby node of the VM db. Returns the ID of mail."""
    mail = protected_vm(daemon, 0, "n3", "n1", "mail")
    db = protected_vm(daemon, 1, "n2", "n3", "db")
    add_vm(daemon.engine, 2, "n3", name="web")
    daemon.set_unreachable("n3")
    daemon.context.open_probes = None  # its host answers no probe
    daemon.report_copy(mail, "n1", connection="connecting")
    daemon.report_copy(db, "n2", connection="connecting")
    return mail


def reboot_n3(daemon: Any) -> None:
    """Take an upgrade of all hosts to the reboot of n3, which is the standby node of the VM db."""
    db = protected_vm(daemon, 1, "n2", "n3", "db")
    daemon.run(StartHostRun(kind="upgrade", options="{}"))
    go_to(daemon.engine, node_id("n3"), "restart")
    daemon.set_unreachable("n3")
    daemon.report_copy(db, "n2", connection="connecting")


def answer(page: Page, path: str, body: dict[str, Any]) -> None:
    page.route(re.compile(f"/v1/{path}"), lambda route: route.fulfill(json=body))


def fail_restores(page: Page) -> None:
    """Let the page see two restores that have failed since their destination is away."""
    now = page.evaluate("new Date().toISOString()")
    detail = "cannot use destination offsite: error in ListJSON: RequestError: dial tcp: connection refused"
    common = {"kind": "vm.restore", "noun": "vm", "state": "failed", "created_at": now, "finished_at": now}
    common["problem"] = {"code": "destination-failed", "detail": detail}
    operations = [common | dict.fromkeys(("id", "subject_id", "subject_name"), name) for name in ("mail", "web")]
    offsite = {"id": "1", "name": "offsite", "state": "unreachable", "failing_since": now, "failing_only_on": []}
    answer(page, r"operations\?", {"items": operations, "next": ""})
    answer(page, r"backup-destinations\?", {"items": [offsite], "next": ""})
    page.reload()


def test_incident_is_named_once_and_has_the_only_blue_button(open_page: Any, daemon: Any) -> None:
    lose_n3(daemon)
    page = open_page("#/overview")
    expect(page.locator(BLUE)).to_have_text(["Open the incident"])
    expect(page.locator(ITEMS).first).to_contain_text("2 VMs are in an unknown state")
    expect(page.locator(".consequences")).to_contain_text("not protected")
    expect(page.locator(".checklist summary")).to_contain_text("lines are open")
    assert page.locator(".app").inner_text().count("n3 is unreachable.") == 1
    expect(page.get_by_role("button", name="Run the test")).to_have_count(0)
    assert check(page, "overview-incident") == []


def test_upgrade_of_hosts_comes_first_and_explains_the_absent_node(open_page: Any, daemon: Any) -> None:
    reboot_n3(daemon)
    page = open_page("#/overview")
    first = page.locator(ITEMS).first
    expect(first).to_contain_text(re.compile("^The upgrade of hosts is in progress.*Current host: n3"))
    expect(first.locator(".consequences a")).to_have_text(["n3 is unreachable", "db is not protected"])
    expect(page.locator(BLUE)).to_have_text(["Show progress"])


def test_failing_destination_is_named_once_in_place_of_each_error(open_page: Any) -> None:
    page = open_page("#/overview")
    fail_restores(page)
    item = page.locator(ITEMS, has_text="offsite")
    expect(item.locator("b")).to_have_text(["Backup destination offsite refuses connections"])
    expect(item.locator(".consequences > li")).to_have_count(2)
    expect(page.locator(".attention-list")).not_to_contain_text("ListJSON")


def test_checklist_is_one_line_once_it_has_been_green(open_page: Any) -> None:
    page = open_page("#/overview")

    def show(state: Any, code: str) -> None:
        found = {"name": "alerts", "state": state, "code": code, "values": {}, "says": "", "step": "add-channel"}
        answer(page, "checklist", {"checklist": [found]})
        page.reload()

    show("open", "alerts.none")
    expect(page.locator(f"{ITEMS}[data-line=alerts]")).to_be_visible()
    show("ok", "alerts.ok.unnamed")
    expect(page.locator(".checklist summary")).to_have_text("Checklist No line is open.")
    show("open", "alerts.none")
    expect(page.locator(".checklist summary:has(.shape.attn)")).to_have_text("Checklist 1 line is open: Alert channel.")
    expect(page.locator("[data-line=alerts]")).to_be_hidden()


def test_page_of_an_ended_incident_keeps_its_vms_and_leads_back(open_page: Any, daemon: Any) -> None:
    mail = lose_n3(daemon)
    daemon.run(PromoteReplica(vm=mail))
    daemon.report(mail, "running")
    daemon.set_unreachable()
    page = open_page("#/nodes")
    page.evaluate("location.hash = '#/incident'")
    expect(page.locator(".entry-line[data-state=returned]")).to_contain_text("web")
    page.get_by_role("button", name="Fail back…").click()
    expect(page.locator("dialog")).to_contain_text("as soon as it can take them: mail")
    page.locator("dialog [type=submit]").click()
    expect(page.get_by_text("1 VM can return to n3")).to_have_count(0)
