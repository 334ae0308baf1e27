"""Renews the pictures in ``docs/images``: ``python -m tests.support.pictures [NAME...]``, or ``make pictures``.

Pages are opened by their addresses, and are taken when their requests have ended. So this knows nothing of their
layout. Look at the pictures before you commit them.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from playwright.sync_api import Browser, Page, Request, sync_playwright

from tests.support.browser_contexts import new_context
from tests.support.lab.prerequisites import BROWSER
from tests.support.node_processes import REPO
from tests.support.pictures.company import ADMIN, CUSTOMER, PASSWORD, TENANT, run_company
from tests.support.portal import PortalNode
from tests.support.portal_pages import call

_DIRECTORY: Final = REPO / "docs/images"
_PORTAL: Final = "portal"
# The name of each picture of the panel, and the address of its page.
_PAGES: Final = {
    "overview": "overview",
    "vms": "machines",
    "vm": "machines/{vm}",
    "create-vm": "machines/new",
    "firewall": "machines/{vm}/firewall",
    "node": "nodes/h1",
    "high-availability": "replicas",
    "backups": "backups",
}
# Text without coloured edges looks right when it is scaled, and makes smaller files.
_ARGUMENTS: Final = ["--no-sandbox", "--disable-gpu", "--disable-background-networking", "--disable-lcd-text"]
_QUIET_S: Final = 1.5
_TIMEOUT_S: Final = 60


class Camera:
    """A page in a browser of its own, which knows when its last request has ended."""

    def __init__(self, chromium: Browser, width: int = 1440, height: int = 900) -> None:
        options = {"locale": "en-GB", "timezone_id": "UTC", "viewport": {"width": width, "height": height}}
        self.page: Page = new_context(chromium, ignore_https_errors=True, **options).new_page()
        self.page.set_default_timeout(_TIMEOUT_S * 1000)
        self._pending: set[Request] = set()
        self._seen: set[str] = set()
        self._active_at = 0.0
        self._errors: list[str] = []
        self.page.on("pageerror", lambda error: self._errors.append(str(error)))
        self.page.on("request", self._begin)
        self.page.on("requestfinished", self._end)
        self.page.on("requestfailed", self._end)

    def _begin(self, request: Request) -> None:
        # A stream never ends, and a page that polls is complete after the first answer.
        if "/stream" not in request.url and request.url not in self._seen:
            self._seen.add(request.url)
            self._pending.add(request)

    def _end(self, request: Request) -> None:
        if request in self._pending:
            self._pending.remove(request)
            self._active_at = time.monotonic()

    def take(self, name: str, url: str) -> None:
        """Open an address, and save the picture when the page has had no request for a moment."""
        self._seen.clear()
        self.page.goto(url)
        self.page.wait_for_selector("h1")
        began = self._active_at = time.monotonic()
        while self._pending or time.monotonic() < self._active_at + _QUIET_S:
            assert time.monotonic() < began + _TIMEOUT_S, f"{name} waits for {[each.url for each in self._pending]}"
            self.page.wait_for_timeout(100)
        assert not self._errors, f"{name} has errors in its scripts: {self._errors}"
        self.page.evaluate("document.activeElement.blur()")
        # With a palette of 256 colours, the file has a third of the size.
        command = ["pngquant", "--nofs", "--strip", "-"]
        picture = subprocess.run(command, input=self.page.screenshot(), stdout=subprocess.PIPE, check=True).stdout
        (_DIRECTORY / f"{name}.png").write_bytes(picture)
        print(f"docs/images/{name}.png: {len(picture) // 1000} kB", flush=True)


def take_pictures(chromium: Browser, center: PortalNode, names: list[str]) -> None:
    """Save the pictures with these names."""
    panel, url = Camera(chromium), f"https://127.0.0.1:{center.port}/"
    panel.page.goto(url)
    panel.page.fill("[name=username]", ADMIN)
    panel.page.fill("[name=password]", PASSWORD)
    panel.page.keyboard.press("Enter")
    panel.page.wait_for_selector("[name=password]", state="detached")
    vm = call(center, "GET", "/v1/vms/web01")["id"]
    for name in names:
        if name == _PORTAL:
            link = call(center, "POST", f"/v1/customers/{CUSTOMER}/sign-in-links", user=TENANT)["url"]
            Camera(chromium, 1160, 500).take(name, link)
        else:
            panel.take(name, f"{url}#/{_PAGES[name].format(vm=vm)}")


def main(names: list[str]) -> int:
    known = [*_PAGES, _PORTAL]
    if unknown := set(names) - set(known):
        print(f"There is no picture {', '.join(sorted(unknown))}. Choose from: {', '.join(known)}.", file=sys.stderr)
        return 2
    with (
        tempfile.TemporaryDirectory(prefix="pictures-") as directory,
        run_company(Path(directory)) as center,
        sync_playwright() as playwright,
    ):
        take_pictures(playwright.chromium.launch(executable_path=BROWSER, args=_ARGUMENTS), center, names or known)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
