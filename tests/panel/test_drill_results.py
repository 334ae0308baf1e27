"""The page of a replicated VM shows the results of its drills, and starts and schedules them."""

from __future__ import annotations

import msgspec
import pytest
from playwright.sync_api import expect

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.ha.drill.proof_responses import Proof
from tests.panel.test_failover import one_protected_vm
from tests.panel.test_replicas import ON_N3
from tests.support.fake_daemon_failover import NOW, protection_row
from tests.support.forty_vms import daemon, healthy_cluster

__all__ = ["daemon", "healthy_cluster", "one_protected_vm"]
pytestmark = pytest.mark.web


def submit(page, path):
    """Returns the body of the request."""
    with page.expect_request(lambda request: request.method == "POST" and request.url.endswith(path)) as sent:
        page.locator("dialog .btn.primary").click()
    expect(page.locator("dialog")).to_have_count(0)
    return sent.value.post_data_json


def test_results_are_shown_and_a_drill_is_scheduled_and_started(open_page, daemon):
    why = phrase("the copies differ in {size}", size="4 KiB")
    proofs = [
        Proof(depth="boot", passed_at=NOW),
        Proof(depth="compare", passed_at=NOW, failed_at=NOW, problem=why.text, message=why),
    ]
    row = protection_row(daemon.fake.rows["vms"][ON_N3], "n1", "protected")
    page = open_page(f"#/machines/{ON_N3}")
    daemon.put("protections", "drill_result", row | {"proofs": msgspec.to_builtins(proofs)})
    for text in ("Failover checkNot tested yet", "Trial bootPassed", "Copy comparisonFailed", why.text):
        expect(page.locator(".failover .facts")).to_contain_text(text)
    page.route("**/drills", lambda route: route.fulfill(json={"vm": ON_N3, "operation": ""}))
    page.route("**/schedules*", lambda route: route.fulfill(json={"items": [], "next_at": NOW}))
    page.get_by_role("button", name="Run drill…").click()
    page.select_option("#f-depth", "switch")
    assert submit(page, "/drills") == {"depth": "switch"}
    page.goto(f"{daemon.url}#/machines/{ON_N3}/schedules")
    page.get_by_role("button", name="Add schedule…").click()
    page.select_option("#f-action", "drill")
    page.select_option("#f-depth", "boot")
    assert submit(page, "/schedules") == {"action": "drill", "cron": "0 3 * * *", "depth": "boot"}
