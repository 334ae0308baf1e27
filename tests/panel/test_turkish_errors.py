"""The errors of a real daemon are shown in Turkish, with their values and their hint."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, Route, expect

from tests.support.browser_contexts import new_context
from tests.support.node_processes import Node

pytestmark = pytest.mark.web

USER = {"email": "admin@example.org", "password": "a password of my own"}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("errors")) as node:
        network = {"name": "first", "bridge": "br-first", "kind": "routed", "cidr": "203.0.113.0/24"}
        node.ready().call("POST", "/v1/networks", network)
        node.call("POST", "/v1/users", {**USER, "role": "admin", "must_change": False})
        yield node


@pytest.fixture
def page(chromium: Browser, node: Node) -> Iterator[Page]:
    """The form for a network that overlaps the first one. Nothing is preloaded: some pages load the errors' texts."""
    with new_context(
        chromium, base_url=f"https://127.0.0.1:{node.port}/", ignore_https_errors=True, locale="tr-TR"
    ) as context:
        page = context.new_page()
        page.goto("/")
        page.fill("[name=username]", USER["email"])
        page.fill("[name=password]", USER["password"])
        page.keyboard.press("Enter")
        page.wait_for_selector(".app")
        page.goto("#/network/new?name=second&bridge=br-second&kind=routed&cidr=203.0.113.8/29")
        page.wait_for_selector("#f-cidr")
        yield page


def submit(page: Page) -> None:
    page.locator("main button[type=submit]").click()


def test_detail_hint_and_field_error_are_turkish(page: Page) -> None:
    loaded = page.evaluate("performance.getEntriesByType('resource').map((entry) => entry.name).join()")
    assert "tr_problems.js" in loaded
    assert "tr_errors.js" not in loaded
    submit(page)
    expect(page.get_by_role("alert")).to_contain_text(
        "203.0.113.8/29, first ağının 203.0.113.0/24 aralığıyla çakışıyor. girginosvm net list tüm ağları gösterir"
    )
    page.screenshot(path="tests/panel/shots/turkish-error.png")

    page.fill("#f-cidr", "<b>x</b>")
    submit(page)
    expect(page.locator("#e-cidr")).to_contain_text("'<b>x</b>' bir IPv4 ağı değil")
    expect(page.locator("#e-cidr b")).to_have_count(0)


def test_detail_of_a_newer_release_stays_english(page: Page) -> None:
    def reword(route: Route) -> None:
        answer = route.fetch()
        problem = answer.json()
        problem["detail_said"]["code"] += " now"
        route.fulfill(response=answer, json=problem)

    page.route("**/v1/networks", reword)
    submit(page)
    expect(page.get_by_role("alert")).to_contain_text(
        "203.0.113.8/29 overlaps 203.0.113.0/24 of network first. girginosvm net list tüm ağları gösterir"
    )


def test_error_stays_english_if_its_translations_cannot_be_loaded(page: Page) -> None:
    page.route("**/tr_errors.js", lambda route: route.abort())
    submit(page)
    expect(page.get_by_role("alert")).to_contain_text("of network first. girginosvm net list shows all networks")
