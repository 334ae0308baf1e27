"""The panel in Chromium: the first view with an empty cache, and scrolling through 10,000 VMs."""

from __future__ import annotations

import json
import statistics
from contextlib import closing
from pathlib import Path

from playwright.sync_api import Browser, Page, sync_playwright

from tests.benchmarks.result_table import format_range, print_row
from tests.panel.conftest import ARGUMENTS
from tests.support.browser_contexts import new_context
from tests.support.lab.prerequisites import BROWSER
from tests.support.node_cluster import run_nodes
from tests.support.node_processes import create_qcow2
from tests.support.panel_sessions import PASSWORD, add_users, panel_sessions
from tests.support.staged_cluster import StagedCluster

RUNS = 5
VM_COUNT = 300
LONG_LIST = 10_000
# Notes when the first element that matches a selector is in the page.
WATCH = """new MutationObserver(() => { window.shownAt ??= document.querySelector(%s) && performance.now(); })
    .observe(document, { childList: true, subtree: true })"""
# Scrolls for 15 s, so that the load is refreshed meanwhile, and returns the time of each frame.
SCROLL = """async () => {
    const [box, frames, began] = [document.querySelector(".scroll"), [], performance.now()];
    for (let last = began; last - began < 15000; ) {
        box.scrollTop += 60;
        await new Promise(requestAnimationFrame);
        frames.push(performance.now() - last);
        last += frames.at(-1);
    }
    return frames;
}"""


def first_view_ms(page: Page, selector: str) -> list[float]:
    """Return the times from reloading a page without a cache until it has ``selector``."""
    page.add_init_script(WATCH % json.dumps(selector))
    browser, times_ms = page.context.new_cdp_session(page), []
    for _ in range(RUNS):
        browser.send("Network.clearBrowserCache")
        page.reload()
        page.wait_for_selector(selector, state="attached")
        times_ms.append(page.evaluate("window.shownAt"))
    return times_ms


def measure_first_views(chromium: Browser, folder: Path) -> None:
    with run_nodes(folder) as start_node:
        node = start_node("h1").ready()
        node.upload_image("tiny", create_qcow2(folder / "tiny.qcow2"))
        add_users(node)
        node.call("POST", "/v1/networks", {"name": "lan", "bridge": "br-lan", "cidr": "10.90.0.0/22"})
        size = {"image": "tiny", "network": "lan", "memory_mb": 64, "disk_gb": 1}
        vms = [node.call("POST", "/v1/vms", {"name": f"vm-{n}", **size})["vm"] for n in range(VM_COUNT)]
        node.wait_for("/v1/operations?filter=state=running", lambda reply: not reply["items"])
        pages = {
            "overview": ("#/overview", ".load-meter"),
            "list of VMs": ("#/machines", "tr[data-id]"),
            "page of a VM": (f"#/machines/{vms[0]}", ".vm-tile"),
        }
        with panel_sessions(chromium, node) as open_panel:
            for name, (address, selector) in pages.items():
                with closing(open_panel(address)) as page:
                    times_ms = first_view_ms(page, selector)
                print_row(f"first view with {VM_COUNT} VMs: {name}", format_range(times_ms, "ms"), "goal: 1,000 ms")


def measure_long_list(chromium: Browser, folder: Path) -> None:
    figures = dict.fromkeys(("memory_bytes", "read_bytes_s", "written_bytes_s", "uptime_s"), 1 << 20)
    figures |= dict.fromkeys(("received_bytes_s", "sent_bytes_s"), 1 << 10)
    loads = json.dumps({"items": [{"id": f"vm-{n:05}", "cpu_percent": n % 100, **figures} for n in range(LONG_LIST)]})
    with closing(StagedCluster(folder / "long-list", LONG_LIST, 3)) as daemon:
        page = new_context(chromium, ignore_https_errors=True, viewport={"width": 1440, "height": 900}).new_page()
        page.route("**/v1/load?*", lambda route: route.fulfill(body=loads, content_type="application/json"))
        page.goto(f"{daemon.url}#/machines")
        page.fill("[name=username]", "admin@example.org")
        page.fill("[name=password]", PASSWORD)
        page.keyboard.press("Enter")
        page.wait_for_selector(f"[aria-rowcount='{LONG_LIST + 1}'] .gauge")
        frames_ms = page.evaluate(SCROLL)
        page.close()
    slow = f"99th percentile {statistics.quantiles(frames_ms, n=100)[-1]:.0f} ms; 60 frames a second are 16.7 ms"
    print_row(f"a frame while scrolling {LONG_LIST:,} VMs, without a GPU", format_range(frames_ms, "ms"), slow)


def measure(folder: Path) -> None:
    folder.mkdir()
    with sync_playwright() as playwright:
        options = {"args": ARGUMENTS, "ignore_default_args": ["--disable-dev-shm-usage"]}
        with closing(playwright.chromium.launch(executable_path=BROWSER, **options)) as chromium:
            measure_first_views(chromium, folder)
            measure_long_list(chromium, folder)
