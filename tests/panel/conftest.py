"""Fixtures for tests of the panel: a fake daemon, and Chromium."""

from __future__ import annotations

import asyncio
import shutil
import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import pytest
from aiohttp import web

from girginosvm.features.monitoring.metrics.requests import LoadHistory
from tests.support import fake_daemon
from tests.support.browser_contexts import new_context
from tests.support.lab.prerequisites import BROWSER

# An element that each page has once it is drawn.
READY = "tr[data-id], .verdict, .branch, .tile, .form fieldset, .capacity, .facts, .serial, .log"
ARGUMENTS = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"]
# What costs much processor time is on only in the files that look at it.
WITH_10_000_VMS = ("test_cluster.py", "test_vms.py")
WITH_ANIMATIONS = ("test_vm_views.py", "test_vms.py")
WITH_PRELOADING = ("test_lazy_loading.py",)


async def _show_no_load(_: web.Request) -> web.Response:
    return web.json_response({name: [] for name in LoadHistory.__struct_fields__} | {"step_s": 60})


class FakeDaemonThread:
    """A fake daemon that runs in a thread. Tests read and set the attributes of ``fake``."""

    def __init__(self, vm_count: int, node_count: int = 3) -> None:
        self.fake = fake_daemon.FakeDaemon(vm_count, node_count)
        self.loop = asyncio.new_event_loop()
        self.url = ""
        self._ready = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()
        assert self._ready.wait(10)

    def _run(self) -> None:
        asyncio.set_event_loop(self.loop)
        application = fake_daemon.fake_application(self.fake)
        application.router.add_get("/v1/nodes/{id}/metrics", _show_no_load)
        self.runner = web.AppRunner(application, shutdown_timeout=0.1)
        self.loop.run_until_complete(self.runner.setup())
        site = web.TCPSite(self.runner, "127.0.0.1", 0)
        self.loop.run_until_complete(site.start())
        self.url = f"http://127.0.0.1:{self.runner.addresses[0][1]}/"
        self._ready.set()
        self.loop.run_forever()
        tasks = asyncio.all_tasks(self.loop)  # of connections that the browser keeps open
        for task in tasks:
            task.cancel()
        self.loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
        self.loop.close()

    def _call(self, change: Callable[[], None]) -> None:
        self.loop.call_soon_threadsafe(change)

    def change(self, vm: str, **fields: Any) -> None:
        """Change a VM."""

        def change() -> None:
            self.fake.rows["vms"][vm] = {**self.fake.rows["vms"][vm], **fields}
            event = {"id": "e", "noun": "vm", "subject_id": vm, "text": "", "kind": "", "actor": ""}
            self.fake.publish("vm", [event])

        self._call(change)

    def put(self, kind: str, table: str, row: Any) -> None:
        """Add or replace a row of another kind."""

        def change() -> None:
            self.fake.rows[kind][row["id"]] = row
            self.fake.publish(table, [])

        self._call(change)

    def drop(self, kind: str, table: str, row: str) -> None:
        """Remove a row."""

        def change() -> None:
            del self.fake.rows[kind][row]
            self.fake.publish(table, [])

        self._call(change)

    def cut(self, is_cut: bool) -> None:
        """End the event streams and refuse new ones, or accept them again."""

        def change() -> None:
            self.fake.is_stream_cut = is_cut
            self.fake.publish("none", [])

        self._call(change)

    def close(self) -> None:
        asyncio.run_coroutine_threadsafe(self.runner.cleanup(), self.loop).result(10)
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join(10)


@pytest.fixture(scope="session")
def run_fake_daemon() -> Any:
    """``run_fake_daemon(vm_count, node_count)``: a context manager that runs a fake daemon of this size."""
    return lambda vm_count, node_count=3: closing(FakeDaemonThread(vm_count, node_count))


@pytest.fixture(scope="module")
def daemon(run_fake_daemon: Any, request: pytest.FixtureRequest) -> Iterator[FakeDaemonThread]:
    with run_fake_daemon(10_000 if request.path.name in WITH_10_000_VMS else 160) as thread:
        yield thread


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
    chromium: Any, daemon: FakeDaemonThread, page_errors: list[str], request: pytest.FixtureRequest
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
        user: str = "operator",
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
        )
        context.set_default_timeout(30_000)
        contexts.append(context)
        page = context.new_page()
        page.on("pageerror", lambda error: page_errors.append(str(error)))
        page.on("console", lambda message: page_errors.append(message.text) if message.type == "error" else None)
        page.goto(daemon.url)
        if signed_in:
            page.fill("[name=username]", user)
            page.fill("[name=password]", "right")
            page.keyboard.press("Enter")
            page.wait_for_selector(".app")
            page.goto(daemon.url + address)
            page.wait_for_selector(READY)
        return page

    yield sign_in_and_open
    for context in contexts:
        context.close()
    # A refused request is part of some tests. Any other error, also of the content security policy, is a bug.
    assert [error for error in page_errors if not error.startswith("Failed to load resource")] == []
