"""The page of an incident in the states that are hard to cause on real nodes. An engine computes the answers."""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Iterator
from typing import Any

import msgspec
import pytest
from playwright.sync_api import expect

from girginosvm.features.backup.recovery.queries import foresee_node
from girginosvm.features.backup.recovery.records import RecoveryRequest
from tests.support.accessibility import check
from tests.support.feature_engine import Engine
from tests.support.forty_vms import daemon, healthy_cluster
from tests.support.incident_records import incident_of, lose
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import add_pool
from tests.support.replica_records import create_members, protect, report_copy, report_vm, run_vm

__all__ = ["daemon", "healthy_cluster"]
pytestmark = pytest.mark.web
SLOW_ANSWER_S = 0.4


@pytest.fixture(scope="module")
def answers() -> Iterator[dict[str, Any]]:
    """A lost node with a protected VM and one without any copy, and a lost pool on another node."""
    with contextlib.closing(Engine()) as engine:
        create_members(engine)
        mail, _, paused = run_vm(engine, "mail"), run_vm(engine, "web"), run_vm(engine, "db", node=THIRD)
        protect(engine, mail)
        lose(engine)
        report_copy(engine, mail, SECOND, connection="connecting")
        add_pool(engine, THIRD, problem="it is not mounted", problem_code="pool-unavailable")
        report_vm(engine, paused, "paused")
        plans = foresee_node(engine.reader, FIRST, RecoveryRequest(), engine.now_ms)
        yield msgspec.json.decode(msgspec.json.encode({"incident": incident_of(engine), "plans": {"items": plans}}))


@pytest.mark.parametrize(
    ("width", "scheme", "locale", "texts"),
    [
        (1440, "dark", "tr-TR", ("havuzunu onarın", "^web sanal makinesinin ne yedeği .* var\\.Sunucusunu onarın")),
        (390, "light", "en-US", ("Repair its storage pool", "^VM web has no backup, .* disks\\.Repair its host")),
    ],
)
def test_lost_pool_waiting_failover_and_refused_recovery_are_explained(
    open_page: Any, answers: dict[str, Any], width: int, scheme: str, locale: str, texts: tuple[str, ...]
) -> None:
    page = open_page("#/nodes", width=width, scheme=scheme, locale=locale)
    page.route("**/v1/incident?*", lambda route: route.fulfill(json=answers["incident"]))
    page.route("**/v1/nodes/*/recover?*", lambda route: route.fulfill(json=answers["plans"]))
    page.route("**/v1/nodes/*/recover", lambda route: route.fulfill(json=answers["plans"]))
    page.evaluate("location.hash = '#/incident'")
    expect(page.locator(".entry-line[data-state=down] .advice")).to_contain_text(texts[0])
    violations = check(page, f"incident-pool-{width}")
    page.locator(".page-notes button.primary").click()
    expect(page.locator("[data-way=none] .grow")).to_contain_text(re.compile(texts[1]))
    assert violations + check(page, f"incident-refusal-{width}") == []


@pytest.mark.parametrize("address", ["#/incident", "#/nodes"])
def test_slow_node_is_asked_less_often(open_page: Any, daemon: Any, answers: dict[str, Any], address: str) -> None:
    page, times = open_page("#/machines"), []

    def answer_slowly(route: Any) -> None:
        times.append(time.monotonic())
        time.sleep(SLOW_ANSWER_S)
        route.fulfill(json=answers["incident"])

    limit = 100 if address == "#/incident" else 0
    page.route("**/v1/incident?*", lambda route: route.fulfill(json=answers["incident"]))
    page.route(f"**/v1/incident?limit={limit}", answer_slowly)
    page.evaluate("(address) => (location.hash = address)", address)
    daemon.fake.unreachable = {"n3"}
    try:
        while len(times) < 2:
            page.wait_for_event("response", lambda reply: reply.url.endswith(f"incident?limit={limit}"), timeout=70_000)
    finally:
        daemon.fake.unreachable = set()
    assert times[1] - times[0] >= 10 * SLOW_ANSWER_S


def test_narrow_dialog_cuts_no_vm_off(open_page: Any, answers: dict[str, Any]) -> None:
    page = open_page("#/nodes", width=390, locale="tr-TR")
    page.route("**/v1/incident?*", lambda route: route.fulfill(json=answers["incident"]))
    plans = {"items": answers["plans"]["items"] * 3}
    page.route(re.compile(r"/v1/nodes/.*/recover"), lambda route: route.fulfill(json=plans))
    page.evaluate("location.hash = '#/incident'")
    page.locator(".page-notes button.primary").click()
    assert page.locator(".recovery-plan").evaluate("list => list.scrollHeight - list.clientHeight") == 0
