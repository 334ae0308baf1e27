"""Automatic failover: the switch and its banner, the protection of VMs, decisions and timelines."""

from __future__ import annotations

import re
import time
from typing import Any

import pytest
from playwright.sync_api import expect

from girginosvm.core.parsing.units import GIB
from girginosvm.features.ha.failover.failover import DecideFailover, ReportNetworkOpen
from girginosvm.features.ha.failover.policy_commands import ReportHaSettings
from girginosvm.features.replication.firmware.uefi_commands import ReportUefiVariables
from girginosvm.features.replication.liveness.commands import ReportNetworkGap
from girginosvm.features.replication.protection.failover_policy import Policy
from girginosvm.features.replication.replica.reports import ReportReplicaRemoved
from tests.panel.test_replicas import ON_N1, ON_N3, line
from tests.support.sample_cluster import MARKUP, add_vm, node_id
from tests.support.sent_requests import SentRequests

pytestmark = pytest.mark.web


@pytest.fixture(autouse=True)
def one_protected_vm(daemon: Any) -> None:
    protect(daemon, ON_N3, "n1")


def protect(daemon: Any, vm: str, standby: str) -> None:
    daemon.replicate(vm, standby)
    daemon.protect(vm)


def running_without_standby(daemon: Any) -> set[str]:
    rows = daemon.send("GET", "/v1/ha/vms?all=true&limit=1000")["items"]
    return {row["id"] for row in rows if not row["prepared"] and row["state"] != "stopped"}


def decide(daemon: Any, vm: str, **seen: Any) -> str:
    """Let the standby node n1 ask for a failover, and return the decision. ``seen`` is what only that node knows."""
    facts = {"disk": "up-to-date", "connected": False, "lease_left_ms": 0, "rule": "fast", "silent_ms": 850} | seen
    return str(daemon.run(DecideFailover(vm=vm, node=node_id("n1"), epoch=daemon.epoch(vm), **facts))["action"])


def fail_over(daemon: Any, vm: str) -> None:
    """Let n1 take a VM over and start it. The copy of its former node is in sync again."""
    former = daemon.send("GET", f"/v1/vms/{vm}")["node"]
    assert decide(daemon, vm) == "failover"
    daemon.report(vm)
    for node in ("n1", former):
        daemon.report_copy(vm, node)
    daemon.protect(vm)


