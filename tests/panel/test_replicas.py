"""Replicated disks: the state of the copies, and what an operator can do about them."""

from __future__ import annotations

import re
from typing import Any

import pytest
from playwright.sync_api import expect

from girginosvm.features.vm.migration.reports import CompleteMigration, ReportLeftover
from tests.support.accessibility import LOOKS, UNPACKED_LOOK_PARAMS, check
from tests.support.sample_cluster import node_id
from tests.support.sent_requests import SentRequests

pytestmark = pytest.mark.web
# These VMs are on n1, n2 and n3.
ON_N1, ON_N2, ON_N3 = "vm-00000", "vm-00004", "vm-00005"
MIB = 2**20


def line(page: Any, vm: str) -> Any:
    return page.locator(f"tr[data-id='{vm}']")


def complete_replication(daemon: Any, vm: str, node: str, standby: str) -> None:
    """Let the nodes carry out a request to replicate the disks."""
    move = {"vm": vm, "node": node_id(node), "generation": daemon.generation(vm)}
    daemon.run(CompleteMigration(**move), node)
    daemon.report(vm)
    daemon.run(ReportLeftover(**move), node)
    for each in (node, standby):
        daemon.report_copy(vm, each)


def test_list_has_a_line_for_each_vm_with_those_that_need_attention_first(open_page: Any, daemon: Any) -> None:
    daemon.replicate(ON_N1, "n2")
    daemon.replicate(ON_N2, "n1", both={"connection": "off", "changed_bytes": 64 * MIB})
    daemon.replicate(ON_N3, "n1", disk="inconsistent", synced_percent=45)
    page = open_page("#/replicas")
    expect(page.locator(".replica-state .state")).to_have_text(["Copies differ", "Synchronizing", "In sync"])
    expect(line(page, ON_N3)).to_contain_text("45 %")
    daemon.report_copy(ON_N3, "n1", disk="inconsistent", synced_percent=70)
    expect(line(page, ON_N3)).to_contain_text("70 %")
    daemon.set_unreachable("n3")
    expect(line(page, ON_N3)).to_contain_text("Node unreachable")
    page.get_by_role("button", name="Disk problems").click()
    expect(page.locator("tr[data-id]")).to_have_count(2)


def test_disks_are_replicated_and_replication_is_ended(open_page: Any, daemon: Any, sent: SentRequests) -> None:
    page = open_page(f"#/machines/{ON_N1}/protection")
    page.get_by_role("button", name="Protect on a chosen node…").click()
    dialog = page.get_by_role("alertdialog")
    dialog.get_by_label("Node").select_option("n3")
    expect(dialog).to_contain_text("--node n3")
    dialog.get_by_role("button", name="Protect").click()
    expect(dialog).to_have_count(0)
    assert sent.last() == ("POST", f"/v1/vms/{ON_N1}/replicas", {"target": "n3"})
    complete_replication(daemon, ON_N1, "n1", "n3")
    expect(page.locator(".replicas")).to_contain_text("The VM can run on n1 and n3.")
    page.get_by_role("button", name="End protection…").click()
    expect(dialog).to_contain_text("The copy on n3 is deleted.")
    dialog.get_by_role("button", name="End protection").click()
    expect(dialog).to_have_count(0)
    assert sent.last()[:2] == ("DELETE", f"/v1/vms/{ON_N1}/replicas")


def test_disks_of_a_replicated_vm_can_be_changed(open_page: Any, daemon: Any) -> None:
    daemon.replicate(ON_N1, "n2")
    page = open_page(f"#/machines/{ON_N1}/protection")
    expect(page.locator(".replicas .lines")).to_be_visible()
    page.get_by_role("link", name="Hardware").click()
    expect(page.get_by_role("button", name=re.compile("^Enlarge"))).to_be_enabled()
    expect(page.get_by_role("button", name=re.compile("^Add disk"))).to_be_enabled()


