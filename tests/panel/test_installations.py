"""The page that installs new hosts over SSH."""

from __future__ import annotations

from typing import Any

import pytest
from playwright.sync_api import expect

from girginosvm.core.errors import HostError
from tests.support.accessibility import UNPACKED_LOOK_PARAMS, check
from tests.support.imitated_ssh_hosts import FINGERPRINT, UNREACHABLE, ImitatedSshHosts
from tests.support.sent_requests import SentRequests

pytestmark = pytest.mark.web


FAILED = HostError(
    "install-failed",
    "the installer failed on 192.0.2.14 (exit code 1): /usr has 10 MB of free space; 3000 MB are required",
    hint="correct this on the host, then start the installation again: it continues where it stopped",
)


@pytest.fixture(autouse=True)
def hosts(daemon: Any, monkeypatch: pytest.MonkeyPatch) -> ImitatedSshHosts:
    return ImitatedSshHosts(daemon, monkeypatch)


def test_host_is_installed_after_its_key_is_confirmed(
    open_page: Any, hosts: ImitatedSshHosts, sent: SentRequests
) -> None:
    hosts.provide_installer()
    page = open_page("#/cluster")
    page.get_by_role("link", name="Add node…").click()
    page.get_by_label("Address").fill(UNREACHABLE)
    page.get_by_label("Password").fill("open sesame")
    page.get_by_role("button", name="Show host key").click()
    expect(page.get_by_role("alert").first).to_contain_text("No route to host")

    page.get_by_label("Address").fill("192.0.2.12")
    page.get_by_role("button", name="Show host key").click()
    expect(page.locator(".secret").first).to_contain_text(FINGERPRINT)
    page.get_by_label("Address").fill("192.0.2.13")  # the key was that of another host
    expect(page.locator(".secret")).to_have_count(0)
    page.keyboard.press("Enter")
    expect(page.locator(".secret").first).to_contain_text(FINGERPRINT)
    assert "open sesame" not in page.locator(".equivalents").inner_text()
    page.get_by_role("button", name="Keys match: install").click()
    expect(page.locator(".installation")).to_contain_text("192.0.2.13")
    expect(page.get_by_label("Password")).to_have_value("")
    assert [request.post_data_json for request in sent if request.url.endswith("/installations")] == [
        {"address": "192.0.2.13", "password": "open sesame", "host_key": FINGERPRINT}
    ]


def test_installations_are_live_and_survive_reload(open_page: Any, hosts: ImitatedSshHosts) -> None:
    hosts.provide_installer()
    hosts.install("192.0.2.12", "copy")
    page = open_page("#/cluster/install")
    line = page.locator(".installation")
    expect(line.locator("li").nth(2)).to_contain_text("Copy the installerin progress")
    page.reload()
    expect(line.locator("li").nth(2)).to_contain_text("in progress")
    hosts.end("192.0.2.12", "n4")
    expect(line.get_by_role("link", name="Open node n4")).to_be_visible()
    hosts.install("192.0.2.14", "install")
    hosts.end("192.0.2.14", FAILED)
    page.get_by_role("button", name="Try again").click()
    expect(page.get_by_label("Address")).to_have_value("192.0.2.14")
    expect(page.get_by_label("Password")).to_be_focused()


def test_viewer_cannot_install(open_page: Any) -> None:
    page = open_page("#/cluster", user="viewer")
    expect(page.get_by_role("link", name="Add node…")).to_have_count(0)
    page.goto(page.url.partition("#")[0] + "#/cluster/install")
    expect(page.locator(".empty")).to_be_visible()


@pytest.mark.parametrize(("width", "scheme", "locale"), UNPACKED_LOOK_PARAMS)
def test_page_is_accessible(open_page: Any, hosts: ImitatedSshHosts, width: int, scheme: str, locale: str) -> None:
    page = open_page("#/cluster/install", width=width, scheme=scheme, locale=locale)
    expect(page.locator(".status-note.attn")).to_be_visible()
    violations = check(page, f"install-{width}-{scheme}")
    hosts.provide_installer()
    hosts.install("192.0.2.12", "join", output="girginosvm: done: girginosvm 0.2.0")
    hosts.end("192.0.2.12", "n4")
    hosts.install("192.0.2.14", "install", output="girginosvm: nothing was changed")
    hosts.end("192.0.2.14", FAILED)
    hosts.install("192.0.2.15", "copy", witness=True)
    page.locator("#f-address").fill("192.0.2.16")
    page.keyboard.press("Enter")
    expect(page.locator(".secret").first).to_contain_text(FINGERPRINT)
    expect(page.locator(".installation")).to_have_count(3)
    violations += check(page, f"install-key-{width}-{scheme}")
    page.locator("main").evaluate("main => main.scrollTo(0, 0)")
    violations += check(page, f"install-list-{width}-{scheme}")
    assert violations == []
