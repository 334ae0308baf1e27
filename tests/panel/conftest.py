"""Fixtures for tests of the panel: the real API with a sample cluster, and Chromium."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from tests.support.browser_contexts import new_context
from tests.support.lab.prerequisites import BROWSER
from tests.support.panel_sessions import PASSWORD
from tests.support.sent_requests import SentRequests
from tests.support.staged_cluster import StagedCluster

# An element that each page has once it is drawn.
READY = "tr[data-id], .verdict, .branch, .tile, .form fieldset, .capacity, .facts, .serial, .log, .vm-column"
ARGUMENTS = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"]
# What costs much processor time is on only in the files that look at it.
WITH_ANIMATIONS = ("test_vm_views.py", "test_vms.py")
WITH_PRELOADING = ("test_lazy_loading.py",)


@pytest.fixture
def vm_count() -> int:
    """The size of the sample cluster. A file overrides this fixture and the next two, and a test parametrizes them."""
    return 40


@pytest.fixture
def node_count() -> int:
    return 3


@pytest.fixture
def node_settings() -> dict[str, Any]:
    return {}


@pytest.fixture
def daemon(
    tmp_path_factory: pytest.TempPathFactory, vm_count: int, node_count: int, node_settings: dict[str, Any]
) -> Iterator[StagedCluster]:
    """The API of node n1, with a new copy of the sample cluster."""
    root = tmp_path_factory.mktemp("n1")
    with closing(StagedCluster(root, vm_count, node_count, **node_settings)) as cluster:
        yield cluster
    shutil.rmtree(root)


@pytest.fixture
def sent() -> SentRequests:
    return SentRequests()


@pytest.fixture(scope="module")  # Playwright's event loop keeps asynchronous tests in other files from running.
def chromium() -> Iterator[Any]:
    from playwright.sync_api import expect, sync_playwright

    expect.set_options(timeout=30_000)  # the same as for each page
    # Playwright moves Chromium's shared memory to the disk, which is slower, because containers have little of it.
    ignored = ["--disable-dev-shm-usage"] if shutil.disk_usage("/dev/shm").free > 2 << 30 else []
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=BROWSER, args=ARGUMENTS, ignore_default_args=ignored)
        yield browser
        browser.close()


@pytest.fixture
def page_errors() -> list[str]:
    """Exceptions and console errors of the pages that a test opens."""
    return []


@pytest.fixture
def open_page(
    chromium: Any, daemon: StagedCluster, page_errors: list[str], sent: SentRequests, request: pytest.FixtureRequest
) -> Iterator[Any]:
    """``open_page(address, ...)`` signs in and opens a page. Errors in its console fail the test."""
    contexts = []

    def sign_in_and_open(
        address: str = "#/machines",
        *,
        width: int = 1440,
        scheme: str = "light",
        locale: str = "en-US",
        signed_in: bool = True,
        user: str = "admin",
    ) -> Any:
        height = 900 if width > 800 else 844
        context = new_context(
            chromium,
            animates=request.path.name in WITH_ANIMATIONS,
            preloads=request.path.name in WITH_PRELOADING,
            viewport={"width": width, "height": height},
            color_scheme=scheme,
            locale=locale,
            bypass_csp=False,
            ignore_https_errors=True,
        )
        context.set_default_timeout(30_000)
        context.on("request", sent.record)
        contexts.append(context)
        page = context.new_page()
        page.on("pageerror", lambda error: page_errors.append(str(error)))
        page.on("console", lambda message: page_errors.append(message.text) if message.type == "error" else None)
        page.goto(daemon.url + address * signed_in)
        if signed_in:
            page.fill("[name=username]", f"{user}@example.org")
            page.fill("[name=password]", PASSWORD)
            page.keyboard.press("Enter")
            page.wait_for_selector(".app")
            page.wait_for_selector(READY)
        return page

    yield sign_in_and_open
    for context in contexts:
        context.close()
    # A refused request is part of some tests. Any other error, also of the content security policy, is a bug.
    assert [error for error in page_errors if not error.startswith("Failed to load resource")] == []
