"""The page of an incident in the states that are hard to cause on real nodes."""

from __future__ import annotations

import re
import time
from typing import Any

import pytest
from playwright.sync_api import expect

from tests.support.accessibility import check
from tests.support.node_records import add_pool
from tests.support.sample_cluster import add_vm, node_id

pytestmark = pytest.mark.web
SLOW_ANSWER_S = 0.4


@pytest.fixture
def vm_count() -> int:
    return 0


def cause_incident(daemon: Any) -> None:
    """Lose a node with a protected VM and one without any copy, and a pool on another node."""
    mail = add_vm(daemon.engine, 0, "n3", name="mail")
    add_vm(daemon.engine, 1, "n3", name="web")
    paused = add_vm(daemon.engine, 2, "n2", name="db")
    daemon.replicate(mail, "n1")
    daemon.protect(mail)
    daemon.set_unreachable("n3")
    daemon.context.open_probes = None  # its host answers no probe
    daemon.report_copy(mail, "n1", connection="connecting")
    add_pool(daemon.engine, node_id("n2"), problem="it is not mounted", problem_code="pool-unavailable")
    daemon.report(paused, "paused")


@pytest.mark.parametrize(
    ("width", "scheme", "locale", "texts"),
    [
        (1440, "dark", "tr-TR", ("havuzunu onarın", "^web sanal makinesinin ne yedeği .* var\\.Sunucusunu onarın")),
        (390, "light", "en-US", ("Repair its storage pool", "^VM web has no backup, .* disks\\.Repair its host")),
    ],
)
def test_lost_pool_waiting_failover_and_refused_recovery_are_explained(
    open_page: Any, daemon: Any, width: int, scheme: str, locale: str, texts: tuple[str, ...]
) -> None:
    cause_incident(daemon)
    page = open_page("#/nodes", width=width, scheme=scheme, locale=locale)
    page.evaluate("location.hash = '#/incident'")
    expect(page.locator(".entry-line[data-state=down] .advice")).to_contain_text(texts[0])
    violations = check(page, f"incident-pool-{width}")
    page.locator(".page-notes button.primary").click()
    expect(page.locator("[data-way=none] .grow")).to_contain_text(re.compile(texts[1]))
    assert violations + check(page, f"incident-refusal-{width}") == []


@pytest.mark.parametrize("address", ["#/incident", "#/nodes"])
def test_slow_node_is_asked_less_often(open_page: Any, daemon: Any, address: str) -> None:
    page, times = open_page("#/storage"), []

    def answer_slowly(route: Any) -> None:
        times.append(time.monotonic())
        time.sleep(SLOW_ANSWER_S)
        route.continue_()

    limit = 100 if address == "#/incident" else 0
    page.route(f"**/v1/incident?limit={limit}", answer_slowly)
    cause_incident(daemon)
    page.evaluate("(address) => (location.hash = address)", address)
    while len(times) < 2:
        page.wait_for_event("response", lambda reply: reply.url.endswith(f"incident?limit={limit}"), timeout=70_000)
    assert times[1] - times[0] >= 10 * SLOW_ANSWER_S


def test_narrow_dialog_cuts_no_vm_off(open_page: Any, daemon: Any) -> None:
    for number in range(3, 7):
        add_vm(daemon.engine, number, "n3", name=f"web{number}")
    cause_incident(daemon)
    page = open_page("#/nodes", width=390, locale="tr-TR")
    page.evaluate("location.hash = '#/incident'")
    page.locator(".page-notes button.primary").click()
    expect(page.locator(".recovery-plan [data-way]")).to_have_count(6)
    assert page.locator(".recovery-plan").evaluate("list => list.scrollHeight - list.clientHeight") == 0
