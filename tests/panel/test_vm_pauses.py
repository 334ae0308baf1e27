"""The panel pauses, resumes and hibernates a VM of a real daemon, and asks before it discards saved memory."""

from __future__ import annotations

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.panel.test_real_daemon import node, sign_in_first_time  # noqa: F401 - a fixture
from tests.support.crash_cases import create_vm
from tests.support.node_processes import Node

pytestmark = [pytest.mark.web, pytest.mark.soak]


def choose(page: Page, item: str, button: str) -> None:
    page.get_by_role("button", name="More for web").click()
    page.get_by_role("menuitem", name=item).click()
    page.get_by_role("button", name=button, exact=True).click()


def test_vm_is_paused_and_hibernated_and_a_change_asks_for_the_memory(chromium: Browser, node: Node) -> None:  # noqa: F811
    vm = create_vm(node, name="web")["vm"]
    page = chromium.new_context(ignore_https_errors=True, locale="en-US").new_page()
    sign_in_first_time(page, node.root)
    page.goto(f"{page.url.partition('#')[0]}#/machines/{vm}")
    state = page.locator("h1 .badge")
    expect(state).to_have_text("Running")
    choose(page, "Pause…", "Pause web")
    expect(state).to_have_text("Paused")
    page.get_by_role("button", name="Resume", exact=True).click()
    expect(state).to_have_text("Running")
    choose(page, "Hibernate…", "Hibernate web")
    expect(state).to_have_text("Hibernated")

    module = "import(new URL('http.js', document.querySelector('script[type=module]').src))"
    change = f"{module}.then((http) => http.send('POST', '/v1/vms/{vm}/settings', {{vcpu: 2}}))"
    ask = f"() => {{ window.changed = {change}.then(() => 'done', (problem) => problem.code); }}"
    for button, result, shown in (("Cancel", "vm-hibernated", "Hibernated"), ("Discard memory and", "done", "Stopped")):
        page.evaluate(ask)
        page.get_by_role("alertdialog").get_by_role("button", name=button).click()
        assert page.evaluate("() => window.changed") == result
        expect(state).to_have_text(shown)
    assert node.call("GET", f"/v1/vms/{vm}")["vcpu"] == 2
    page.context.close()