def take_memory_of_n1(daemon: Any, *, leave_gb: int) -> None:
    node = daemon.send("GET", "/v1/nodes/n1")
    daemon.change_host("n1", memory_gb=(node["memory_used_mb"] + node["memory_reserve_mb"]) // 1024 + leave_gb)


def confirm(page: Any, action: str) -> None:
    page.get_by_role("button", name=f"{action}…").click()
    page.get_by_role("alertdialog").get_by_role("button", name=action).click()
    expect(page.get_by_role("alertdialog")).to_have_count(0)


def test_banner_is_shown_while_failover_is_off_and_disks_are_replicated(open_page: Any, daemon: Any) -> None:
    page = open_page("#/replicas")
    banner = page.locator(".failover-banner")
    confirm(page, "Switch off")
    expect(banner).to_contain_text("An administrator can switch it on.")
    page.locator(".failover-header").get_by_role("link", name="Settings").click()
    expect(page.locator(".failover-settings")).to_contain_text("set by admin@example.org")
    confirm(page, "Switch on")
    expect(banner).to_be_empty()
    daemon.set_unreachable("n2")
    daemon.send("DELETE", "/v1/membership/members/n2", {"lost": True})
    confirm(page, "Switch off")
    expect(banner).to_contain_text("The third can be a witness")
    daemon.delete_vm(ON_N3)
    for node in ("n1", "n3"):
        daemon.run(ReportReplicaRemoved(vm=ON_N3, node=node_id(node)), node)
    expect(banner).to_be_empty()


def test_without_a_quorum_a_frozen_vm_is_shown_and_no_count_is_zero(open_page: Any, daemon: Any) -> None:
    protect(daemon, ON_N1, "n2")
    page = open_page("#/replicas")
    counts = page.locator(".list > .views .tab")
    total, unprotected = len(daemon.items("/v1/vms")), len(running_without_standby(daemon))
    expect(counts).to_have_text([re.compile(rf"\D{count}$") for count in (total, unprotected, 0)])
    daemon.set_unreachable("n2", "n3")
    expect(counts).to_have_text([re.compile(f"{count}$") for count in (total, "–", "–")])
    daemon.freeze(ON_N1)
    expect(line(page, ON_N1)).to_contain_text("Frozen")
    expect(counts.nth(1)).to_contain_text("1+")
    expect(page.locator('.sidebar [data-place="overview"] .end.fault')).to_be_visible()


def test_viewer_sees_which_vms_would_restart_until_connection_is_lost(open_page: Any, daemon: Any) -> None:
    large = add_vm(daemon.engine, 48, "n2", memory_bytes=10 * GIB)
    protect(daemon, large, "n1")
    take_memory_of_n1(daemon, leave_gb=8)
    page = open_page("#/replicas", user="viewer")
    page.get_by_role("link", name=f"Not protected: {len(running_without_standby(daemon)) + 1}").click()
    expect(line(page, ON_N3)).to_have_count(0)
    page.locator(".list input[type=search]").fill(daemon.send("GET", f"/v1/vms/{large}")["name"])
    line(page, large).click()
    expect(page.locator(".failover")).to_contain_text("n1 lacks 2 GiB of memory")
    expect(page.locator(".failover button, .failover-header button")).to_have_count(0)
    page.goto(f"{daemon.url}#/replicas/{ON_N3}")
    expect(page.locator(".failover")).to_contain_text(
        "on n1 about 1.5 s after a failure, and get its network after 6 s"
    )
    daemon.cut(True)
    expect(page.locator(".counts")).to_have_text("The current protection is not known.")


@pytest.mark.parametrize(("locale", "text"), [("en-US", "n1 does not have the VM's UEFI"), ("tr-TR", "henüz n1")])
def test_page_of_vm_says_that_standby_lacks_uefi_variables(open_page: Any, daemon: Any, locale: str, text: str) -> None:
    vm = add_vm(daemon.engine, 48, "n3", firmware="uefi")
    protect(daemon, vm, "n1")
    page = open_page(f"#/machines/{vm}/protection", locale=locale)
    expect(page.locator(".failover .facts")).to_contain_text(text)
    daemon.run(ReportUefiVariables(vm=vm, node=node_id("n3"), generation=daemon.generation(vm), digest="0" * 64), "n3")
    expect(page.locator(".failover .facts")).not_to_contain_text("UEFI")


def test_failover_of_vm_is_changed_on_its_page(open_page: Any, daemon: Any, sent: SentRequests) -> None:
    page = open_page(f"#/machines/{ON_N3}/protection")
    for action, verb in (("Pause failover", "pause"), ("Resume failover", "resume"), ("End hold", "unflap")):
        if verb == "unflap":
            daemon.run(ReportHaSettings(node=node_id("n1"), policy=Policy(flap_threshold=1)))
            fail_over(daemon, ON_N3)
        confirm(page, action)
        assert sent.last() == ("POST", f"/v1/vms/{ON_N3}/ha/{verb}", {})
        page.locator(".toast button").evaluate_all("(buttons) => buttons.forEach((button) => button.click())")
    page.get_by_role("button", name="Set priority…").click()
    page.get_by_role("spinbutton").fill("")
    page.keyboard.press("Enter")
    expect(page.get_by_role("alertdialog")).to_contain_text("Enter a whole number")
    page.get_by_role("spinbutton").fill("10")
    page.keyboard.press("Enter")
    expect(page.get_by_role("alertdialog")).to_have_count(0)
    assert sent.last() == ("POST", f"/v1/vms/{ON_N3}/ha/priority", {"priority": 10})


def test_failback_is_set_and_started_on_the_page_of_a_vm(open_page: Any, daemon: Any, sent: SentRequests) -> None:
    page = open_page(f"#/machines/{ON_N3}/protection")
    confirm(page, "Turn failback on")
    assert sent.last() == ("POST", f"/v1/vms/{ON_N3}/ha/priority", {"failback": True})
    expect(page.get_by_role("button", name="Fail back…")).to_have_count(0)
    fail_over(daemon, ON_N3)
    expect(page.locator(".failover .facts")).to_contain_text("Former noden3FailbackAutomatic")
    confirm(page, "Fail back")
    assert sent.last() == ("POST", "/v1/nodes/n3/failback", {})
    confirm(page, "Turn failback off")
    assert sent.last() == ("POST", f"/v1/vms/{ON_N3}/ha/priority", {"failback": False})


def test_decisions_are_turkish_sentences_and_timeline_follows_failover(open_page: Any, daemon: Any) -> None:
    def at(ms: int) -> None:
        """Stop the log's clock at this time after the last contact."""
        daemon.engine.fixed_ms = contact_ms + ms

    vm = add_vm(daemon.engine, 48, "n3", name=f"{MARKUP}2")
    protect(daemon, vm, "n1")
    page = open_page("#/replicas", locale="tr-TR")
    contact_ms = int(time.time() * 1000)
    at(6200)
    daemon.set_unreachable("n3")
    assert decide(daemon, vm, rule="", connected=True, silent_ms=6200) == "none"
    at(20_040)
    assert decide(daemon, vm, rule="", silent_ms=20_040) == "failover"
    page.get_by_role("link", name="Kararlar").click()
    expect(page.locator(".decisions p")).to_contain_text([f"{MARKUP}2: n3 arızalandı", "diskleri hâlâ bağlı"])
    expect(page.locator(".took")).to_have_text(["6,2 sn", "13,8 sn"])
    at(20_102)
    daemon.report_copy(vm, "n1", connection="connecting")
    at(20_509)
    daemon.report(vm)
    expect(page.locator(".took")).to_have_text(["6,2 sn", "13,8 sn", "62 ms", "407 ms"])
    expect(page.locator(".timeline header")).to_contain_text("20,5 sn")

    daemon.set_unreachable()
    contact_ms += 21_000
    at(850)
    assert decide(daemon, ON_N3) == "failover"
    at(930)
    daemon.report_copy(ON_N3, "n1", connection="connecting")
    at(1100)
    daemon.report(ON_N3)
    at(6000)
    daemon.run(ReportNetworkOpen(vm=ON_N3, node=node_id("n1")))
    expect(page.locator(".took")).to_have_text(["850 ms", "0 ms", "80 ms", "170 ms", "4,9 sn"])
    expect(page.locator(".timeline li").last).to_contain_text("Ağ açık")


def test_vm_whose_own_copy_has_failed_is_degraded_and_its_copy_can_be_attached(
    open_page: Any, daemon: Any, sent: SentRequests
) -> None:
    daemon.report_copy(ON_N3, "n3", disk="missing", problem_code="replica-detached", problem="an error")
    daemon.report_copy(ON_N3, "n1", peer_disk="missing")
    page = open_page(f"#/replicas/{ON_N3}")
    expect(line(page, ON_N3)).to_contain_text("Degraded")
    expect(page.locator("section.failover")).to_contain_text("do not switch n1 off. Would restart on n1")
    expect(page.locator("section.replicas")).to_contain_text("The disk below the copy on n3 has had an error")
    expect(page.locator("section.replicas button")).to_have_text(["Attach the copy again…"])
    page.get_by_role("button", name="Attach the copy again…").click()
    page.get_by_role("alertdialog").get_by_role("button", name="Attach the copy").click()
    expect(page.get_by_role("alertdialog")).to_have_count(0)
    assert sent.last() == ("POST", "/v1/replicas/reconnect", {"vm": ON_N3})


def test_older_decisions_are_loaded_on_request(open_page: Any, daemon: Any) -> None:
    for _ in range(230):  # a decision is recorded once for each time that the node is unreachable
        daemon.engine.shift_ms += 1
        daemon.set_unreachable("n3")
        decide(daemon, ON_N3, rule="", connected=True)
        daemon.set_unreachable()
    page = open_page("#/replicas")
    page.get_by_role("link", name="Decisions").click()
    expect(page.locator(".decisions li")).to_have_count(200)
    page.get_by_role("button", name="Load older").click()
    expect(page.locator(".decisions li")).to_have_count(230)
    expect(page.get_by_role("button", name="Load older")).to_have_count(0)


def test_time_until_a_host_counts_as_failed_is_shown_with_its_gap_and_changed(
    open_page: Any, daemon: Any, sent: SentRequests
) -> None:
    page = open_page("#/replicas")
    page.locator(".failover-header").get_by_role("link", name="Settings").click()
    expect(page.locator(".detection")).to_contain_text("A host counts as failed after 0.8 s of silence.")
    daemon.run(ReportNetworkGap(node=node_id("n1"), silent_node=node_id("n3"), gap_ms=2000))
    expect(page.locator(".detection")).to_contain_text("A host counts as failed after 4 s of silence.")
    expect(page.locator(".detection")).to_contain_text("because node n3 did not answer for 2 s")
    page.get_by_role("button", name="Change detection time…").click()
    dialog = page.get_by_role("alertdialog")
    expect(dialog).to_contain_text("its VMs restart on other nodes")
    expect(dialog).to_contain_text("A host counts as failed after 4 s of silence.")
    expect(dialog.locator("option[value=off]")).to_have_text("20 s: no fast failover")
    dialog.get_by_label("Silence of a host").select_option("5s")
    dialog.get_by_role("button", name="Set the time").click()
    expect(dialog).to_have_count(0)
    assert sent.last() == ("POST", "/v1/ha/arm", {"dead_after": "5s"})


def test_running_vms_without_replicated_disks_count_as_not_protected(open_page: Any, daemon: Any) -> None:
    others = running_without_standby(daemon)
    assert {vm["id"] for vm in daemon.items("/v1/vms") if vm["state"] == "running"} - others == {ON_N3}
    expect(open_page("#/replicas").locator(".counts b")).to_have_text(
        ["Protected VMs: 1", f"Not protected: {len(others)}"]
    )


def test_overview_names_recent_failovers_and_unprotected_vms(open_page: Any, daemon: Any) -> None:
    for number, (name, hours) in enumerate((("long-ago", 0), ("web", 23), (f"{MARKUP}2", 2))):
        daemon.engine.shift_ms += hours * 3_600_000
        daemon.send_heartbeats()
        vm = add_vm(daemon.engine, 48 + number, "n3", name=name)
        protect(daemon, vm, "n1")
        fail_over(daemon, vm)
    take_memory_of_n1(daemon, leave_gb=4)
    page = open_page("#/nodes")
    page.clock.set_system_time(daemon.engine.now_ms / 1000)
    page.evaluate("location.hash = '#/overview'")
    lines = page.locator(".attention-list li")
    expect(lines.filter(has_text="is not protected")).to_contain_text("n1 lacks 2 GiB of memory")
    expect(lines.filter(has_text="failed over").locator("b")).to_have_text(
        f"2 VMs have failed over from n3: {MARKUP}2, web"
    )
    page.get_by_role("link", name="Show timeline").click()
    expect(page.locator(".timeline h2")).to_contain_text(MARKUP)