def test_vms_being_replicated_are_not_called_in_sync(open_page: Any, daemon: Any) -> None:
    """The new copies are equal, but the VM does not use them yet."""
    daemon.post(f"/v1/vms/{ON_N1}/replicas", target="n2")
    daemon.context.progress[ON_N1] = 30
    for node in ("n1", "n2"):
        daemon.report_copy(ON_N1, node)
    page = open_page(f"#/machines/{ON_N1}/protection")
    expect(page.locator(".replicas .status-note")).to_contain_text("Being prepared")
    expect(page.locator(".replicas .status-note")).to_contain_text("30 %")


def test_vm_of_failed_host_runs_elsewhere_once_its_name_is_typed(
    open_page: Any, daemon: Any, sent: SentRequests
) -> None:
    daemon.replicate(ON_N3, "n2")
    name = "crm-00005"
    page = open_page("#/nodes/n3")
    expect(page.get_by_text("can run on another node")).to_have_count(0)
    daemon.set_unreachable("n3")
    daemon.report_copy(ON_N3, "n2", connection="connecting")
    expect(page.locator(".reasons")).to_contain_text("1 of its VMs can run on another node.")
    page.locator(".reasons").get_by_role("link", name="Show in list").click()
    line(page, ON_N3).click()
    page.get_by_role("button", name="Run on n2…").click()
    dialog = page.get_by_role("alertdialog")
    expect(dialog).to_contain_text("Make sure that the host n3 is off")
    submit = dialog.get_by_role("button", name=f"Run {name} on n2")
    expect(submit).to_be_disabled()
    dialog.get_by_label(f"Type {name} to confirm that n3 is off").fill(name)
    submit.click()
    expect(dialog).to_have_count(0)
    assert sent.last() == ("POST", f"/v1/vms/{ON_N3}/replicas/promote", {})


@pytest.mark.parametrize(("width", "scheme", "locale"), LOOKS)
def test_stopped_vm_is_moved_to_its_standby_node(
    open_page: Any, daemon: Any, width: int, scheme: str, locale: str, sent: SentRequests
) -> None:
    daemon.replicate(ON_N1, "n2")
    daemon.stop_vm(ON_N1)
    page = open_page(f"#/machines/{ON_N1}", width=width, scheme=scheme, locale=locale)
    page.locator("#detail [aria-haspopup='menu']").first.click()
    page.get_by_role("menuitem", name=re.compile("^Migrate…|^Taşı…")).click()
    dialog = page.get_by_role("alertdialog")
    expect(dialog).to_contain_text(re.compile("moves to n2|n2 düğümüne taşınır"))
    assert check(page, f"replicas-handover-dialog-{width}-{scheme}-{locale}") == []
    dialog.get_by_role("button", name=re.compile("^Migrate |taşı$")).click()
    expect(dialog).to_have_count(0)
    assert sent.last() == ("POST", f"/v1/vms/{ON_N1}/migrate", {})


def test_node_without_quorum_does_not_offer_to_run_vms_of_others(open_page: Any, daemon: Any) -> None:
    """It reaches no other node, so theirs may well be running."""
    daemon.replicate(ON_N3, "n1")
    page = open_page(f"#/machines/{ON_N3}/protection")
    daemon.set_unreachable("n2", "n3")
    expect(page.locator(".replicas .status-note")).to_contain_text("Unknown")
    expect(page.get_by_role("button", name=re.compile("Run on"))).to_have_count(0)


def test_outdated_copy_is_not_offered(open_page: Any, daemon: Any) -> None:
    daemon.replicate(ON_N3, "n2", disk="outdated", connection="connecting")
    daemon.set_unreachable("n3")
    page = open_page(f"#/machines/{ON_N3}/protection")
    expect(page.locator(".replicas")).to_contain_text("No other copy can be used now.")
    expect(page.get_by_role("button", name=re.compile("Run on"))).to_have_count(0)


