"""The panel loads its parts when they are needed: the size of the first view, and modules that are late or missing."""

from __future__ import annotations

import gzip
import re
from collections import Counter
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect

from girginosvm.features.monitoring.metrics.requests import LoadHistory
from tests.support.accessibility import LOOKS, check
from tests.support.lab.namespaces import wait_until
from tests.support.panel_sessions import PASSWORD

pytestmark = pytest.mark.web
WEB = Path(__file__).parents[2] / "assets" / "web"
NEVER_IDLE = "window.requestIdleCallback = () => {}"
FAILURE = ".load-failure"


@pytest.fixture
def open_cold(open_page: Any) -> Any:
    """``open_cold(address, ...)`` opens a page in a browser that is never idle, so it preloads nothing."""

    def open_without_preloading(address: str = "#/overview", **options: Any) -> Any:
        page = open_page(address, **options)
        page.add_init_script(NEVER_IDLE)
        page.reload()
        page.wait_for_selector("main h1", state="attached")
        return page

    return open_without_preloading


def hold(page: Any, path: str) -> list[Any]:
    """Leave the requests for a file unanswered. Return the list that collects them."""
    held: list[Any] = []
    page.route(f"**/{path}", lambda route: held.append(route))  # noqa: PLW0108 - Playwright sets attributes on it
    return held


def release(page: Any, held: list[Any]) -> None:
    """Answer the held request, and wait until its module has run."""
    wait_until(lambda: page.wait_for_timeout(20) or held, 30, "the request for the module")
    held[0].continue_()
    page.evaluate("url => import(url).then(() => new Promise((done) => setTimeout(done)))", held[0].request.url)


def visit(page: Any, address: str) -> None:
    page.evaluate("address => { location.hash = address; }", address)


@pytest.mark.parametrize("language", [pytest.param("en", marks=pytest.mark.soak), "tr"])
@pytest.mark.parametrize(
    ("address", "ready", "absent"),
    [
        ("#/overview", ".capacity", "pages/vm/vms.js"),
        ("#/machines", "tr[data-id]", "pages/vm/vm.js"),
        ("#/machines/vm-00003", ".facts", "pages/create.js"),  # the largest page
    ],
)
def test_first_view_stays_below_size_limit(
    open_page: Any, daemon: Any, language: str, address: str, ready: str, absent: str
) -> None:
    """Count every file from the sign-in to the drawn page, compressed as a node does it."""
    for node in ("n2", "n3"):  # an error in an answer would load the translations of all errors
        daemon.start_api(node)
    page = open_page(signed_in=False, locale=language).context.new_page()
    page.add_init_script(NEVER_IDLE)
    paths: set[str] = set()
    page.on("request", lambda request: paths.add(urlsplit(request.url).path.removeprefix("/")))
    page.goto(daemon.url + address)
    page.fill("[name=username]", "admin@example.org")
    page.fill("[name=password]", PASSWORD)
    page.keyboard.press("Enter")
    page.wait_for_selector(ready)

    sizes: Counter[str] = Counter()
    for file in (WEB / path for path in paths if (WEB / path).is_file()):
        sizes[file.suffix] += len(gzip.compress(file.read_bytes(), 6))
    print(f"{address} {language}: {dict(sizes)}")
    assert {"app.js", f"i18n/{language}.js"} <= paths
    assert absent not in paths
    assert [path for path in paths if path.startswith(("vendor/", "i18n/tr" if language == "en" else "i18n/en"))] == []
    assert sizes[".js"] <= 250_000
    assert sizes[".css"] <= 40_000


def test_each_route_names_an_export_of_its_module(open_page: Any) -> None:
    source = (WEB / "pages/routes.js").read_text(encoding="utf-8")
    routes = re.findall(r'= lazyPage\("([^"]+)", "(\w+)"\)', source)
    assert len(routes) == source.count("= lazyPage(") > 0
    page = open_page(signed_in=False)
    for file, name in routes:
        assert name in page.evaluate("file => import(`/pages/${file}`).then(Object.keys)", file)


def test_late_page_does_not_replace_the_next_one(open_cold: Any) -> None:
    page = open_cold()
    held = hold(page, "pages/settings.js")
    page.keyboard.type("gt")
    expect(page.locator("main").get_by_role("status")).to_have_text("Loading")
    expect(page).to_have_title(re.compile(r"^Settings · "))
    page.keyboard.type("gn")
    heading = page.wait_for_selector("h1:text-is('Nodes')")
    release(page, held)
    assert heading.evaluate("element => element.isConnected")
    expect(page).to_have_title(re.compile(r"^Nodes · "))


def test_late_page_is_not_shown_after_signing_out(open_cold: Any) -> None:
    page = open_cold()
    held = hold(page, "pages/settings.js")
    page.keyboard.type("gt")
    page.locator(".account").click()
    page.get_by_role("menuitem", name="Sign out").click()
    page.fill("[name=username]", "next")
    release(page, held)
    expect(page.locator("[name=username]")).to_have_value("next")


def test_late_form_gets_the_focus(open_cold: Any) -> None:
    page = open_cold("#/machines")
    held = hold(page, "pages/create.js")
    page.keyboard.press("c")
    release(page, held)
    expect(page.locator("#f-name")).to_be_focused()


