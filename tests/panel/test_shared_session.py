"""One sign-in for all tabs of a browser, in the panel of a real node."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.integration.test_center import promote_center
from tests.support.node_processes import Node
from tests.support.panel_sessions import PASSWORD, add_users, expect_toast, panel_sessions, press, submit
from tests.support.ports import free_port

pytestmark = pytest.mark.web
SIGN_IN = "[name=username]"
# Chromium without a window treats each tab as visible.
SET_HIDDEN = """(value) => {
  Object.defineProperty(document, "hidden", { value, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    root = tmp_path_factory.mktemp("tabs")
    with Node(root, GIRGINOSVM_ADDRESS="127.0.0.1", GIRGINOSVM_RAFT_PORT=str(free_port())) as node:
        add_users(node.ready())
        yield node


@pytest.fixture
def open_panel(chromium, node):
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def new_tab(context, port, address=""):
    page = context.new_page()
    page.goto(f"https://127.0.0.1:{port}/{address}")
    return page


def test_tabs_share_one_session_until_one_of_them_signs_out(open_panel, node):
    first = open_panel("#/settings", "viewer")
    second = new_tab(first.context, node.port, "#/settings")
    press(second, "Change password")
    assert node.call("GET", "/v1/users/viewer@example.org")["sessions"] == 1

    first.locator(".account").click()
    first.get_by_role("menuitem", name="Sign out").click()
    expect(second.locator(SIGN_IN)).to_be_visible()
    expect(second.locator("dialog")).to_have_count(0)
    node.wait_for("/v1/users/viewer@example.org", lambda user: user["sessions"] == 0)

    second.fill(SIGN_IN, "admin@example.org")
    second.fill("[name=password]", PASSWORD)
    second.keyboard.press("Enter")
    expect(first.locator(".facts").first).to_contain_text("admin@example.org")


def test_session_reaches_no_other_port_and_ends_with_the_last_tab(open_panel, node):
    port = free_port()
    promote_center(node, {"bind": f"127.0.0.1:{port}", "public_url": f"https://127.0.0.1:{port}"})
    page = open_panel("#/settings")
    context = page.context
    other_port = new_tab(context, port)
    expect(other_port.locator(SIGN_IN)).to_be_visible()
    assert context.cookies() == []
    assert page.evaluate("({...localStorage})") == {}
    page.close()
    expect(new_tab(context, node.port).locator(SIGN_IN)).to_be_visible()
    expect(other_port.locator(SIGN_IN)).to_be_visible()


def test_other_tabs_stay_signed_in_after_a_new_password(open_panel, node):
    first = open_panel("#/settings", "operator")
    second = new_tab(first.context, node.port, "#/plans")
    second.wait_for_selector(".plan-line")
    press(first, "Change password")
    submit(first, current=PASSWORD, fresh="a password of my own")
    expect_toast(first, "Password changed")
    second.get_by_role("link", name="Settings").click()
    expect(second.get_by_text("this session")).to_be_visible()


def test_hidden_tab_leaves_its_connection_to_the_others_and_catches_up(open_panel, node):
    page = open_panel("#/plans")
    page.wait_for_selector(".plan-line")
    expect(page.locator(".sidebar > .panel-info b")).not_to_be_empty()  # the stream is open
    with page.expect_event("requestfailed", lambda request: request.url.endswith("/v1/events/stream")):
        page.evaluate(SET_HIDDEN, True)
    node.call("POST", "/v1/plans", {"name": "meanwhile", "vcpu": 1, "memory_mb": 512})
    page.evaluate(SET_HIDDEN, False)
    expect(page.get_by_text("meanwhile")).to_be_visible()
    expect(page.locator(".banners")).to_have_text("")