def test_copy_that_the_vm_uses_cannot_be_overwritten(open_page: Any, daemon: Any, sent: SentRequests) -> None:
    daemon.replicate(ON_N1, "n2", both={"connection": "off", "changed_bytes": 64 * MIB})
    name = "shop-web-00000"
    page = open_page(f"#/machines/{ON_N1}/protection")
    page.get_by_role("button", name="Choose a copy…").click()
    dialog = page.get_by_role("alertdialog")
    expect(dialog.get_by_role("radio", name="n1")).to_be_disabled()
    expect(dialog.get_by_role("radio", name="n2")).to_be_checked()
    expect(dialog.locator(".copy-choice").first).to_contain_text("differs in up to 64 MiB")
    dialog.get_by_label(f"Type {name}").fill(name)
    dialog.get_by_role("button", name="Overwrite copy").click()
    expect(dialog).to_have_count(0)
    assert sent.last() == ("POST", "/v1/replicas/reconnect", {"vm": ON_N1, "discard": "n2"})


@pytest.mark.parametrize(("width", "scheme", "locale"), UNPACKED_LOOK_PARAMS)
def test_pages_and_dialogs_are_accessible(open_page: Any, daemon: Any, width: int, scheme: str, locale: str) -> None:
    look = f"{width}-{scheme}-{locale}"
    daemon.replicate(ON_N1, "n2", both={"connection": "off", "changed_bytes": 64 * MIB})
    daemon.replicate(ON_N2, "n1", disk="inconsistent", synced_percent=45)
    daemon.replicate(ON_N3, "n2")
    daemon.replicate("vm-00006", "n2")
    daemon.set_unreachable("n3")
    page = open_page("#/replicas", width=width, scheme=scheme, locale=locale)
    expect(page.locator("tr .state.fault")).to_have_count(2)
    violations = check(page, f"replicas-{look}")
    for name, vm in (("discard", ON_N1), ("takeover", ON_N3)):
        page.goto(page.url.partition("#")[0] + f"#/machines/{vm}/protection")
        page.wait_for_selector(".replicas .btn.primary")
        violations += check(page, f"replicas-{name}-{look}")
        page.locator(".replicas .btn.primary").click()
        violations += check(page, f"replicas-{name}-dialog-{look}")
        page.keyboard.press("Escape")
    assert violations == []


def test_standby_node_is_changed_and_the_replaced_copy_does_not_count(
    open_page: Any, daemon: Any, sent: SentRequests
) -> None:
    daemon.replicate(ON_N1, "n2")
    page = open_page(f"#/machines/{ON_N1}/protection")
    page.get_by_role("button", name="Change standby node…").click()
    dialog = page.get_by_role("alertdialog")
    expect(dialog.get_by_label("Node").locator("option").first).to_have_text("n3")
    expect(dialog).to_contain_text("The copy on n2 is deleted only then.")
    dialog.get_by_role("button", name="Make new copy").click()
    expect(dialog).to_have_count(0)
    assert sent.last() == ("POST", f"/v1/vms/{ON_N1}/replicas", {"target": "n3"})
    daemon.report_copy(ON_N1, "n1", peer_disk="inconsistent", synced_percent=45)
    daemon.report_copy(ON_N1, "n3", disk="inconsistent", synced_percent=45)
    expect(page.locator(".replicas .status-note")).to_contain_text("45 %")
    expect(page.locator(".replicas .lines")).to_contain_text("kept until the new copy is complete")


def test_time_until_a_copy_is_replaced_is_set(open_page: Any, daemon: Any, sent: SentRequests) -> None:
    daemon.post("/v1/ha/arm")
    daemon.replicate(ON_N1, "n3")
    page = open_page("#/replicas")
    page.locator(".failover-header .tabs a[href$='/settings']").click()
    page.get_by_role("button", name="Change replacement time…").click()
    dialog = page.get_by_role("alertdialog")
    dialog.get_by_label("Minutes").fill("45")
    expect(dialog).to_contain_text("--replace-after 45m")
    dialog.get_by_role("button", name="Set time").click()
    expect(dialog).to_have_count(0)
    assert sent.last() == ("POST", "/v1/ha/arm", {"replace_after": "45m"})