def test_late_details_show_the_vm_and_tab_chosen_last(open_cold: Any) -> None:
    page = open_cold("#/machines")
    held = hold(page, "pages/vm/vm.js")
    visit(page, "#/machines/vm-00003")
    expect(page.locator("main")).to_have_text("Loading")
    visit(page, "#/machines/vm-00004")
    visit(page, "#/machines/vm-00004/hardware/disks")
    release(page, held)
    expect(page.locator(".detail .tab[aria-current]")).to_have_attribute("href", "#/machines/vm-00004/hardware")
    page.keyboard.press("Escape")
    expect(page.locator(".detail")).to_have_count(0)


def test_palette_takes_text_before_its_actions_arrive(open_cold: Any) -> None:
    page = open_cold()
    held = hold(page, "pages/palette_actions.js")
    page.keyboard.press("Control+k")
    page.keyboard.type("reboot")
    expect(page.locator(".no-results")).to_be_visible()
    release(page, held)
    expect(page.get_by_role("option").first).to_contain_text("Reboot")


def test_palette_finds_vms_that_arrive_after_its_actions(open_cold: Any) -> None:
    page = open_cold()
    held = hold(page, "v1/vms?*")
    page.reload()
    page.wait_for_selector("main h1", state="attached")
    page.keyboard.press("Control+k")
    page.keyboard.type("reboot")
    page.evaluate("import('./pages/palette_actions.js').then(() => new Promise((done) => setTimeout(done)))")
    expect(page.locator(".no-results")).to_be_visible()
    page.unroute("**/v1/vms?*")  # this lets the held requests go on
    expect(page.get_by_role("option").first).to_contain_text("Reboot")
    assert held


@pytest.mark.parametrize(("width", "scheme", "locale"), LOOKS)
def test_page_that_cannot_be_loaded_offers_to_try_again(open_cold: Any, width: int, scheme: str, locale: str) -> None:
    page = open_cold(width=width, scheme=scheme, locale=locale)
    failed, unreachable = {
        "en-US": ("could not be loaded", "The node does not answer"),
        "tr-TR": ("yüklenemedi", "Düğüm yanıt vermiyor"),
    }[locale]
    files = re.compile(r"\.(js|html)$")
    page.route(files, lambda route: route.abort())
    page.keyboard.type("gt")
    expect(page.locator(FAILURE).get_by_role("alert")).to_contain_text(failed)
    expect(page.locator(f"{FAILURE} button")).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.locator(FAILURE).get_by_role("status")).to_contain_text(unreachable)
    assert check(page, f"load-failure-{width}") == []

    page.keyboard.type("gv")
    expect(page.locator(".capacity").first).to_be_visible()
    page.keyboard.type("gt")
    expect(page.locator(f"{FAILURE} button")).to_be_focused()
    page.unroute(files)
    page.keyboard.press("Enter")
    expect(page.locator("main a[href='#/settings/users']")).to_be_visible()


def test_details_charts_and_palette_say_that_their_module_is_missing(open_cold: Any) -> None:
    page = open_cold("#/machines")
    page.route(re.compile(r"/(vm|charts|palette_actions)\.js$"), lambda route: route.fulfill(status=404))
    history = {name: [1] for name in LoadHistory.__struct_fields__} | {"step_s": 60}
    page.route("**/metrics?*", lambda route: route.fulfill(json=history))
    visit(page, "#/machines/vm-00003")
    expect(page.locator(f".page {FAILURE}")).to_be_visible()
    assert check(page, "load-failure-detail") == []
    visit(page, "#/nodes/n1")
    expect(page.locator(f".graph-section {FAILURE}")).to_be_visible()
    page.keyboard.press("Control+k")
    expect(page.locator(f".palette {FAILURE}")).to_be_visible()


def test_page_that_takes_too_long_says_so_and_still_opens(open_cold: Any) -> None:
    page = open_cold()
    page.clock.install()
    held = hold(page, "pages/node/nodes.js")
    page.keyboard.type("gn")
    expect(page.locator(".module-loading")).to_be_attached()
    page.clock.fast_forward(10_000)
    expect(page.locator(FAILURE)).to_be_visible()
    release(page, held)
    expect(page.locator("tr[data-id]")).to_have_count(3)


def test_modules_of_two_releases_are_not_mixed(open_cold: Any, daemon: Any) -> None:
    page = open_cold()
    expect(page).to_have_title(re.compile("n1"))
    page.route("**/v1/health", lambda route: route.fulfill(json={"node": "upgraded", "version": "99.0.0"}))
    daemon.cut(True)
    expect(page.locator(".disconnected")).to_be_visible()
    daemon.cut(False)
    expect(page).to_have_title(re.compile("upgraded"))
    page.keyboard.type("gn")
    page.locator(FAILURE).get_by_role("button", name="Try again").click()
    expect(page.locator("tr[data-id]")).to_have_count(3)


def test_preloaded_pages_open_without_the_node(open_page: Any) -> None:
    page = open_page("#/overview")
    page.evaluate("async () => { window.lazyModule = (await import('/lazy_modules.js')).lazyModule; }")
    wait_until(lambda: page.evaluate("lazyModule('pages/vm/vm.js').exports !== null"), 90, "the preloading")
    page.route("**/*", lambda route: route.abort())
    page.keyboard.type("gn")
    expect(page.locator("tr[data-id]")).to_have_count(3)
    visit(page, "#/machines/vm-00003")
    expect(page.locator(".detail .tabs")).to_contain_text("Summary")
