"""The page of a replicated VM shows the results of its drills, and starts and schedules them."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.ha.drill.commands import ReportDrill
from tests.panel.test_failover import one_protected_vm
from tests.panel.test_replicas import ON_N3
from tests.support.sample_cluster import node_id

__all__ = ["one_protected_vm"]
pytestmark = pytest.mark.web


def submit(page, path):
    """Returns the body of the request."""
    with page.expect_request(lambda request: request.method == "POST" and request.url.endswith(path)) as sent:
        page.locator("dialog .btn.primary").click()
    expect(page.locator("dialog")).to_have_count(0)
    return sent.value.post_data_json


def run_drill(daemon, depth, result, reason=None):
    daemon.post(f"/v1/vms/{ON_N3}/drills", depth=depth)
    drill = daemon.engine.rows("SELECT created_index FROM drill_run")[0]["created_index"]
    daemon.run(ReportDrill(vm=ON_N3, node=node_id("n1"), drill=drill, result=result, reason=reason))


def test_results_are_shown_and_a_drill_is_scheduled_and_started(open_page, daemon):
    why = phrase("the copies differ in {size}", size="4 KiB")
    page = open_page(f"#/machines/{ON_N3}/protection")
    run_drill(daemon, "boot", "passed")
    run_drill(daemon, "compare", "passed")
    run_drill(daemon, "compare", "failed", why)
    for text in ("Failover checkNot tested yet", "Trial bootPassed", "Copy comparisonFailed", why.text):
        expect(page.locator(".failover .facts")).to_contain_text(text)
    page.get_by_role("button", name="Run drill…").click()
    page.select_option("#f-depth", "switch")
    assert submit(page, "/drills") == {"depth": "switch"}
    page.get_by_role("button", name="Add schedule…").click()
    page.select_option("#f-action", "drill")
    page.select_option("#f-depth", "boot")
    assert submit(page, "/schedules") == {"action": "drill", "cron": "0 3 * * *", "depth": "boot"}
