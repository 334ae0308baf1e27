"""Updates in the panel of real nodes on fake hosts, which restart as the next release."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from girginosvm import __version__
from tests.integration.test_update import Mirror, hold_at_restart, host_of, install, mirror, publisher, restart_as
from tests.integration.test_upgrade import NEXT_RELEASE
from tests.panel.test_alerts import BROKEN, plug
from tests.support.accessibility import LOOKS, check
from tests.support.next_release import LEVEL, RELEASE
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import Node
from tests.support.panel_sessions import MARKUP, OpenPanel, add_users, panel_sessions, press, send_dialog, submit
from tests.support.releases import Publisher

pytestmark = pytest.mark.web
__all__ = ["mirror", "publisher"]


@pytest.fixture
def nodes(start_node: StartNode, publisher: Publisher, request: pytest.FixtureRequest) -> dict[str, Node]:
    """One node, unless the test asks for more. Each stays at the step "restart" of its turn."""
    nodes = start_voters(start_node, getattr(request, "param", 1))
    install(nodes, publisher)
    add_users(nodes["n1"])
    return nodes


@pytest.fixture
def open_panel(chromium: Browser, nodes: dict[str, Node]) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, nodes["n1"], preloads=True) as sign_in:
        yield sign_in


def note_of(page: Page) -> Locator:
    return page.locator(".updates [role=status] > .status-note")


def upload(page: Page, bundle: Path) -> None:
    press(page, "Upload bundle…")
    page.set_input_files("dialog [type=file]", bundle)
    send_dialog(page)


def test_update_from_a_mirror_survives_the_restart_of_the_serving_node(
    open_panel: OpenPanel, nodes: dict[str, Node], publisher: Publisher, mirror: Mirror
) -> None:
    node, page = nodes["n1"], open_panel("#/updates")
    other_tab = open_panel("#/overview", "viewer")
    expect(page.locator("main")).to_contain_text(re.compile(f"Installed{__version__}.*None is set"))
    press(page, "Set mirror…")
    send_dialog(page, url=MARKUP)
    expect(page.locator("#e-url")).to_contain_text("is not an http(s) URL")
    submit(page, url=mirror.url)
    press(page, "Check for updates")
    expect(page.locator(".entry-line .form-error")).to_contain_text("404")
    publisher.write_list()
    press(page, "Check for updates")
    expect(page.locator("main")).to_contain_text("No newer release")
    publisher.bundle(RELEASE)
    publisher.write_list()
    press(page, "Check for updates")
    press(page, f"Update… {RELEASE}")
    expect(page.locator(".dry-run")).to_contain_text(re.compile(f"passed.*n1 leader.*{RELEASE}.*changes pause"))
    assert node.call("GET", "/v1/update")["state"] == "none"
    assert check(page, "updates-dry-run") == []
    submit(page)

    expect(page.locator(".update-nodes")).to_contain_text(re.compile("Updating.*Restarting"))
    page.evaluate("window.isOldPage = true")
    page.route("**/v1/**", lambda route: route.abort())  # keeps the node away until the page has been looked at
    restart_as(node, NEXT_RELEASE)
    expect(page.locator("main")).to_contain_text("n1, which serves this page, does not answer")
    expect(page.locator(".update-nodes")).to_contain_text("Updating")
    page.unroute("**/v1/**")
    page.wait_for_function("() => !window.isOldPage", timeout=60_000)
    expect(note_of(page)).to_contain_text(re.compile(f"{RELEASE} is installed.*Until .* a rollback to {__version__}"))
    expect(page.locator(".upgraded")).to_have_count(0)
    expect(other_tab.locator(".upgraded")).to_contain_text(f"n1 now runs release {RELEASE}")
    assert check(other_tab, "updates-banner") + check(page, "updates-installed") == []

    press(page, "Confirm…")
    submit(page)
    expect(note_of(page)).to_contain_text("is confirmed")
    expect(note_of(page).get_by_role("button")).to_have_count(0)
    expect(page.locator("main")).to_contain_text(f"level {LEVEL}")


@pytest.mark.parametrize("nodes", [3], indirect=True)
@pytest.mark.soak
def test_uploaded_update_stops_is_resumed_and_rolled_back(
    open_panel: OpenPanel, nodes: dict[str, Node], publisher: Publisher, tmp_path: Path
) -> None:
    def set_fault(reason: str) -> None:
        for node in nodes.values():
            with host_of(node).edit("releases") as section:
                section["check_fails"] = reason

    page = open_panel("#/updates")
    upload(page, Publisher(tmp_path / "stranger").bundle(RELEASE))
    expect(page.locator("dialog .form-error")).to_contain_text("is signed with the unknown key")
    page.keyboard.press("Escape")
    upload(page, publisher.bundle("0.0.1"))
    expect(page.locator("dialog")).to_contain_text("is older than the installed release")
    expect(page.locator("dialog [type=submit]")).to_be_disabled()
    page.keyboard.press("Escape")

    set_fault(MARKUP)
    upload(page, publisher.bundle(RELEASE))
    expect(page.locator(".dry-run li")).to_have_count(3)
    submit(page)
    expect(note_of(page)).to_contain_text(re.compile(f"has stopped.*{MARKUP}"))
    expect(note_of(page).get_by_role("button")).to_have_text(["Resume…", "Roll back…", "Abandon…"])
    viewer = open_panel("#/updates", "viewer")
    expect(note_of(viewer)).to_contain_text("has stopped")
    expect(viewer.locator("main button")).to_have_count(0)
    narrow = open_panel("#/updates", look=LOOKS[1])
    expect(note_of(narrow)).to_be_visible()
    assert check(page, "updates-stopped-1440") + check(narrow, "updates-stopped-390") == []

    expect(page.locator(".update-nodes .state")).to_have_text([re.compile("Failed|Has not checked")] * 3)
    set_fault("")
    press(page, "Resume…")
    submit(page)
    states = page.locator(".update-nodes .entry-line")
    expect(states.filter(has_text="Restarting")).to_have_count(1)
    expect(states.filter(has_text="Waiting for its turn")).to_have_count(2)
    assert check(page, "updates-running-1440") + check(narrow, "updates-running-390") == []
    press(page, "Roll back…")
    submit(page)
    for node in nodes.values():
        with host_of(node).edit("releases") as section:
            section["unhealthy"] = "it does not start"
        hold_at_restart(node, holds=False)
    expect(note_of(page)).to_contain_text(f"was rolled back to {__version__}")


def test_forced_update_stops_and_is_abandoned(
    open_panel: OpenPanel, nodes: dict[str, Node], publisher: Publisher
) -> None:
    plug(nodes["n1"], "sda", "FAKE0001", BROKEN)
    nodes["n1"].call("GET", "/v1/storage/health")
    page = open_panel("#/updates")
    upload(page, publisher.bundle(RELEASE, selftest_fails=True))
    expect(page.locator("dialog")).to_contain_text("doctor has critical findings")
    expect(page.locator("dialog [type=submit]")).to_be_disabled()
    page.get_by_label("Continue although").check()
    expect(page.locator(".dry-run")).to_contain_text("has passed")
    submit(page)
    expect(note_of(page)).to_contain_text("the selftest fails")
    expect(page.get_by_role("button", name="Upload bundle…")).to_have_count(0)
    press(page, "Abandon…")
    submit(page)
    expect(note_of(page)).to_contain_text("was abandoned")
    expect(page.get_by_role("button", name="Upload bundle…")).to_be_visible()
